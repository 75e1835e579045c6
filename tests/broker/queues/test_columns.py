"""Messages with times of their own in one command: each is treated as if it had come alone."""

import random
from collections.abc import Iterator

import pytest

from node.broker.effects import QueueEffect
from node.broker.queue_arguments import NEVER_REACHED_BYTES
from node.broker.queues import commands
from node.broker.queues.browse import MessageState
from node.broker.queues.commands import MessageOptions, Parts, QueueConfig, TimeColumns
from node.broker.queues.handlers import reconfigure
from node.broker.queues.state import consumer
from node.broker.queues.state.runs import size_of
from node.broker.version import Behaviour
from tests.broker.queues.driver import HEADER_BYTES, Driver, config, enqueue_with, packed, replies, slices_of
from tests.broker.queues.tiny_blocks import Q, seen, use_tiny_blocks, view
from tests.sweeps import sweep

CONFIGS = (
    config(x_dead_letter_exchange="dead"),
    config(x_dead_letter_exchange="dead", x_message_ttl=1500),
    config(x_dead_letter_exchange="dead", x_message_ttl=100, x_max_length_bytes=NEVER_REACHED_BYTES),
)


def expiring(*ttls_ms: int) -> Parts:
    return enqueue_with([Q], len(ttls_ms), columns=TimeColumns(ttls_ms))


def shares(effects: list[QueueEffect], number: int) -> list[tuple[int, int]]:
    return [(piece.first_record, piece.count) for piece in slices_of(effects, number)]


def test_each_message_expires_at_its_own_time() -> None:
    driver = Driver()
    driver.queue()
    driver.run(expiring(10, 20, 20, 30, -1))
    left = []
    for wait_ms in (9, 1, 9, 1, 9, 1, 10**9):
        driver.wait(wait_ms)
        left.append(driver.machine.counts(Q)[0])
    assert left == [5, 4, 4, 2, 2, 1, 1]


def test_consumers_share_the_messages_of_a_command_as_one_run() -> None:
    driver = Driver()
    driver.queue()
    driver.attach(1)
    driver.attach(2)
    effects = driver.run(expiring(*range(100, 106)))
    assert (shares(effects, 1), shares(effects, 2)) == ([(0, 3)], [(3, 3)])


def test_expired_message_between_others_is_not_delivered() -> None:
    driver = Driver()
    driver.queue()
    driver.run(expiring(900, 901, 5, 902, 903))
    driver.wait(10)
    assert shares(driver.attach(1), 1) == [(0, 2), (3, 2)]


def test_message_that_expires_soon_is_not_read_ahead() -> None:
    driver = Driver()
    driver.queue()
    driver.attach(1, prefetch=1)
    driver.run(commands.set_read_ahead(1, 50))
    assert shares(driver.run(expiring(5000, 5001, 5002, 500, 5003)), 1) == [(0, 1), (1, 2)]


def test_columns_are_ignored_before_their_version_or_if_they_do_not_fit() -> None:
    driver = Driver()
    driver.queue()
    assert replies(driver.run(enqueue_with([Q], 3, columns=TimeColumns((1, 2))), expiring(1, 1 << 62))) == []
    for machine in driver.machines.values():
        machine.version = Behaviour.RELEASE_0_4
    assert replies(driver.run(expiring(100, 200))) == []
    assert driver.machine.counts(Q) == (0, 0, 0)


