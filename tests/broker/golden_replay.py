"""The commands of replays for golden logs."""

import random

from node.broker.argument_tables import encode_table
from node.broker.queues import commands
from node.broker.queues.commands import MessageOptions, Parts, QueueConfig
from node.broker.queues.commands.special_ids import NO_REFUSAL_EXPECTED_BIT
from node.broker.queues.replay.commands import Period, cancel_replay, drop_history, start_replay
from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.old_commands import get_one

KINDS: tuple[Table, ...] = (
    {},
    {"x-max-priority": 2},
    {"x-max-length-bytes": 9},
    {"x-retain-acked-bytes": 4},
    {"x-max-length": 3, "x-overflow": "reject-publish"},
    {"x-order-by": "routing-key"},
)


def make_replay_commands(rng: random.Random, ts: int) -> Parts:
    """The life of a new queue that retains, for the entry of this time."""
    uid = rng.randrange(5_000_000, 6_000_000, 2)
    config = QueueConfig(arguments=encode_table({"x-retain-acked": "2s"} | rng.choice(KINDS)))
    records = [pack_record("", key, BasicProperties(), b"x") for key in "aabca"]
    older, newer = [
        commands.enqueue_with(
            rng.choice((1, NO_REFUSAL_EXPECTED_BIT, NO_REFUSAL_EXPECTED_BIT + 1)),
            commands.pack_targets([uid]),
            len(records),
            records,
            options,
        )
        for options in (MessageOptions(priority=1, ttl_ms=500), MessageOptions(priority=rng.randrange(3)))
    ]
    ack = commands.settle(uid, [(1, 99)])
    made = commands.create_queue(1, uid, config.encode()) + older
    made += commands.attach(1, 1, uid, uid, prefetch=2, no_ack=False, exclusive=False, priority=0)
    steps = [
        ack,
        newer,
        commands.requeue(uid, [(1, 99)], failed=True),
        commands.set_read_ahead(uid, 1),
        get_one(1, 1, uid + 1, uid),
        start_replay(
            1, uid, Period(ts + rng.randrange(1000)), token=rng.randrange(3), is_dry_run=rng.random() < 0.3
        ),
        rng.choice((cancel_replay, commands.purge))(1, uid),
        drop_history(1, uid, Period(until_ms=ts + rng.choice((-1000, 1000)))),
        ack * 3 + start_replay(1, uid, Period()),
        commands.change_queue(1, uid, 1, encode_table({})),
    ]
    made += ack * 3 + start_replay(1, uid, Period(ts, ts + 1), token=1, by="ann")
    return made + tuple(part for step in rng.sample(steps, 5) for part in step)
