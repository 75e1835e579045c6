"""Copes with a source that locks a delivery only for a time, and then delivers it again, as Azure Service Bus does.

AMQP does not tell a receiver that a lock has expired: its `accepted` just has no effect. So a source grants no credit
while it holds an overdue message, which would come again and again. When it has forwarded one, it expects it back.
"""

from collections import deque
from collections.abc import Callable, Sequence
from hashlib import blake2b
from typing import Final

from node.links.amqp.client import PREFETCH_MAX
from node.links.ends import Message
from node.message.content_header import find_header

OVERDUE_MS: Final = 1_000
"""No lock is that short."""
REMEMBERED_MAX: Final = 10_000
_IDENTITY_ANNOTATIONS: Final = (b"x-opt-sequence-number", b"x-opt-enqueued-time")
_LOCK_ANNOTATION: Final = b"x-opt-locked-until"


class Locks:
    """One for each connection.

    Attributes:
        prefetch_max: once locks have expired, about as many messages as the link forwards before they are overdue.
        may_expire: false for a broker that is known to have no such locks.
    """

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self.prefetch_max = PREFETCH_MAX
        self.may_expire = True
        self._reads: deque[tuple[int, int]] = deque()  # with unsettled messages: its last number, and when
        self._has_settled_late = self._have_expired = False
        self._forwarded: dict[bytes, None] = {}  # the identities of those that were settled late

    @property
    def is_overdue(self) -> bool:
        return bool(self._reads) and self._now_ms() >= self._reads[0][1] + OVERDUE_MS

    def find_repeats(self, messages: list[Message]) -> list[Message]:
        """Those of new deliveries that the link has forwarded already."""
        if not self._has_settled_late:
            return []
        again = [each for each in messages if each.is_redelivered]
        if again and not self._have_expired:
            self._have_expired, self.prefetch_max = True, 1
        return [each for each in again if _identity(each) in self._forwarded]

    def hold(self, messages: list[Message]) -> None:
        self._reads.append((messages[-1].number, self._now_ms()))

    def settle(self, messages: Sequence[Message], *, is_oldest: bool, is_last: bool) -> None:
        """For `is_oldest` see `Source.ack`. `is_last`: none is unsettled now."""
        is_late = self.may_expire and self.is_overdue
        if is_late:
            self._has_settled_late = True
            self._remember(messages)
        if self._have_expired:
            change = -len(messages) if is_late else len(messages)
            self.prefetch_max = min(max(self.prefetch_max + change, 1), PREFETCH_MAX)
        if is_last:
            self._reads.clear()
        while is_oldest and self._reads and self._reads[0][0] <= messages[-1].number:
            self._reads.popleft()

    def _remember(self, messages: Sequence[Message]) -> None:
        self._forwarded.update(dict.fromkeys(filter(None, map(_identity, messages))))
        if len(self._forwarded) > REMEMBERED_MAX:
            self._forwarded = dict.fromkeys(list(self._forwarded)[-REMEMBERED_MAX // 2 :])


def _identity(message: Message) -> bytes:
    """Empty unless the broker numbers its messages: without that, two messages may be equal in all that they have."""
    values = [find_header(message.header, name) for name in _IDENTITY_ANNOTATIONS]
    if not (values[0] and find_header(message.header, _LOCK_ANNOTATION)):
        return b""
    digest = blake2b(b"".join(values), digest_size=16)
    digest.update(message.body)
    return digest.digest()
