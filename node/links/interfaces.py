"""What a link needs of its node, and what the node sees of a link. The shell and the simulator implement `Dialer`."""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from typing import Protocol

from node.links.budget import LinkMemory
from node.links.uri import Uri


class Receiver(Protocol):
    """Gets the events of a socket, but never from within a call of `Dialer` or `Socket`, and none after `close`."""

    def received(self, data: bytes) -> None: ...

    def lost(self, reason: str) -> None:
        """It could not be opened, or has ended. Operators read `reason`."""


class Socket(Protocol):
    """It can be used at once: what is written waits until it is open."""

    def write(self, data: bytes | memoryview) -> None: ...

    def set_reading(self, *, is_reading: bool) -> None: ...

    def close(self) -> None:
        """What was written is still sent, if the peer takes it soon."""


class Dialer(Protocol):
    def dial(self, uri: Uri, receiver: Receiver) -> Socket:
        """Connect to a broker. A local URI leads to this node's front end, as an internal client."""


@dataclass(slots=True, frozen=True)
class LinkContext:
    """The node, as one link sees it.

    Args:
        key: 63 random bits, not 0. They are the same for each owner of the link, and no other link ever has them.
        title: for the other broker's list of connections, such as `Shovel orders`.
        now_ms: since 1970, and never falling.
        local_login: a user and a password for one login at a local end, with the permissions of the link's creator.
        message_bytes_max: the largest body that a source may deliver.
        has_lease: whether the node has its metadata lease. Without it, the link may have been paused or deleted.
        is_limited: whether a local queue, given by vhost and name, has a limit on deliveries.
        on_stopped: called when the link has closed its ends. It must not call the link.
        warn: logs a loss that does not stop the link.
    """

    key: int
    title: str
    cluster_name: str
    dialer: Dialer
    now_ms: Callable[[], int]
    random_bytes: Callable[[int], bytes]
    local_login: Callable[[], tuple[str, str]]
    message_bytes_max: int = 128 << 20
    budget: LinkMemory = field(default_factory=LinkMemory)
    has_lease: Callable[[], bool] = lambda: True
    is_limited: Callable[[str, str], bool] = lambda _vhost, _name: False
    on_stopped: Callable[[], None] = lambda: None
    warn: Callable[[str], None] = lambda _: None


class StopReason(Enum):
    """Why a link stops on this node. It first finishes what it has begun, for `STOP_TIMEOUT_MS` at most."""

    HANDED_OVER = auto()  # it goes on soon: on another node, or with other settings
    PAUSED = auto()
    DELETED = auto()  # it also removes what it has left at its source


class State(StrEnum):
    STARTING = "starting"
    RUNNING = "running"
    BLOCKED = "blocked"  # both ends are open, but the destination takes nothing
    FAILED = "failed"  # an end is down, and is tried again
    STOPPING = "stopping"
    STOPPED = "stopped"


@dataclass(slots=True)
class Status:
    """A link since it began on this node.

    Attributes:
        reason: why it is blocked or has failed now; or why it has stopped as `DELETED` without cleaning up.
        last_error: the newest such reason, which stays.
        forwarded: messages that the destination has confirmed.
        possible_duplicates: those of them that it may have got twice.
        dropped: messages that an MQTT bridge has given up, or that a stream has dropped before they were read.
        pending: messages that the link holds. Their source still has them.
        backlog: messages that are ready at the source. None: unknown.
        stalled_ms: for how long messages have waited, or the source has been out of reach, and none has arrived.
        remaining: messages until the link ends by itself. None: there is no such limit, or it is not known yet.
        is_exactly_once: both ends are open, and know numbered messages.
        is_connected: its source is open, so it may take or hold messages.
        checkpoint: what its next owner must know, also under other settings. It is saved within a second; "" keeps the
        last.
    """

    state: State = State.STARTING
    since_ms: int = 0
    reason: str = ""
    last_error: str = ""
    last_error_ms: int = 0
    forwarded: int = 0
    possible_duplicates: int = 0
    dropped: int = 0
    pending: int = 0
    backlog: int | None = None
    stalled_ms: int = 0
    remaining: int | None = None
    is_exactly_once: bool = False
    is_connected: bool = False
    checkpoint: str = ""

    def show(self, now_ms: Callable[[], int], state: State, reason: str = "") -> None:
        """Only a change moves `since_ms`, or is a new error."""
        if state is not self.state:
            self.state, self.since_ms = state, now_ms()
        if reason and reason != self.reason:
            self.last_error, self.last_error_ms = reason, now_ms()
        self.reason = reason


class RunningLink(Protocol):
    """A `Link`, or something that is built of some. It dials nothing before its first tick."""

    def tick(self) -> None:
        """Call this about four times a second."""

    def stop(self, reason: StopReason) -> None:
        """It needs ticks until its state is `STOPPED`. A new link that is stopped as `DELETED` only cleans up."""

    def abort(self) -> None:
        """Close all sockets at once."""

    def status(self) -> Status: ...
