"""A stream moves while the names of its readers come, change and go."""

import random

import pytest

from node.broker.queues.commands.forgetting import RememberedState, forget
from node.broker.queues.moves import incoming, name_rounds
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams import names
from tests.node.parts import known_leader
from tests.sim.checks.memory import check_memory
from tests.sim.scenarios.move_steps import steps_of
from tests.sim.scenarios.moving import arrive, begin
from tests.sim.scenarios.twin_queues import KINDS, filled
from tests.sim.steps import record_of, until, wait

COUNT = 600


@pytest.mark.parametrize("forgets_all", [False, True])
def test_names_arrive_as_they_were_sealed(monkeypatch, forgets_all):
    monkeypatch.setattr(name_rounds, "STEP_NAMES_MAX", 50)
    monkeypatch.setattr(incoming, "UNSAVED_ROWS_MAX", 100)
    monkeypatch.setattr(names, "SMALL_TABLE_NAMES_MAX", 10)
    cluster, chance = filled(KINDS["stream"]), random.Random(1)
    record, steps = record_of(cluster), steps_of(cluster)
    uid, core = record.uid, cluster.cores[known_leader(cluster.cores[1], record.group)]

    def submit(*commands) -> None:
        for command in commands:
            core.submit(record.group, command)
        cluster.world.wake(cluster.world.nodes[core.node_id])

    def change() -> None:
        if not steps["seal"](core):
            changed, deleted = (b"%d" % chance.randrange(2 * COUNT) for _ in range(2))
            submit(streams.store_last_offset(0, uid, changed, 7), streams.delete_offset(0, uid, deleted))
            cluster.world.after(2, change)

    submit(*[streams.store_last_offset(0, uid, b"%d" % number, 1) for number in range(COUNT)])
    submit(streams.declare_publisher(0, uid, b"p"))
    source, target = begin(cluster)
    until(
        cluster,
        lambda: any(each.sender.state_bytes > 50_000 for each in core.loops.moves.transfers.running.values()),
    )
    check_memory(core)
    if forgets_all:
        submit(forget(0, uid, RememberedState.STORED_OFFSETS, 1 << 50))
    change()
    until(cluster, lambda: steps["seal"](core))
    sealed = dict(core.shards[source].stream(uid).offsets)
    arrive(cluster, target)
    wait(cluster, 1_000)
    for each in cluster.cores.values():
        stream = each.shards[target].stream(uid)
        assert stream.offsets == sealed and list(stream.publishing_ids) == [b"p"]
        assert stream.offsets.forgotten is None, "all have their own rows"
