"""Admits new messages under the rules of a queue: deduplication, expiry, delay, length limits.

Plain messages for a queue without such rules bypass this module.
"""

from collections.abc import Callable, Sequence

from node.broker.queues.commands import MessageOptions, Range, enqueue_layout
from node.broker.queues.commands.publishing import body_sizes
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.lane import BLOCK_RUNS
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import (
    COUNT,
    FIRST,
    PLAIN,
    SIZE,
    TRAITS,
    Run,
    Traits,
    first_part,
    last_part,
    size_of,
)

_NO_OPTIONS = MessageOptions()


def admit(  # noqa: PLR0917 - called per run and queue: no object, no keywords
    queue: Queue,
    run: Run,
    options: MessageOptions | None,
    sizes: list[int],
    now: int,
    follow_up: Callable[[Queue], None],
) -> list[Range]:
    """Put a new run into a queue, as far as the rules allow.

    Args:
        queue: messages that it does not keep are then in `queue.gone` or among its dead letters.
        run: has plain traits, and is not in the queue yet.
        options: None for plain messages.
        sizes: bytes of the body of each message of the command. Empty if no queue counts them.
        follow_up: serves the consumers. It is called when that can free capacity.

    Returns:
        The rejected messages: ranges of their numbers within the command.
    """
    options = options or _NO_OPTIONS
    settings = queue.settings
    dedup_ids = options.dedup_ids
    runs = _without_duplicates(queue, run, dedup_ids) if dedup_ids else [run]
    if settings.bytes_max >= 0:
        runs = [part for one in runs for part in by_size(one, sizes)]
        queue.stored_bytes += size_of(runs)
    ttls_ms = [ttl_ms for ttl_ms in (settings.ttl_ms, options.ttl_ms) if ttl_ms >= 0]
    due = max(options.deliver_at_ms, now + options.delay_ms)
    expires_at = max(due, now) + min(ttls_ms) if ttls_ms else 0
    if expires_at:
        queue.is_timed = True
    priority = min(options.priority, settings.priority_max)
    rejected: list[Range] = []
    for part in runs:
        traits = (priority, expires_at, part[TRAITS][SIZE])
        new = (*part[:6], traits if traits != PLAIN else PLAIN)
        if due > now:
            queue.delay(new, due)
        elif settings.can_refuse:
            rejected += _put_or_reject(queue, new, now, follow_up)
        else:
            queue.put(new)
    if dedup_ids:
        rejected += _remember_ids(queue, run, dedup_ids, rejected)
    follow_up(queue)
    if queue.ready_count > BLOCK_RUNS:
        queue.pack_backlog()
    return rejected


def sizes_for(queues: list[Queue], data: bytes, command_offset: int) -> list[int]:
    """The bytes of the body of each message of a command. Empty if no queue counts them."""
    for queue in queues:
        if queue.counts_bytes:
            return body_sizes(data, *enqueue_layout(data, command_offset))
    return []


def unmark_dead_letters(queue: Queue, options: MessageOptions, rejected: list[Range]) -> None:
    """Unmark the dead letters that a full queue has rejected. Their source may keep them and send them again."""
    source, shift = queue.sources[options.source_uid], options.source_seq
    for first, last in rejected:
        source.refuse(first + shift, last + shift)


def _put_or_reject(queue: Queue, run: Run, now: int, follow_up: Callable[[Queue], None]) -> list[Range]:
    """Enqueue messages while there is capacity, or consumers free some. Reject the rest."""
    while True:
        capacity = min(queue.capacity(run[TRAITS][SIZE]), run[COUNT])
        if not capacity:
            break
        queue.put(first_part(run, capacity))
        follow_up(queue)
        if capacity == run[COUNT]:
            return []
        run = last_part(run, capacity)
    if queue.settings.dead_letters_rejected:
        queue.dead_letter([run], DeathReason.MAXLEN, now)
    else:
        queue.gone.append(run)
    return [(run[FIRST], run[FIRST] + run[COUNT] - 1)]


def _without_duplicates(queue: Queue, run: Run, dedup_ids: tuple[bytes, ...]) -> list[Run]:
    """The parts of a run whose x-dedup-ids are new to the queue. The other parts go to `queue.gone`."""
    parts: list[Run] = []
    is_new: list[bool] = []
    known = queue.dedup_window.known
    seen: set[bytes] = set()  # never iterated: its order differs between replicas
    for dedup_id in dedup_ids[run[FIRST] : run[FIRST] + run[COUNT]]:
        is_new.append(not dedup_id or (dedup_id not in known and dedup_id not in seen))
        seen.add(dedup_id)
    start = 0
    for at in range(1, len(is_new) + 1):
        if at == len(is_new) or is_new[at] != is_new[start]:
            part = first_part(last_part(run, start), at - start)
            (parts if is_new[start] else queue.gone).append(part)
            start = at
    return parts


def _remember_ids(queue: Queue, run: Run, dedup_ids: tuple[bytes, ...], rejected: list[Range]) -> list[Range]:
    """Remember the ids of the messages that were taken. Rejected messages may come again.

    Returns:
        More rejected messages: each has the id of a message before it in the run, and that one was rejected.
    """
    rejected_at = {at for first, last in rejected for at in range(first, last + 1)}
    lost = {dedup_ids[at] for at in rejected_at}
    more: list[Range] = []
    for at in range(run[FIRST], run[FIRST] + run[COUNT]):
        dedup_id = dedup_ids[at]
        if not dedup_id or at in rejected_at:
            continue
        if dedup_id in lost:
            more.append((at, at))
        else:
            queue.dedup_window.add(dedup_id)
    return more


def by_size(run: Run, sizes: Sequence[int]) -> list[Run]:
    """Cut a run into parts whose bodies have the same size, and record the size in their traits."""
    parts: list[Run] = []
    first, end = run[FIRST], run[FIRST] + run[COUNT]
    start = first
    for at in range(first + 1, end + 1):
        if at == end or sizes[at] != sizes[start]:
            traits: Traits = (0, 0, sizes[start])
            parts.append((*run[:2], start, at - start, *run[4:6], traits))
            start = at
    return parts
