"""Applies an enqueue command for many queues, together with the commands for the same queues that follow it.

Each queue ends as if it had got the commands one by one. But `ASSIGN_SLICES_MAX` does not count what is handed over
here, and the effects are bundled. So which queue takes which way must follow from replicated state alone.
"""

from collections.abc import Iterator
from itertools import filterfalse
from typing import Any, Final

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.queues.commands import MalformedCommand, MessageOptions
from node.broker.queues.commands.dedup_ids import alias_digests
from node.broker.queues.commands.framing import HEAD
from node.broker.queues.commands.publishing import (
    ENQUEUE_HEAD,
    body_sizes,
    enqueue_layout,
)
from node.broker.queues.engine import Engine
from node.broker.queues.fanout import loops
from node.broker.queues.fanout.shares import Command, Shares, are_shareable
from node.broker.queues.handlers.admission import digests_for, expire_dedup_ids, remember_dedup_ids
from node.broker.queues.handlers.arrival import by_step, offer_to_queues, reply_to_enqueue
from node.broker.queues.handlers.numbered import are_all_new, record_accepted_numbers
from node.broker.queues.state.books import Exit
from node.broker.queues.state.id_pool import FanoutIds
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import LOG_INDEX, OFFSET
from node.broker.version import Behaviour

QUEUES_MIN = 8
"""A command for so many queues is a fanout."""
COMMANDS_MAX = 64
"""Most commands that are applied together."""
SPREAD_STEP_QUEUES_MAX = 256
"""Most queues that get their share in one step, and so most consumers of one effect."""

_EXIT_MAXLEN: Final = Exit.MAXLEN  # enum attribute access is slow
_NO_OPTIONS: Final = MessageOptions()
_TARGETS_OFFSET: Final = ENQUEUE_HEAD.size - 2
"""From here to its records, a command has the number of its queues, their uids, and its options."""


