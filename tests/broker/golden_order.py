"""The commands of ordered, fair and limited queues for golden logs."""

import random

from node.broker.argument_tables import encode_table
from node.broker.queues import commands
from node.broker.queues.commands import EntryTraits, Parts, QueueConfig
from node.broker.queues.commands.admin import extend_expiries
from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.old_commands import get_one

RULES: tuple[Table, ...] = (
    {},
    {"x-max-length": 4},
    {"x-message-ttl": 500},
    {"x-delayed-retry-type": "all", "x-delayed-retry-min": 500},
)
SCHEDULES: tuple[Table, ...] = (
    {},
    {"x-key-delivery-rate": "2/s"},
    {"x-delivery-rate": "5/s", "x-key-max-unacked": 1},
    {"x-max-unacked": 3},
    {"x-unlimited-returns": True, "x-delivery-limit": 1},
)
COUNT = 10


def make_order_commands(rng: random.Random, ts: int, index: int, offset: int, *, is_upgraded: bool) -> Parts:
    """The life of a new queue with keys, for this offset in the entry of this time and index."""
    uid, rules = rng.randrange(3_000_000, 4_000_000, 4), rng.choice(RULES)
    by = ("x-order-by", "x-fair-by") if is_upgraded else ("x-order-by",)
    rules = {**rules, **rng.choice(SCHEDULES)} if is_upgraded else rules
    first, second = (
        encode_table({rng.choice(by): each, **rules})
        for each in rng.sample(("routing-key", "header:id", "group-id"), 2)
    )
    made = commands.create_queue(1, uid, QueueConfig(arguments=first).encode())
    traits = EntryTraits(
        index, offset + sum(map(len, made)), ts, -1, (), keys=rng.choices((1, 2, 3), k=COUNT)
    )
    records = [
        pack_record(
            "",
            rng.choice("aabc"),
            BasicProperties(
                headers={"id": rng.choice((1, "1", "b", None))}, app_id=rng.choice(("g", "h", None))
            ),
            b"",
        )
        for _ in range(COUNT)
    ]
    made += commands.enqueue(1, commands.pack_targets([uid]), COUNT, records)
    for consumer in (uid, uid + 1):
        made += commands.attach(
            1, consumer, consumer, uid, prefetch=2, no_ack=False, exclusive=False, priority=0,
            is_closed=consumer > uid and rng.random() < 0.3,
        )  # fmt: skip
    steps = [
        commands.settle(uid, [(1, 2)]),
        commands.requeue(uid, [(2, 3)], failed=True),
        commands.nack(uid, [(1, 4)]),
        commands.requeue(uid + 1, [(1, 2)], failed=False, due_ms=ts + 700),
        commands.discard(uid + 1, [(1, 1)]),
        commands.close_session(1, uid + 1),
        get_one(1, 1, uid + 2, uid),
    ]
    if is_upgraded:
        steps.append(commands.change_queue(1, uid, 1, second) + commands.backfill(uid, 1, index, [traits]))
    if rng.random() < 0.2:
        steps.append(commands.change_queue(1, uid, 2, encode_table(rules)))
    made += tuple(part for step in rng.sample(steps, 5) for part in step)
    return (
        made + _extension(uid + 3, ts, index, offset + sum(map(len, made)), records) if is_upgraded else made
    )


def _extension(uid: int, ts: int, index: int, offset: int, records: list[bytes]) -> Parts:
    """A queue whose longer time to live goes ahead of its backfill."""
    before, after = (encode_table({"x-message-ttl": ttl_ms}) for ttl_ms in (500, 5_000))
    made = commands.create_queue(1, uid, QueueConfig(arguments=before).encode())
    traits = EntryTraits(index, offset + sum(map(len, made)), ts, -1, ())
    made += commands.enqueue(1, commands.pack_targets([uid]), COUNT, records)
    return made + commands.change_queue(1, uid, 1, after) + extend_expiries(uid, 1, index, [traits])
