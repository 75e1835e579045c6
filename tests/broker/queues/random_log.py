"""A seeded log with all kinds of commands for a queue machine."""

import random

from node.broker.queues import commands
from node.broker.queues.commands import QueueConfig
from tests.broker.old_commands import get_one
from tests.broker.queues.driver import Driver, config, enqueue, enqueue_with, packed

CONFIGS = (
    config(x_max_priority=3, x_message_ttl=60, x_dead_letter_exchange="dead"),
    config(x_max_length=30, x_max_length_bytes=40, x_dead_letter_exchange="dead", x_expires=900),
    config(x_max_length_bytes=20, x_overflow="reject-publish-dlx", x_dead_letter_exchange="dead"),
    config(
        x_single_active_consumer=True,
        x_delivery_limit=1,
        x_delayed_retry_type="all",
        x_delayed_retry_min=20,
        x_consumer_timeout=300,
    ),
)
"""Queues that together have every rule."""


def random_log(driver: Driver, seed: int, steps: int = 400) -> None:
    """Apply a log of all kinds of commands."""
    draw = random.Random(seed)
    for uid in range(1, 5):
        driver.queue(uid, CONFIGS[uid - 1])
    for step in range(steps):
        origin, uid, number = draw.randint(1, 2), draw.randint(1, 4), draw.randint(1, 9)
        first = draw.randint(1, 40)
        ranges = [(first, first + draw.randint(0, 30))]
        count = draw.randint(1, 20)
        sizes = [draw.randint(0, 2) for _ in range(count)]
        driver.ts += draw.choice((0, 0, 1, 30))
        batch = [
            enqueue([uid, uid % 4 + 1], count, request_id=step),
            commands.attach(
                *(step, number, number, uid),
                prefetch=20,
                no_ack=False,
                exclusive=False,
                priority=number % 2,
                timeout_ms=200 * (number % 3),
            ),
            enqueue_with(
                [uid, uid % 4 + 1],
                count,
                b"".join(packed(1, size) for size in sizes),
                priority=draw.randint(0, 4),
                ttl_ms=draw.choice((-1, 0, 40)),
                delay_ms=draw.choice((0, 0, 25)),
                dedup_ids=tuple(bytes((draw.randint(0, 200),)) for _ in range(count)) if step % 3 else (),
            ),
            enqueue_with([uid], count, source_uid=9, source_low=max(step - 9, 1), source_seq=step + 1),
            commands.dead_letters_done(uid, draw.randint(1, 3 * step + 1)),
            commands.create_queue(0, uid, CONFIGS[uid - 1]),
            commands.settle(number, ranges),
            commands.requeue(number, ranges, failed=step % 2 == 0),
            get_one(step, number, number + 20, uid),
            commands.discard(number + 20, [(1, 1)]),
            commands.detach(step, number),
            commands.close_session(step, number),
            commands.purge(step, uid, commands.PurgeBound(0, first + step // 2, count) if step % 2 else None),
            commands.change_queue(step, uid, step + 1, QueueConfig.decode(draw.choice(CONFIGS)).arguments),
        ]
        driver.run(*draw.choices(batch, [15, 9, 3, 2, 2, 9, 20, 6, 4, 3, 1, 1, 1, 2], k=3), origin=origin)
        if uid in driver.machine.backfill_pending:
            driver.run(driver.backfill_command(uid, entries_max=9))
        if step % 97 == 96:
            driver.origin_gone(origin)
