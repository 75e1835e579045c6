"""What the HTTP server asks of the node, and the shape of the answers.

The dataclasses are the JSON of `/status`, field by field: adding a field is free, renaming one breaks
dashboards. `node.app` implements `StatusSource`; all calls come from the event loop and must not wait.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple, Protocol

from cluster.replication.histogram import Histogram
from node.broker.metadata.records import QueueRecord
from node.broker.version import Behaviour
from node.session.token_scopes import Grant, Identity


@dataclass(slots=True, frozen=True)
class MemberStatus:
    """A node of the cluster as this node sees it. `rtt_ms`: None for itself and where it is unknown."""

    id: int
    name: str
    address: str
    is_up: bool
    rtt_ms: float | None = None


@dataclass(slots=True, frozen=True)
class ReplicaStatus:
    """A replica of a group. `lag`: entries behind the leader's log; None where this node cannot know."""

    node: str
    role: Literal["leader", "voter", "learner"]
    lag: int | None = None


@dataclass(slots=True, frozen=True)
class ShardStatus:
    """A Raft group; group 0 is the metadata. `leader`: None while there is none."""

    group: int
    leader: str | None
    term: int
    commit: int
    applied: int
    queues: int
    log_bytes: int
    replicas: list[ReplicaStatus] = field(default_factory=list)


@dataclass(slots=True, frozen=True)
class QueueStatus:
    """A queue with its counts as of this node's replica.

    Args:
        delayed: messages that wait for their time.
        dead_letters: those that no target queue has accepted yet.
        letters: deprecated alias of `dead_letters`.
    """

    vhost: str
    name: str
    shard: int
    node: str | None  # the owner of an exclusive queue
    ready: int
    unacked: int
    consumers: int
    delayed: int = 0
    dead_letters: int = 0
    letters: int = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "letters", self.dead_letters)


@dataclass(slots=True, frozen=True)
class AlarmStatus:
    """Something an operator should look at. `since_ms`: milliseconds since the epoch."""

    name: str
    text: str
    since_ms: int


@dataclass(slots=True, frozen=True)
class NodeStatus:
    """The answer of `/status`, without the queues.

    Args:
        failures_tolerated: how many more nodes may fail now, whichever they are, while all queues go on.
    """

    node: str
    pid: int
    cluster: str
    version: str
    is_ready: bool
    members: list[MemberStatus]
    shards: list[ShardStatus]
    alarms: list[AlarmStatus]
    queue_count: int
    connections: int
    channels: int
    uptime_s: int
    failures_tolerated: int = 0


@dataclass(slots=True, frozen=True)
class Metric:
    """A metric beyond those made from the status, named without the prefix `warren_`.

    Args:
        name: e.g. "messages_published"; a counter gets "_total" on its way out.
        help: a sentence.
        kind: which.
        samples: label values by label name, and the value.
        spread_ms: of a histogram, which has no samples; it is told in seconds.
    """

    name: str
    help: str
    kind: Literal["counter", "gauge", "histogram"]
    samples: list[tuple[dict[str, str], float]]
    spread_ms: Histogram | None = None


class StatusSource(Protocol):
    """What the node tells about itself."""

    def status(self) -> NodeStatus:
        """Everything but the queues."""

    async def queues(self, start: int, count: int) -> list[QueueStatus]:
        """At most `count` queues from the `start`-th in the order of vhost and name."""

    def unready_reason(self) -> str | None:
        """None if the node serves clients: its listeners are open, and it reaches a majority and the groups' leaders.

        Whether peers are ready does not count, so that nodes can start in any order. A node is not ready either while
        it gets back what its disk has lost.
        """

    def unstoppable_reason(self) -> str | None:
        """None if this node may stop: the others keep a majority without it, or it gives them none."""

    def metrics(self) -> list[Metric]:
        """Counters and gauges of the node's parts."""

    async def identify(self, user: str, password: str, address: str) -> Identity | str:
        """Who it is, or why the login is refused, in the words of the log.

        May wait, because hashes are slow on purpose. Args: address: of the caller's machine.
        """


class Caller(NamedTuple):
    """Who wants a change.

    Args:
        name: of the user.
        tags: what the user may do beside publishing and consuming; named as RabbitMQ's.
        grant: what the user's token allows; None: the cluster knows the permissions of the user.
    """

    name: str
    tags: tuple[str, ...]
    grant: Grant | None = None


class UnansweredError(Exception):
    """No majority of the nodes that have to carry out a change has answered. The change may still happen."""


class AdminPort(Protocol):
    """What people can have the node change.

    Each method raises AmqpError, as a client that asks for the same is told, and UnansweredError.
    """

    def caller(self, identity: Identity) -> Caller:
        """The user whose password or token was right."""

    async def require(self, version: Behaviour) -> None:
        """Wait until the cluster has come to a version. A new cluster does so as soon as all its nodes have met."""

    async def change(self, caller: Caller, text: str, command: Callable[[int], tuple[bytes, ...]]) -> Any:
        """Have the metadata group carry out a command, and return its reply.

        Args:
            text: the change in words, for the log.
            command: makes the command with the ticket that it is given; see `node.broker.metadata.changes`.
        """

    async def await_metadata(self) -> None:
        """Wait until this node knows the metadata of now. It goes on with older ones if that takes too long."""

    async def catch_up(self) -> None:
        """Wait until this node has applied all changes of the metadata that were made so far."""

    async def submit(
        self, caller: Caller, change: str, group: int, command: Callable[[int], tuple[bytes, ...]]
    ) -> object:
        """Have any group carry out a command, and return its reply. Args: change: in words, for the log."""

    async def query_queue(self, record: QueueRecord) -> object:
        """Wait until this node has applied all that was done with a queue so far."""

    async def change_all(
        self, caller: Caller, text: str, wanted: Sequence[Callable[[int], tuple[bytes, ...]]]
    ) -> list[Any]:
        """Have the metadata group carry out many commands; an AmqpError among the replies is not raised."""

    async def change_queue(
        self, caller: Caller, vhost: str, queue: str, arguments: Mapping[str, Any]
    ) -> None:
        """Change arguments of a queue while it runs. Args: arguments: as in queue.declare; None: as declared."""