class Numbered(Driver):
    """Knows each message by the order of publishing, however the commands were cut."""

    def __init__(self) -> None:
        super().__init__()
        self.numbers: dict[tuple[int, int, int], int] = {}

    def observe(self, batch: list[Parts]) -> object:
        offset = HEADER_BYTES
        for parts in batch:
            command = b"".join(parts)
            if command[0] in commands.publishing.ENQUEUE_KINDS:
                for record in range(commands.enqueue_layout(command, 0)[1]):
                    self.numbers[self.index + 1, offset, record] = len(self.numbers)
            offset += len(command)
        delivered = [piece[:4] for piece in slices_of(self.run(*batch), 1)]
        while Q in self.machine.backfill_pending:
            delivered += [piece[:4] for piece in slices_of(self.run(self.backfill_command(Q, 1000)), 1)]
        waiting = [
            [
                (*self._each((*one.position[3:], one.messages)), one.expires_ms)
                for one in seen(self.machine, state)
            ]
            for state in (MessageState.READY, MessageState.DELAYED)
        ]
        return (
            [number for run in delivered for number in self._each(run)],
            [[(number, run[-1]) for run in runs for number in run[:-1]] for runs in waiting],
            sorted(number for _, dead in self.machine.dead_letters(Q) for number in self._each(dead.run[:4])),
            self.machine.counts(Q),
            self._exact_bytes(),
        )

    def _exact_bytes(self) -> int | None:
        """Without a limit of bytes, a run has its command's mean size. A dead letter keeps the size that it had."""
        if not self.machine._queues[Q].counts_bytes:
            return None
        return self.machine.stored_bytes(Q) - size_of([dead.run for _, dead in self.machine.dead_letters(Q)])

    def _each(self, run: tuple[int, ...]) -> Iterator[int]:
        index, offset, first, count = run
        return (self.numbers[index, offset, record] for record in range(first, first + count))


def _publish(draw: random.Random, now: int) -> tuple[list[Parts], list[Parts]]:
    """The same messages as one command, and as a command each."""
    has_delays = draw.random() < 0.3
    each = [
        MessageOptions(
            ttl_ms=draw.choice((-1, 30, 30, 200, 2000, 2000, draw.randint(1, 3000))),
            delay_ms=draw.choice((0, 0, 50, 400)) * has_delays,
            deliver_at_ms=draw.choice((0, 0, 0, now + 100)) * has_delays,
            dedup_ids=(draw.choice((b"", b"", b"%d" % draw.randrange(50))),),
        )
        for _ in range(draw.randint(1, 12))
    ]
    records, target = [packed(1, draw.choice((1, 1, 2))) for _ in each], commands.pack_targets([Q])
    columns = TimeColumns(*zip(*[options[1:4] for options in each], strict=True))
    together = MessageOptions(dedup_ids=tuple(options.dedup_ids[0] for options in each), columns=columns)
    alone = [commands.enqueue_with(0, target, 1, [one], own) for one, own in zip(records, each, strict=True)]
    return [commands.enqueue_with(0, target, len(each), records, together)], alone


@pytest.mark.parametrize("seed", sweep(range(12), sample=[0]))
def test_columns_do_what_a_command_for_each_message_does(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also across blocks, chunks, restarts and backfills. Node 2 never saves, so its runs are packed otherwise."""
    use_tiny_blocks(monkeypatch)
    monkeypatch.setattr(consumer, "HELD_SHIFT", 2)
    monkeypatch.setattr(reconfigure, "BACKFILL_RUNS_MAX", 1000)  # both need one entry for a backfill
    draw, together, alone = random.Random(seed), Numbered(), Numbered()
    for driver in (together, alone):
        driver.queue(Q, CONFIGS[seed % 3])
        driver.attach(1, prefetch=2 + seed % 7)
    for step in range(1, 80):
        together.ts = alone.ts = alone.ts + draw.choice((0, 0, 5, 20, 150))
        last = draw.randint(1, 3 * step)
        other = draw.choice(
            (
                *[commands.settle(1, [(1, last)])] * 4,
                commands.requeue(1, [(last, last + 5)], failed=False),
                commands.change_queue(0, Q, step, QueueConfig.decode(draw.choice(CONFIGS)).arguments),
            )
        )
        batches = _publish(draw, alone.ts) if draw.random() < 0.4 else ([other], [other])
        assert together.observe(batches[0]) == alone.observe(batches[1])
        if draw.random() < 0.3:
            together.checkpoint()
            assert view(together.restored()) == view(together.machine) == view(together.machines[2])
            together.machines[1] = draw.choice((together.machine, together.restored()))
