"""What the queues of a fanout get. It is worked out once for all queues with the same rules, which share the runs."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from node.broker.effects import Refusal, Slice
from node.broker.queue_arguments import Settings
from node.broker.queues.commands import MessageOptions
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import PLAIN_TRAITS, PRIORITY_MASK, Run, size_of


@dataclass(slots=True)
class Command:
    """An enqueue command of a fanout. `sizes` has the bytes of each body."""

    request_id: int
    offset: int
    sizes: list[int]
    rejected: list[Refusal] = field(default_factory=list)


class Share(NamedTuple):
    """A run for each command, as `admit` would make it.

    Args:
        odd_bytes: those of the queue's books afterwards.
        ready_max, ready_bytes_max: a queue that has no more is within its limits with these runs too.
        may_overfill: any other may take them, and then drop its oldest messages.
    """

    runs: list[Run]
    size_bytes: int
    odd_bytes: int
    priority: int
    is_expiring: bool
    ready_max: int
    ready_bytes_max: int
    may_overfill: bool


_UNLIMITED = 1 << 62


def are_shareable(options: MessageOptions) -> bool:
    """Whether queues need not look at each message with these options, but for its id, and have all ready at once."""
    return not (options.delay_ms or options.deliver_at_ms or options.columns or options.named)


class Shares:
    """The shares of some commands that follow each other.

    Attributes:
        count: the messages of all commands.
        slices: as in `DeliverMany`.
        overfull: queues that their share has just brought over a limit.
    """

    __slots__ = (
        "_commands",
        "_log_index",
        "_now",
        "_options",
        "_share_by_settings",
        "count",
        "overfull",
        "slices",
    )

    def __init__(self, index: int, commands: Sequence[Command], options: MessageOptions, now: int) -> None:
        self._log_index, self._commands, self._options, self._now = index, commands, options, now
        self._share_by_settings: dict[tuple[int, ...], Share | None] = {}
        self.count = 0
        self.overfull: list[Queue] = []
        self.slices: list[Slice] = []
        for command in commands:
            self.slices.append(Slice(index, command.offset, 0, len(command.sizes), self.count))
            self.count += len(command.sizes)

    def find(self, settings: Settings, odd_bytes: int) -> Share | None:
        """For a queue that carries `odd_bytes` over. None: it must admit the messages itself."""
        limits = settings.length_max, settings.bytes_max, settings.counts_bytes, settings.rejects_publish
        rules = (odd_bytes, settings.ttl_ms, settings.priority_max, settings.has_quorum_priorities, *limits)
        if rules not in self._share_by_settings:
            self._share_by_settings[rules] = self._make(settings, odd_bytes)
        return self._share_by_settings[rules]

    def _make(self, settings: Settings, odd_bytes: int) -> Share | None:
        ttl_ms = min([each for each in (self._options.ttl_ms, settings.ttl_ms) if each >= 0], default=-1)
        if not ttl_ms:  # the messages expire unless a consumer waits
            return None
        if settings.has_quorum_priorities and self._options.priority:
            return None
        priority = min(self._options.priority & PRIORITY_MASK, settings.priority_max)
        expires_at = self._now + ttl_ms if ttl_ms > 0 else 0
        runs: list[Run] = []
        for command in self._commands:
            count, size = len(command.sizes), command.sizes[0]
            if not settings.counts_bytes:
                size, odd_bytes = divmod(sum(command.sizes) + odd_bytes, count)
                if odd_bytes and not size:  # whether the next command gets them depends on the queue
                    return None
            elif command.sizes.count(size) < count:  # the run is cut
                return None
            traits = (priority, expires_at, size)
            runs.append(
                (self._log_index, command.offset, 0, count, 0, 0, traits if any(traits) else PLAIN_TRAITS)
            )
        size_bytes = size_of(runs)
        ready_max, bytes_max = _room(settings.length_max, self.count), _room(settings.bytes_max, size_bytes)
        may_overfill = len(runs) == 1 and not settings.rejects_publish
        return Share(
            runs, size_bytes, odd_bytes, priority, expires_at > 0, ready_max, bytes_max, may_overfill
        )


def _room(limit: int, needed: int) -> int:
    return min(limit - needed, _UNLIMITED) if limit >= 0 else _UNLIMITED
