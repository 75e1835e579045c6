"""How new messages get into a queue if there are rules for them: deduplication, expiry, delay, limits.

Plain messages for a queue without such rules do not pass through this module.
"""

from collections.abc import Callable, Sequence

from node.broker.queues import commands
from node.broker.queues.commands import MessageOptions
from node.broker.queues.commands.publishing import body_sizes
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.dead_letter_sources import Range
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

_NOTHING = MessageOptions()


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
        options: what the messages ask for.
        sizes: bytes of the body of each message of the command. Empty if no queue counts them.
        now: time of the entry.
        follow_up: serves the consumers. It is called when that can make room.

    Returns:
        The refused messages: ranges of their numbers within the command.
    """
    options = options or _NOTHING
    settings = queue.settings
    names = options.dedup_ids
    runs = _unknown(queue, run, names) if names else [run]
    if settings.bytes_max >= 0:
        runs = [part for one in runs for part in by_size(one, sizes)]
        queue.stored_bytes += size_of(runs)
    lives = [ttl_ms for ttl_ms in (settings.ttl_ms, options.ttl_ms) if ttl_ms >= 0]
    due = max(options.deliver_at_ms, now + options.delay_ms)
    expires_at = max(due, now) + min(lives) if lives else 0
    if expires_at:
        queue.is_timed = True
    priority = min(options.priority, settings.priority_max)
    refused: list[Range] = []
    for part in runs:
        traits = (priority, expires_at, part[TRAITS][SIZE])
        new = (*part[:6], traits if traits != PLAIN else PLAIN)
        if due > now:
            queue.delay(new, due)
        elif settings.can_refuse:
            refused += _put_or_refuse(queue, new, now, follow_up)
        else:
            queue.put(new)
    if names:
        refused += _note(queue, run, names, refused)
    follow_up(queue)
    if queue.ready_count > BLOCK_RUNS:
        queue.pack_backlog()
    return refused


def sizes_for(queues: list[Queue], data: bytes, command_offset: int) -> list[int]:
    """The bytes of the body of each message of a command. Empty if no queue counts them."""
    for queue in queues:
        if queue.counts_bytes:
            return body_sizes(data, *commands.enqueue_layout(data, command_offset))
    return []


def forget_dead_letters(queue: Queue, options: MessageOptions, refused: list[Range]) -> None:
    """Note that a full queue has refused dead letters. Their source queue may keep them and send them again."""
    source, shift = queue.sources[options.source_uid], options.source_seq
    for first, last in refused:
        source.refuse(first + shift, last + shift)


def merged(refused: list[Range]) -> tuple[Range, ...]:
    """Join the ranges of messages that several queues refused. Each message is named once, in order."""
    found: list[Range] = []
    for first, last in sorted(refused):
        if found and first <= found[-1][1] + 1:
            found[-1] = (found[-1][0], max(found[-1][1], last))
        else:
            found.append((first, last))
    return tuple(found)


def _put_or_refuse(queue: Queue, run: Run, now: int, follow_up: Callable[[Queue], None]) -> list[Range]:
    """Put messages into the queue while there is room or consumers make some. Refuse the rest."""
    while True:
        room = min(queue.capacity(run[TRAITS][SIZE]), run[COUNT])
        if not room:
            break
        queue.put(first_part(run, room))
        follow_up(queue)
        if room == run[COUNT]:
            return []
        run = last_part(run, room)
    if queue.settings.dead_letters_rejected:
        queue.dead_letter([run], DeathReason.MAXLEN, now)
    else:
        queue.gone.append(run)
    return [(run[FIRST], run[FIRST] + run[COUNT] - 1)]


def _unknown(queue: Queue, run: Run, names: tuple[bytes, ...]) -> list[Run]:
    """The parts of a run whose x-dedup-ids are new to the queue. The other parts go to `queue.gone`."""
    parts: list[Run] = []
    is_new: list[bool] = []
    known = queue.dedup_window.known
    seen: set[bytes] = set()  # asked, never iterated
    for name in names[run[FIRST] : run[FIRST] + run[COUNT]]:
        is_new.append(not name or (name not in known and name not in seen))
        seen.add(name)
    start = 0
    for at in range(1, len(is_new) + 1):
        if at == len(is_new) or is_new[at] != is_new[start]:
            part = first_part(last_part(run, start), at - start)
            (parts if is_new[start] else queue.gone).append(part)
            start = at
    return parts


def _note(queue: Queue, run: Run, names: tuple[bytes, ...], refused: list[Range]) -> list[Range]:
    """Remember the ids of the messages that were taken. Refused messages may come again.

    Returns:
        More refused messages: each has the id of a message before it in the run, and that one was refused.
    """
    refused_at = {at for first, last in refused for at in range(first, last + 1)}
    lost = {names[at] for at in refused_at}
    more: list[Range] = []
    for at in range(run[FIRST], run[FIRST] + run[COUNT]):
        name = names[at]
        if not name or at in refused_at:
            continue
        if name in lost:
            more.append((at, at))
        else:
            queue.dedup_window.add(name)
    return more


def by_size(run: Run, sizes: Sequence[int]) -> list[Run]:
    """Cut a run into parts whose bodies have the same size, and note the size in their traits."""
    parts: list[Run] = []
    first, end = run[FIRST], run[FIRST] + run[COUNT]
    start = first
    for at in range(first + 1, end + 1):
        if at == end or sizes[at] != sizes[start]:
            traits: Traits = (0, 0, sizes[start])
            parts.append((*run[:2], start, at - start, *run[4:6], traits))
            start = at
    return parts
