"""The two ends of a link, and the messages between them. A protocol implements both; link.py drives them.

An end is one connection, and dials when it is made. After a failure the link makes a new one. An end reports to its
link only from its socket's events and from `tick`, and nothing after `failed` or `close`.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol


class Refusal(NamedTuple):
    """Why a destination takes no message. If it `seems_full`, the message itself is not to blame."""

    fact: str
    seems_full: bool = False

    def __str__(self) -> str:
        return f"{self.fact}: is it full?" if self.seems_full else self.fact


@dataclass(slots=True, eq=False)
class Message:
    """Only the ends and a `Rewrite` know what the first four fields mean. In AMQP, `header` is the content header.

    Attributes:
        tag: by which its source knows it.
        sequence: with `number`, its identity for a destination that deduplicates. Numbers rise within a sequence.
        is_redelivered: its source has delivered it before, with another identity.
        is_in_doubt: it may have arrived already, with this identity.
        size_bytes: as the link has counted it.
        fault: why it cannot be sent. It waits at its source, and blocks the link.
        dead_letter_vhost: the virtual host of this cluster in which it is a dead letter, and whose queues its x-death
            names. "": it is none, or only another broker says so.
    """

    exchange: bytes
    routing_key: bytes
    header: bytes
    body: bytes
    tag: int
    sequence: int = 0
    number: int = 0
    is_redelivered: bool = False
    is_in_doubt: bool = False
    size_bytes: int = 0
    fault: str = ""
    dead_letter_vhost: str = ""


Rewrite = Callable[[Message], bool]
"""Changes a message for its destination, once. False: it is not meant for it, and is just acknowledged."""


class LinkEnd(Protocol):
    """`is_open`: it has logged in and declared what it needs. `is_numbered`: its broker knows numbered messages."""

    @property
    def is_open(self) -> bool: ...

    @property
    def is_numbered(self) -> bool: ...

    def tick(self) -> None: ...

    def close(self) -> None:
        """Close the socket. It may be called again."""


class DueTimes(NamedTuple):
    """When the first and the last delayed message of a source are due, in seconds by its own clock."""

    first_s: int
    last_s: int


class Source(LinkEnd, Protocol):
    @property
    def backlog(self) -> int | None:
        """Messages that were ready a moment ago. None: unknown."""

    @property
    def due_times(self) -> DueTimes | None:
        """Of the messages that were delayed just before `backlog` was counted. None: none, or unknown."""

    @property
    def is_limited(self) -> bool:
        """Whether it is known to hold its backlog back on purpose."""

    @property
    def wait_reason(self) -> str:
        """Why `consume` has no effect yet, or ""."""

    @property
    def is_consuming(self) -> bool:
        """Whether messages may still come: from `consume` until `cancel` has taken effect."""

    def consume(self, count_max: int | None) -> None:
        """Start deliveries. More than `count_max` at a time are of no use."""

    def cancel(self) -> None:
        """End deliveries. What was delivered can still be acknowledged."""

    def set_reading(self, *, is_reading: bool) -> None: ...

    def ack(self, messages: Sequence[Message], *, is_oldest: bool) -> None:
        """`is_oldest`: all that was delivered before the last of them is now acknowledged."""

    def is_repeat(self, message: Message, earlier: Message) -> bool:
        """Whether a message equals one from an earlier connection, but for what each delivery changes."""

    def suspend(self) -> None:
        """Only if it `is_numbered`: read and report nothing more. Its broker gives the messages to the next source."""

    def finish(self, returned: Sequence[Message], *, is_deleted: bool) -> None:
        """Give messages back, clean up, and log out. It ends in `source_failed`."""


class Destination(LinkEnd, Protocol):
    @property
    def blocked_reason(self) -> Refusal | None:
        """Why its broker has stopped reading, such as an alarm."""

    def send(self, messages: Sequence[Message], low: int) -> None:
        """Send messages of one sequence, in order. No number below `low` will be sent again."""


class SourceEvents(Protocol):
    def changed(self) -> None:
        """The end has opened, may now consume, or has ceased to."""

    def delivered(self, messages: list[Message]) -> None: ...

    def source_replaced(self, source: Source) -> None:
        """It has closed itself before any delivery, because `source` reads its queue better."""

    def source_failed(self, reason: str, *, is_clean: bool = False) -> None:
        """It has closed itself. `is_clean`: `finish` is done, or there is nothing to clean up."""


class DestinationEvents(Protocol):
    def changed(self) -> None:
        """The end has opened."""

    def confirmed(self, messages: list[Message]) -> None: ...

    def refused(self, messages: list[Message], reason: Refusal) -> None:
        """They are sent again later. The end sets `is_in_doubt` if some of their queues may have taken them."""

    def destination_failed(self, reason: str) -> None:
        """It has closed itself."""


OpenSource = Callable[[SourceEvents, int], Source]
OpenDestination = Callable[[DestinationEvents, int], Destination]
"""Both get the number of earlier attempts, by which they take turns among several URIs."""