class Fanout:
    """Raises `MalformedCommand` only when it is made. Unless it `is_bulk`, it only divides the work into steps."""

    __slots__ = (
        "_aliases",
        "_can_share_runs",
        "_commands",
        "_data",
        "_engine",
        "_interned",
        "_is_bulk",
        "_meta",
        "_options",
        "_pooled_ids",
        "_shares",
    )

    def __init__(
        self,
        engine: Engine,
        meta: ApplyContext,
        data: bytes,
        offset: int,
        options: MessageOptions | None,
        *,
        is_bulk: bool,
    ) -> None:
        self._engine, self._meta, self._data, self._options = engine, meta, data, options
        is_traced = engine.observer.flagged is not None and engine.observer.flagged[0] == offset
        ids = () if options is None else options.dedup_ids
        self._is_bulk = is_bulk
        may_share = is_bulk and (not ids or engine.version >= Behaviour.RELEASE_1_2)
        self._pooled_ids = ids if may_share else ()
        self._aliases: FanoutIds | None = None
        self._can_share_runs = may_share and not is_traced and (options is None or are_shareable(options))
        is_alone = options is not None and (options.source_uid or options.source_seq or ids)
        self._commands = list(
            _read_same_target_commands(
                data, offset, COMMANDS_MAX if self._can_share_runs and not is_alone else 1
            )
        )
        self._shares: dict[tuple[int, int], Shares] = {}
        self._interned: dict[Any, Any] = {}

    def apply(self, uids: tuple[int, ...]) -> Steps[None]:
        engine, commands = self._engine, self._commands
        engine.fanout_applied_offset, missing = commands[-1].offset, len(uids)
        by_id: list[Queue] = []
        if self._pooled_ids:
            yield from self._pool_ids(is_by_id=False)
        for start in range(0, len(uids), SPREAD_STEP_QUEUES_MAX):
            queues = list(filter(None, map(engine.queues.get, uids[start : start + SPREAD_STEP_QUEUES_MAX])))
            missing -= len(queues)
            if self._aliases is not None:
                by_id += [queue for queue in queues if queue.settings.dedups_by_id]
                queues = [queue for queue in queues if not queue.settings.dedups_by_id]
            yield from self._enqueue(queues, 0, len(commands))
        if by_id:  # they remember other digests, and the pool has one list at a time
            engine.id_pool.end_fanout()
            yield from self._pool_ids(is_by_id=True)
            for start in range(0, len(by_id), SPREAD_STEP_QUEUES_MAX):
                yield from self._enqueue(by_id[start : start + SPREAD_STEP_QUEUES_MAX], 0, len(commands))
        if self._pooled_ids:
            engine.id_pool.end_fanout()
        for each in commands:
            head = (each.request_id, each.offset, len(each.sizes), self._options)
            reply_to_enqueue(
                engine, self._meta, self._data, head, uids, missing=missing, rejected=each.rejected
            )

    def _pool_ids(self, *, is_by_id: bool) -> Steps[None]:
        """Work out the digests once for all queues with this rule."""
        pool, ids, options = self._engine.id_pool, self._pooled_ids, self._options or _NO_OPTIONS
        if options.has_digests:
            aliases = list(dict.fromkeys(alias_digests(ids, is_by_id=is_by_id)))
            self._aliases = FanoutIds(aliases, False, pool.find(aliases), {}, [])
            yield
        yield from pool.begin_fanout(digests_for(ids, options, self._engine, is_by_id=is_by_id))

    def _enqueue(self, queues: list[Queue], start: int, stop: int) -> Steps[None]:
        """Apply the commands [start, stop). Queues that cannot take them at once get each half by itself."""
        if self._can_share_runs and (ids := self._engine.id_pool.current) is not None:
            queues = yield from self._spread_with_ids(queues, ids)
        elif self._can_share_runs:
            queues = self._spread(queues, start, stop)
            yield
        if queues and stop - start > 1:
            yield from self._enqueue(queues, start, (start + stop) // 2)
            yield from self._enqueue(queues, (start + stop) // 2, stop)
            return
        for some in by_step(queues, len(self._commands[start].sizes)) if queues else ():
            self._admit_individually(some, self._commands[start])
            yield

    def _spread_with_ids(self, queues: list[Queue], ids: FanoutIds) -> Steps[list[Queue]]:
        """Like `_spread`, for the queues to which all ids are new."""
        engine, options, asked = self._engine, self._options or _NO_OPTIONS, []
        aliases = self._aliases
        for some in by_step(queues, len(ids.digests)):
            for queue in some:
                if not options.source_uid or are_all_new(queue, options):
                    expire_dedup_ids(queue, engine.now)
                    window = queue.dedup_window
                    if window.are_all_new(ids) and (aliases is None or window.are_all_new(aliases)):
                        asked.append(queue)
            yield
        taken = _without(asked, self._spread(asked, 0, 1))
        for some in by_step(taken, len(ids.digests)):
            yield
            for queue in some:
                remember_dedup_ids(queue, engine, options.dedup_ids, ids.digests, are_new=True)
        return _without(queues, taken)

    def _spread(self, queues: list[Queue], start: int, stop: int) -> list[Queue]:
        """Returns the queues that have not taken the commands."""
        engine, index, options = self._engine, self._meta.index, self._options or _NO_OPTIONS
        if (shares := self._shares.get((start, stop))) is None:
            shares = self._shares[start, stop] = Shares(
                index, self._commands[start:stop], options, engine.now
            )
        asked = [queue for queue in queues if are_all_new(queue, options)] if options.source_uid else queues
        left: list[Queue]
        served, left = loops.spread(engine, self._meta.origin, asked, shares)
        if count := shares.count * (len(asked) - len(left)):
            engine.enqueued += count
            engine.refcounts.recent[index] = engine.refcounts.recent.get(index, 0) + count
        if options.source_uid:
            record_accepted_numbers(engine, taken := _without(asked, left), options, shares.count)
            left = _without(queues, taken)
        for node, consumers in served.items():
            engine.effects.deliver_many(node, consumers, shares.slices, shares.count)
        for queue in shares.overfull:
            _drop_oldest(engine, queue)
        shares.overfull.clear()
        return left

    def _admit_individually(self, queues: list[Queue], command: Command) -> None:
        head = (command.request_id, command.offset, len(command.sizes), self._options)
        command.rejected += offer_to_queues(
            self._engine, self._meta, self._data, head, queues, command.sizes, sum(command.sizes)
        )
        for queue in queues if self._is_bulk else ():
            self._intern_newest_runs(queue, command.offset)

    def _intern_newest_runs(self, queue: Queue, offset: int) -> None:
        """Replace what a queue has made of a command by the equal objects of other queues. That only saves memory."""
        index, first_equal = self._meta.index, self._interned.setdefault
        for lane in queue.in_order:
            tail, at = lane.tail, len(lane.tail) - 1
            while at >= 0 and (run := tail[at])[OFFSET] == offset and run[LOG_INDEX] == index:
                tail[at] = first_equal(run, run)
                at -= 1
        if queue.delayed.count:
            queue.delayed.share_newest(index, offset, self._interned)
        if queue.kind.history is not None:
            queue.kind.history.share_newest(self._interned)
            if self._options is not None and self._options.columns:  # each message may be an extent
                queue.kind.history.pack_tail()
            if not queue.consumers.attached_count:
                queue.kind.history.keep_packed()


def _without(queues: list[Queue], others: list[Queue]) -> list[Queue]:
    return list(filterfalse(set(others).__contains__, queues))


def _drop_oldest(engine: Engine, queue: Queue) -> None:
    """Follow up on a queue that is over a limit. Mostly it is that of a subscriber who has been away for long."""
    settings = queue.settings
    has_more_rules = queue.is_timed or queue.by_priority or queue.counts_bytes or settings.dead_letters
    if has_more_rules or queue.ready_count != settings.length_max + 1:
        engine.follow_up(queue)
    else:
        runs = [queue.take_from(queue.base, 1)]
        queue.count_exit(_EXIT_MAXLEN, 1, runs)
        engine.refcounts.release(queue, runs)


def _read_same_target_commands(data: bytes, offset: int, count_max: int) -> Iterator[Command]:
    """Yield an enqueue command, and those right behind it that have the same queues and options."""
    kind, length, request_id, count, _ = ENQUEUE_HEAD.unpack_from(data, offset)
    head_bytes = enqueue_layout(data, offset)[0] - offset
    targets = data[offset + _TARGETS_OFFSET : offset + head_bytes]
    yield Command(request_id, offset, body_sizes(data, offset + head_bytes, count))
    for _ in range(count_max - 1):
        offset += HEAD.size + length
        if not data.startswith(targets, offset + _TARGETS_OFFSET) or data[offset] != kind:
            return
        _, length, request_id, count, _ = ENQUEUE_HEAD.unpack_from(data, offset)
        if offset + HEAD.size + length > len(data):
            return
        try:
            sizes = body_sizes(data, *enqueue_layout(data, offset))
        except MalformedCommand:
            return
        yield Command(request_id, offset, sizes)
