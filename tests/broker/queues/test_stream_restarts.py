"""Random entries of several commands for a stream. A replica that restarts before each must not differ."""

import random

import pytest

from node.broker.argument_tables import encode_table
from node.broker.queues import commands, engine
from node.broker.queues.commands.forgetting import RememberedState, forget
from node.broker.queues.commands.publishing import PublishingIds
from node.broker.queues.state import consumer, history
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams import groups, merging, readers
from node.broker.queues.streams.commands import Seek, Whence
from tests.broker.queues.driver import enqueue_with
from tests.broker.queues.stream_scene import UID, Scene
from tests.sim.checks.queues import audit
from tests.sweeps import sweep

ARGUMENTS = ({}, {"x-max-age": "2s"}, {"x-max-length-bytes": 60}, {"x-consumer-timeout": 900})


def draw(rng, scene, revision):
    number, name = rng.randint(1, 5), rng.choice((b"a", b"b"))
    first = rng.randint(1, scene.stream.history.end + 1)
    seek, ids = Seek(rng.choice(list(Whence)), first), [(first, first + rng.choice((0, 3, 999)))]
    attach = commands.attach(
        1, number, number, UID, prefetch=rng.randrange(4), no_ack=False, exclusive=False, priority=0
    )
    sizes = rng.choices((0, 4, 4, 9), k=rng.randint(1, 3))
    named = PublishingIds(name, b"".join([(first + each).to_bytes(8) for each in sorted(sizes)]))
    options = rng.choice(
        (
            {},
            {"named": named},
            {"delay_ms": 300},
            {"dedup_ids": tuple([b"%d" % (first + each) for each in sizes])},
        )
    )
    arguments = encode_table({"x-queue-type": "stream"} | rng.choice(ARGUMENTS))
    return rng.choice(
        [
            *[
                enqueue_with(
                    [UID], len(sizes), b"".join([each.to_bytes(8) + bytes(each) for each in sizes]), **options
                )
            ]
            * 8,
            *[streams.attach_reader(attach, seek, rng.choice((b"", name)))] * 3,
            *[streams.attach_reader(attach, seek, name, is_dated=True, partition=rng.choice((1, 1, -1)))] * 3,
            *[streams.answer_activation(number, seek)] * 5,
            streams.declare_publisher(1, UID, name),
            streams.store_last_offset(1, UID, name, first),
            *[commands.settle(number, ids)] * 4,
            *scene.merges() * 5,
            commands.discard(number, ids),
            commands.requeue(number, ids, failed=True),
            commands.rewind(number, first),
            commands.resize_window(number, rng.randrange(9)),
            commands.set_read_ahead(number, rng.randint(1, 4)),
            commands.detach(1, number),
            commands.close_session(1, number),
            commands.pause_queue(1, UID, is_paused=rng.random() < 0.3, by="ann"),
            commands.change_queue(1, UID, revision, arguments),
            streams.truncate(1, UID, Seek(Whence.OFFSET, first)),
            streams.store_offset(1, UID, name, seek),
            forget(1, UID, rng.choice(list(RememberedState)), scene.now_ms),
            streams.delete_offset(1, UID, min(scene.stream.offsets, default=b"c")),
        ]
    )


@pytest.mark.parametrize("seed", sweep(range(8), sample=[0]))
def test_a_restart_changes_nothing(seed, monkeypatch):
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", (1, 4, 100)[seed % 3])
    monkeypatch.setattr(history, "BLOCK_RUNS", 3)
    monkeypatch.setattr(consumer, "HELD_SHIFT", 2)
    monkeypatch.setattr(readers, "WINDOW_MAX", 8)
    monkeypatch.setattr(merging, "WINDOW_WEIGHT", 5 * merging.EXTENT_WEIGHT)
    monkeypatch.setattr(merging, "COMMANDS_MIN", 2)
    monkeypatch.setattr(groups, "ANSWER_TIMEOUT_MS", 2000)
    rng, scene = random.Random(seed), Scene()
    for revision in range(1, 150):
        scene.submit([part for _ in range(rng.randint(1, 4)) for part in draw(rng, scene, revision)])
        scene.now_ms += rng.choice((0, 10, 400))
        audit("n1", scene.machine)
        for named in scene.machine._queues[UID].consumers.by_name.values():
            turns = [each.member.turn for each in named if each.member]
            assert not turns or (len(turns), sum(map(bool, turns))) == (len(named), 1)
