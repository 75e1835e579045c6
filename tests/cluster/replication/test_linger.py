"""A small batch waits for one turn after the answers to the batch before it, so that their clients can join it."""

import pytest

from cluster.replication.origin import BATCH_HEADER, PIPELINED_BATCH_BYTES_MIN, CommandPipeline
from tests.cluster.multiraft.hosts import Cluster

GROUP = 1
COMMAND = (bytes(8),)


@pytest.mark.parametrize("is_leader", [True, False])
def test_client_that_answers_at_once_joins_the_batch_of_those_who_waited(is_leader: bool) -> None:
    cluster = Cluster(1)
    world = cluster.world
    world.run(until_ms=world.now_ms + 5000)
    host = next(host for host in cluster.hosts.values() if host.groups[GROUP].leads == is_leader)
    pipeline, flush = host.directory[GROUP].pipeline, host.flush
    first, sizes = pipeline.submitted + 1, {}

    def flush_and_answer(now_ms):
        turn = flush(now_ms)
        sizes.update({batch.seq: len(batch.data) - BATCH_HEADER.size for batch in pipeline.pending})
        is_in_flight, is_answered = pipeline.submitted == first, pipeline.applied == first
        if is_in_flight or (is_answered and pipeline.submitted == first + 1):
            host.submit(GROUP, COMMAND)
        return turn

    host.flush = flush_and_answer
    host.submit(GROUP, COMMAND)
    world.run(until_ms=world.now_ms + 1000)
    assert list(sizes.values()) == [8, 16]
    assert pipeline.applied == first + 2


def test_large_batch_does_not_linger() -> None:
    pipeline = CommandPipeline(1, GROUP, 1)
    pipeline.submit((bytes(PIPELINED_BATCH_BYTES_MIN),))
    assert not pipeline.linger(7)
    assert len(pipeline.form(7)) == 1
