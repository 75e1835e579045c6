"""The consumers of one queue, and which of them may be assigned messages now."""

from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import chain, islice
from operator import attrgetter
from typing import NamedTuple, Protocol

from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.unused import EMPTY_DICT

ConsumersByPriority = dict[int, list[Consumer]]
"""Consumers by priority. Those of one priority are served in rotation. No list is empty."""

WARNED_MAX = 64
"""With unsent messages, so many of the consumers that could get them next are recalled too; see `to_recall`."""

_number_of = attrgetter("number")


class ActivationListener(Protocol):
    def notify_active(self, consumer: Consumer, *, is_active: bool) -> None: ...


class Pause(NamedTuple):
    """Who paused a queue, and when.

    Args:
        ts: in ms since 1970.
        by: the user's name in UTF-8. The last character may be truncated.
    """

    ts: int
    by: bytes


@dataclass(slots=True, eq=False)
class ConsumerSet:
    """Invariant: `with_credit` holds exactly the eligible consumers whose window is not full.

    A consumer is eligible if it is attached, the queue is not paused, and no other is the single active consumer.
    `with_read_ahead_credit` holds the eligible ones that may be assigned messages beyond their window. It is served
    when `with_credit` is empty. The assignment removes a consumer from either when it uses up its credit.

    While it has a consumer, `by_key`, `with_credit` and `dirty` are its own. For the other tables, see `unused`.

    Attributes:
        removed: the `saved_chunks` of the consumers that have gone since the last checkpoint.
        by_name: the readers of a stream that have a name, the oldest first.
        changed_names: those under which a reader has come or gone, until `readers.promote_standbys` has seen them.
    """

    by_key: dict[ConsumerKey, Consumer] = EMPTY_DICT  # also detached ones, and basic.get
    attached_count: int = 0
    attached_ever: int = 0
    is_single_active: bool = False
    active: Consumer | None = None  # the single active consumer
    pause: Pause | None = None
    with_credit: ConsumersByPriority = EMPTY_DICT
    with_read_ahead_credit: ConsumersByPriority = EMPTY_DICT
    reading_ahead: dict[ConsumerKey, Consumer] = EMPTY_DICT  # hold more than their window, or `has_unsent`
    pending_gets: dict[ConsumerKey, Consumer] = EMPTY_DICT  # holders whose basic.get waits
    dirty: dict[ConsumerKey, None] = EMPTY_DICT  # changed since the last checkpoint
    removed: dict[ConsumerKey, tuple[int, ...]] = EMPTY_DICT
    by_name: dict[bytes, list[Consumer]] = EMPTY_DICT
    changed_names: dict[bytes, None] = EMPTY_DICT
    _candidates: list[tuple[int, int, Consumer]] | None = None
    """A heap of those that could become `active`, and of some that are detached. None: it is built when needed."""

    def serve(self, consumer: Consumer) -> None:
        """Put an eligible consumer into the rotations for which it has credit."""
        is_passive = self.is_single_active and self.active is not consumer
        if not consumer.attached or is_passive or consumer.is_standby or self.pause is not None:
            return
        credit = consumer.window - consumer.unacked
        if credit > 0 and not consumer.has_credit:
            consumer.has_credit = True
            self.with_credit.setdefault(consumer.priority, []).append(consumer)
        if consumer.read_ahead and credit + consumer.read_ahead > 0 and not consumer.has_read_ahead_credit:
            consumer.has_read_ahead_credit = True
            self.with_read_ahead_credit |= {}
            self.with_read_ahead_credit.setdefault(consumer.priority, []).append(consumer)

    def take_next(self) -> Consumer | None:
        """Remove a consumer from both rotations until the next `serve`. Only streams do that."""
        rotations = self.with_credit or self.with_read_ahead_credit
        if not rotations:
            return None
        consumer = rotations[max(rotations)][0]
        self._revoke_credit(consumer)
        self._revoke_read_ahead_credit(consumer)
        return consumer

    def end_turn(self, consumer: Consumer) -> None:
        """Move a consumer that got a message to the end of its rotation, or out of it."""
        self.dirty[consumer.key] = None
        self._revoke_credit(consumer)
        self.serve(consumer)

    def add(self, consumer: Consumer) -> None:
        """Take a consumer without attaching it."""
        if self.by_key is EMPTY_DICT:
            self.by_key, self.with_credit, self.dirty = {}, {}, {}
        self.by_key[consumer.key] = consumer

    def attach(self, consumer: Consumer, listener: ActivationListener | None = None) -> None:
        self.attached_ever += 1
        consumer.number = self.attached_ever
        self.add(consumer)
        self.attached_count += 1
        self.dirty[consumer.key] = None
        self._index_by_name(consumer)
        if self._candidates is not None:
            heappush(self._candidates, (-consumer.priority, consumer.number, consumer))
        self.activate_next(listener)
        if self.is_single_active and self.active is not consumer and listener is not None:
            listener.notify_active(consumer, is_active=False)
        self.serve(consumer)

    def index(self) -> None:
        """Build what is not stored, after a restore."""
        for consumer in sorted(self.by_key.values(), key=_number_of):
            if consumer.name or consumer.read_ahead or consumer.has_unsent:
                self._index_by_name(consumer)
                self.update_reading_ahead(consumer)
        self._candidates = self._ranked_candidates() if self.is_single_active else None

    def _ranked_candidates(self) -> list[tuple[int, int, Consumer]]:
        return sorted([(-each.priority, each.number, each) for each in self.by_key.values() if each.attached])

    def _index_by_name(self, consumer: Consumer) -> None:
        if consumer.name:
            self.by_name |= {}
            self.by_name.setdefault(consumer.name, []).append(consumer)
            self.changed_names |= {consumer.name: None}

    def remove_name(self, consumer: Consumer) -> None:
        if consumer.name:
            self.by_name[consumer.name].remove(consumer)
            if not self.by_name[consumer.name]:
                del self.by_name[consumer.name]

    def detach(self, consumer: Consumer) -> None:
        """Assign no more messages to an attached consumer.

        The single active consumer stays active until its node has returned the unsent messages, or until it holds
        none. So the next one gets the messages in order.
        """
        consumer.attached = False
        self.attached_count -= 1
        if consumer.name:
            self.changed_names |= {consumer.name: None}
        if self._candidates is not None and len(self._candidates) > 2 * self.attached_count:
            self._candidates = None
        self.dirty[consumer.key] = None
        if consumer.has_unsent:
            self.set_unsent(consumer, has_unsent=False)
        if consumer.has_credit or consumer.has_read_ahead_credit:
            self._revoke_credit(consumer)
            self._revoke_read_ahead_credit(consumer)

    def remove(self, consumer: Consumer) -> None:
        """Remove a consumer that is detached and holds nothing."""
        del self.by_key[consumer.key]
        if not self.by_key and not self.with_credit:  # an emptied dict keeps its room
            self.by_key.clear()
            self.with_credit.clear()
        if consumer.saved_chunks is not None:
            self.removed |= {consumer.key: consumer.saved_chunks}
            consumer.saved_chunks = None
        if consumer.name:
            self.remove_name(consumer)
        self.deactivate(consumer)
        if self.reading_ahead or self.pending_gets:
            self.reading_ahead.pop(consumer.key, None)
            self.pending_gets.pop(consumer.key, None)
        self.dirty[consumer.key] = None

    def stand_by(self, reader: Consumer) -> None:
        """Assign no more messages to an attached reader of a stream."""
        reader.is_standby = True
        self.dirty[reader.key] = None
        self._revoke_credit(reader)
        self._revoke_read_ahead_credit(reader)

    def resize(self, consumer: Consumer, window: int) -> None:
        """Set the window of an attached consumer."""
        consumer.window = window
        self.dirty[consumer.key] = None
        if consumer.unacked >= window:
            self._revoke_credit(consumer)
        if consumer.unacked >= window + consumer.read_ahead:
            self._revoke_read_ahead_credit(consumer)
        self.serve(consumer)
        self.update_reading_ahead(consumer)

    def drop_read_ahead(self, consumer: Consumer) -> None:
        """End a consumer's read-ahead, until its acks have shown again how fast it is."""
        consumer.read_ahead, consumer.has_unsent = 0, False
        self.dirty[consumer.key] = None
        self.reading_ahead.pop(consumer.key, None)
        if not consumer.attached:
            self.deactivate(consumer)
        self._revoke_read_ahead_credit(consumer)

    def set_unsent(self, consumer: Consumer, *, has_unsent: bool) -> None:
        consumer.has_unsent = has_unsent
        self.dirty[consumer.key] = None
        self.update_reading_ahead(consumer)

    def to_recall(self) -> tuple[list[ConsumerKey], list[ConsumerKey]]:
        """In a starved queue: whose messages others could have, and who would get unsent ones next.

        The clients of the latter may be busy too. Their nodes then close their windows all at once, or else a message
        would go from one to the next, and take two rounds for each.
        """
        holders = self.reading_ahead
        if not any(each.has_unsent for each in holders.values()):
            return list(holders), []
        rotations = [self.with_credit[priority] for priority in sorted(self.with_credit, reverse=True)]
        takers = [each.key for each in islice(chain(*rotations), WARNED_MAX)]
        recalled = [key for key in holders if self.pending_gets or takers != [key]]
        return recalled, [key for key in takers if key not in holders]

    def update_reading_ahead(self, consumer: Consumer) -> None:
        """Call this when the window of a consumer or its messages have changed."""
        if consumer.has_unsent or (consumer.read_ahead and consumer.unacked > consumer.window):
            self.reading_ahead |= {consumer.key: consumer}
        elif self.reading_ahead:
            self.reading_ahead.pop(consumer.key, None)

    def activate_next(self, listener: ActivationListener | None) -> None:
        """Choose the single active consumer if there is none: the highest priority, and of those the oldest."""
        if not self.is_single_active or self.active is not None:
            return
        if self._candidates is None:
            self._candidates = self._ranked_candidates()
        while self._candidates and not self._candidates[0][2].attached:
            heappop(self._candidates)
        if self._candidates:
            self.active = self._candidates[0][2]
            self.serve(self.active)
            if listener is not None:
                listener.notify_active(self.active, is_active=True)

    def deactivate(self, consumer: Consumer) -> None:
        if self.active is consumer:
            self.active = None

    def suspend(self, pause: Pause) -> None:
        """Assign no more messages. The consumers stay attached, and keep what they hold."""
        self.pause = pause
        for consumer in self.by_key.values():
            self._revoke_credit(consumer)
            self._revoke_read_ahead_credit(consumer)

    def resume(self) -> None:
        """Serve the consumers again, the oldest first."""
        self.pause = None
        for consumer in sorted(self.by_key.values(), key=_number_of):
            self.serve(consumer)

    def has_exclusive(self) -> bool:
        """Whether an exclusive consumer is attached. It is always the only one."""
        return self.attached_count == 1 and any(
            consumer.exclusive for consumer in self.by_key.values() if consumer.attached
        )

    def sole_consumer_key(self) -> ConsumerKey | None:
        """The single active consumer, or the exclusive one."""
        if self.active is not None:
            return self.active.key
        if not self.has_exclusive():
            return None
        return next(key for key, consumer in self.by_key.items() if consumer.attached)

    def mark_saved(self) -> None:
        """Record that the store has all changes, and give up the tables that are empty."""
        if self.by_key:
            self.dirty = {}
        else:
            self.by_key = self.with_credit = self.dirty = self.by_name = EMPTY_DICT
        self.removed = EMPTY_DICT
        self.with_read_ahead_credit = self.with_read_ahead_credit or EMPTY_DICT
        self.reading_ahead = self.reading_ahead or EMPTY_DICT
        self.pending_gets = self.pending_gets or EMPTY_DICT

    def _revoke_credit(self, consumer: Consumer) -> None:
        if consumer.has_credit:
            consumer.has_credit = False
            _leave_rotation(self.with_credit, consumer)

    def _revoke_read_ahead_credit(self, consumer: Consumer) -> None:
        if consumer.has_read_ahead_credit:
            consumer.has_read_ahead_credit = False
            _leave_rotation(self.with_read_ahead_credit, consumer)


def _leave_rotation(rotations: ConsumersByPriority, consumer: Consumer) -> None:
    rotation = rotations[consumer.priority]
    rotation.remove(consumer)
    if not rotation:
        del rotations[consumer.priority]
