"""The commands of streams for golden logs."""

import random
from collections.abc import Sequence

from node.broker.argument_tables import encode_table
from node.broker.queues import commands
from node.broker.queues.commands import MessageOptions, Parts, QueueConfig
from node.broker.queues.commands.forgetting import RememberedState, forget
from node.broker.queues.commands.publishing import PublishingIds
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams.commands import Seek, Whence
from node.message.field_types import Table

RETENTIONS: tuple[Table, ...] = (
    {},
    {"x-max-length-bytes": 70},
    {"x-max-age": "2s"},
    {"x-stream-initial-offset": 2},
)
OPTIONS = (MessageOptions(), MessageOptions(delay_ms=500), MessageOptions(dedup_ids=(b"a", b"a", b"b")))


def make_stream_commands(rng: random.Random, ts: int, index: int) -> Parts:
    """The life of a new stream, for the entry of this time and index."""
    uid = rng.randrange(1_000_000, 2_000_000, 4)
    if rng.random() < 0.15:  # it fills a window, so that a merge is due
        made = _create(uid, {"x-max-length-bytes": 1_000}) + _enqueue(uid, (1, 2) * 15) * 17
        return made + streams.skip_merge(uid, 0, rng.choice((0, 30)))
    made = _create(uid, rng.choice(RETENTIONS)) + _enqueue(uid, (1, 30, 30)) + _enqueue(uid, (30, 30))
    if rng.random() < 0.3:
        return made + _with_names(rng, ts, uid)
    if rng.random() < 0.25:
        return made + _with_local_reader(rng, ts, uid)
    for reader, name in enumerate((b"a", b"a", b""), uid):
        attach = commands.attach(
            1, 1, reader, uid, prefetch=3, no_ack=False, exclusive=False, priority=0, is_pinned=name == b"a"
        )
        made += streams.attach_reader(attach, _seek(rng, ts), name)
    steps = [
        streams.merge(uid, 0, 5, index, _records((1, 30, 30, 30, 30))),
        commands.enqueue_with(1, commands.pack_targets([uid]), 3, _records((1, 1, 0)), rng.choice(OPTIONS)),
        commands.enqueue(1, commands.pack_targets([uid]), 1, [(40 << 32).to_bytes(8) + bytes(40)]),
        commands.settle(uid, [(1, rng.randint(1, 6))]),
        commands.discard(uid, [(3, 4)]),
        commands.requeue(uid, [(2, 2)], failed=True),
        commands.set_read_ahead(uid + 2, 2),
        commands.rewind(uid + 2, rng.randint(1, 5)),
        commands.detach(1, uid),
        streams.truncate(1, uid, _seek(rng, ts)),
        streams.store_offset(1, uid, rng.choice((b"a", b"b", b"b")), _seek(rng, ts)),
        streams.delete_offset(1, uid, rng.choice((b"a", b"b"))),
        forget(1, uid, rng.choice(list(RememberedState)), ts + 1),
    ]
    return made + tuple(part for step in rng.sample(steps, 8) for part in step)


def _with_names(rng: random.Random, ts: int, uid: int) -> Parts:
    """Named publishers, stored offsets, and a group whose members come, answer and go."""
    made = streams.declare_publisher(1, uid, b"p")
    for name in (b"p", b"p", b"q"):
        ids = b"".join([each.to_bytes(8) for each in sorted(rng.choices(range(6), k=3))])
        options = MessageOptions(named=PublishingIds(name, ids))
        made += commands.enqueue_with(1, commands.pack_targets([uid]), 3, _records((1, 2, 2)), options)
    for reader, partition in enumerate((1, 1, rng.choice((1, -1))), uid):
        attach = commands.attach(1, 1, reader, uid, prefetch=3, no_ack=True, exclusive=False, priority=0)
        made += streams.attach_reader(attach, Seek(), b"g", is_dated=True, partition=partition)
        made += streams.answer_activation(rng.randint(uid, reader), _seek(rng, ts))
    made += streams.store_last_offset(1, uid, b"g", rng.randrange(9)) + commands.detach(
        1, rng.randint(uid, uid + 2)
    )
    made += forget(1, uid, rng.choice(list(RememberedState)), ts + rng.randint(0, 1))
    return made + streams.query_stream(1, uid, rng.choice((b"g", b"p")), _seek(rng, ts))


def _with_local_reader(rng: random.Random, ts: int, uid: int) -> Parts:
    """Its acks move its cursor, and it may then open its window."""
    attach = commands.attach(
        1, 1, uid, uid, prefetch=3, no_ack=True, exclusive=False, priority=0, is_closed=True
    )
    made = streams.attach_reader(attach, _seek(rng, ts), is_dated=True) + _enqueue(uid, (1, 1))
    made += commands.settle(uid, [(1, rng.randint(2, 9))])
    return made + rng.choice(((), commands.resize_window(uid, 2)))


def _create(uid: int, arguments: Table) -> Parts:
    config = QueueConfig(arguments=encode_table({"x-queue-type": "stream"} | arguments))
    return commands.create_queue(1, uid, config.encode())


def _records(sizes: Sequence[int]) -> list[bytes]:
    return [size.to_bytes(8) + bytes(size) for size in sizes]


def _enqueue(uid: int, sizes: Sequence[int]) -> Parts:
    return commands.enqueue(1, commands.pack_targets([uid]), len(sizes), _records(sizes))


def _seek(rng: random.Random, ts: int) -> Seek:
    whence = rng.choice(list(Whence))
    return Seek(whence, ts + rng.randint(0, 1) if whence is Whence.TIME else rng.randint(0, 6))
