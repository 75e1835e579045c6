"""Streams in whole clusters: under random faults, beside the move policy, in counts and in a recovery."""

from collections import Counter

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from tests.amqp_client import Received
from tests.node.parts import known_leader
from tests.sim import swarm, workloads
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import lose, restart
from tests.sim.recovery import depths, recover
from tests.sim.steps import client_of, declare, publish, record_of, started, step, wait
from tests.sim.streams.actors import offset_of

STREAM = {"x-queue-type": "stream"}
FIRST = {"x-stream-offset": "first"}
COVERED = {
    "merges",
    "stream reads at a gateway",
    "skips by a filter",
    "skips by retention",
    "named readers that went on",
    "snapshots of a merged stream",
    "member changes of a merged stream",
    "restores of a merged stream",
    "queues moved with a stream's messages",
}


@pytest.mark.long
def test_nothing_is_violated_until_streams_have_gone_through_everything():
    seen: Counter[str] = Counter()
    for seed in range(1, 41):
        report = workloads.streams(seed).execute()
        assert not report.failure, f"seed {seed}: {report.failure}\n{report.where}"
        seen += report.changes
        if seen.keys() >= COVERED:
            break
    assert not COVERED - seen.keys()


@pytest.mark.long
def test_nothing_is_violated_until_publishers_and_groups_have_gone_through_everything():
    wanted = {
        f"stream {each}" for each in ("duplicates", "handovers", "cancelled members", "chunks at a gateway")
    }
    seen: Counter[str] = Counter()
    for seed in range(1, 21):
        report = workloads.groups(seed).execute()
        assert not report.failure, f"seed {seed}: {report.failure}\n{report.where}"
        seen += report.changes
        if seen.keys() >= wanted:
            break
    assert not wanted - seen.keys()


def test_named_publishers_and_a_group_lose_and_repeat_nothing():
    report = workloads.groups(6).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"
    assert report.changes["stream chunks"]


def test_local_readers_get_what_the_group_gets():
    report = swarm.staged(1, {"stream protocol", "local reading", "queue moves"}).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"
    assert report.changes.keys() >= {
        "local chunks",
        "shared chunks",
        "local readers that opened their windows",
    }


def test_move_policy_weighs_retained_messages_that_have_outlived_their_setting():
    cluster = started(1, 1)
    client, core = client_of(cluster, 1), cluster.cores[1]
    declare(cluster, client, "q", durable=True)
    core.submit(METADATA_GROUP, changes.change_queue(0, "/", "q", {"x-retain-acked": "1h"}))
    wait(cluster, 2_500)
    publish(cluster, client, "q", 2)
    client.amqp.get(1, "q")
    step(cluster, client)
    client.amqp.ack(1, 1)
    step(cluster, client)
    core.submit(METADATA_GROUP, changes.change_queue(0, "/", "q", {"x-retain-acked": None}))
    wait(cluster, 2_500)
    core.loops.moves.policy._steady_pass_revisions.append(core.metadata.revision)
    record = record_of(cluster)
    assert (record.settings.retention_ms, core.shards[1].history(record.uid).count) == (0, 1)
    assert not core.loops.moves.policy._is_movable(core.shards[1], record.uid, 100)


def test_message_counts_once_in_backups_and_alarms_however_many_readers_hold_it():
    cluster = started(1, 1)
    client, machine = client_of(cluster, 1), cluster.cores[1].shards[1]
    declare(cluster, client, "q", STREAM, durable=True)
    for tag in "ab":
        client.amqp.consume(1, "q", tag, arguments=FIRST)
    publish(cluster, client, "q", 3)
    assert sum(machine.live().values()) == 9
    assert sum(machine.live_snapshot().uses()) == 3
    assert machine.holding(machine.live()) == {record_of(cluster).uid: 3}


def test_recovery_keeps_the_offsets_and_a_stream_whose_declaration_is_lost():
    cluster = SimCluster(1, 3, 1)
    wait(cluster, 1_500)
    survivor = known_leader(cluster.cores[1], 0) % 3 + 1
    others = [node for node in (1, 2, 3) if node != survivor]
    client = client_of(cluster, others[0])
    declare(cluster, client, "known", STREAM, durable=True)
    publish(cluster, client, "known", 2)

    def starve(_sim, envelope):
        envelope.messages = [each for each in envelope.messages if each[0] or each[1].target != survivor]

    cluster.world.on_send.append(starve)
    declare(cluster, client, "q", STREAM | {"x-max-age": "20s"}, durable=True)
    assert publish(cluster, client, "q", 3) == [True] * 3
    uid = cluster.cores[others[0]].metadata.topology.queue("/", "q").uid
    lose(cluster, *others)
    cluster.world.on_send.remove(starve)
    outcome = recover(cluster, survivor, *[f"n{node}" for node in others])
    assert [each["name"] for each in outcome["recovered_queues"]] == [f"queue-{uid}"]
    wait(cluster, 1_500)
    restart(cluster, survivor)
    wait(cluster, 22_000)
    assert depths(cluster, survivor)[uid] == 3
    assert cluster.cores[survivor].metadata.topology.queue_by_uid(uid).arguments == STREAM
    client = client_of(cluster, survivor)
    publish(cluster, client, "known")
    client.amqp.consume(1, "known", "c", arguments=FIRST)
    step(cluster, client, 200)
    *kept, new = [offset_of(each) for each in client.events if isinstance(each, Received)]
    assert kept == [0, 1]
    assert new > 2
