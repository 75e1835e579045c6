"""The interfaces between the HTTP server and the node, and the types that cross them.

The dataclasses are the JSON of `/status`, field by field: adding a field is free, renaming one breaks dashboards.
All calls come from the event loop and must not block.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Literal, NamedTuple, Protocol

from cluster.replication.histogram import Histogram
from node.broker.metadata.changes import Parts
from node.management.finding import Subject
from node.session.access.remote_grant import RemoteGrant
from node.session.access.token_scopes import Grant, Identity


@dataclass(slots=True, frozen=True)
class ProcessStatus:
    """One of several processes of a node; see `MemberStatus`."""

    id: int
    name: str
    address: str
    is_up: bool
    state: str
    votes: int
    leads: int


@dataclass(slots=True, frozen=True)
class MemberStatus:
    """A node of the cluster as this node sees it.

    Args:
        rtt_ms: None for itself and where it is unknown.
        state: joining, active or leaving.
        votes, leads: in how many groups, the metadata included.
        note: what an operator should know, phrased to follow its name, such as when it is replaced.
        processes: empty if it has only one. Id, address and state of the node are those of the first.
    """

    id: int
    name: str
    address: str
    is_up: bool
    rtt_ms: float | None = None
    state: str = "active"
    host: str = ""
    zone: str = ""
    votes: int = 0
    votes_wanted: int = 0
    leads: int = 0
    leads_wanted: int = 0
    note: str = ""
    processes: list[ProcessStatus] = field(default_factory=list)


@dataclass(slots=True, frozen=True)
class MoveStatus:
    """See `cluster.membership.moves.Move`. `node`: None for a rebalance.

    `copied_bytes`: by the node that joins; for any other move, by all nodes since the cluster was last at rest.
    """

    kind: str
    node: str | None
    groups_done: int | None
    groups: int
    waits_for: str
    copied_bytes: int | None = None


class CopyProgress(NamedTuple):
    """What a node has: the groups in which it has caught up, and at least so many bytes."""

    groups: int
    bytes: int


@dataclass(slots=True, frozen=True)
class ReplicaStatus:
    """A replica of a group.

    Args:
        lag: entries behind the leader's log; None where this node cannot know.
        is_up: this node hears from the process that has it.
    """

    node: str
    role: Literal["leader", "voter", "learner"]
    lag: int | None = None
    is_up: bool = True


@dataclass(slots=True, frozen=True)
class ShardStatus:
    """A Raft group; group 0 is the metadata.

    Args:
        leader: None while there is none.
        commit, applied: without a local replica, both are from the leader's last report.
        log_bytes: on this node; 0 without a replica.
    """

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
    """A queue with its counts. They are None if no replica of its shard is in reach (partial_results.py).

    Args:
        delayed: messages that are not due yet.
        dead_letters: those that no target queue has accepted yet.
    """

    vhost: str
    name: str
    shard: int
    node: str | None  # the owner of an exclusive queue
    ready: int | None
    unacked: int | None
    consumers: int | None
    delayed: int | None = 0
    dead_letters: int | None = 0


@dataclass(slots=True, frozen=True)
class AlarmStatus:
    """An active alarm. `since_ms`: milliseconds since the epoch.

    `down`: the nodes that are down, if that is its cause. Such alarms are one incident, and the first of them tells it.
    """

    name: str
    text: str
    since_ms: int
    down: tuple[str, ...] = ()
    subjects: tuple[Subject, ...] = ()  # only for `with_visible_alarms`, through which each answer must go


@dataclass(slots=True, frozen=True)
class WarningStatus:
    """A risk in how the cluster is set up. Unlike an alarm, it counts for no health check and no metric."""

    name: str
    text: str


@dataclass(slots=True, frozen=True)
class UpgradeStatus:
    """The upgrade from the last release. The lists but `cures` have the names of nodes.

    Args:
        not_held_by: those that run this release without `hold_upgrade`, while others have it.
        older: those that run the last release.
        obstacle: why the upgrade cannot be finished now.
        cures: what this release corrects only when the upgrade has ended.
    """

    state: Literal["held", "waiting", "finished"] = "finished"
    held_by: list[str] = field(default_factory=list)
    not_held_by: list[str] = field(default_factory=list)
    older: list[str] = field(default_factory=list)
    down: list[str] = field(default_factory=list)
    obstacle: str | None = None
    cures: list[str] = field(default_factory=list)


@dataclass(slots=True, frozen=True)
class NodeStatus:
    """`/status` without the queues. `failures_tolerated`: how many more nodes can fail without an outage.

    `standby`: the answer to `GET /api/standby`. `memory`: a `MemoryStatus` of each process of the node.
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
    replicas: int = 0
    moves: list[MoveStatus] = field(default_factory=list)
    last_backup_ms: int | None = None
    warnings: list[WarningStatus] = field(default_factory=list)
    standby: dict[str, Any] | None = None
    memory: list[dict[str, Any]] = field(default_factory=list)
    scrub: dict[str, Any] | None = None  # this node's row of `GET /api/cluster/disks/scrub`
    upgrade: UpgradeStatus | None = None  # None: the node is no member yet

    def row(self) -> dict[str, Any]:
        """`asdict` would copy `memory`, which takes longer than all the rest."""
        return asdict(replace(self, memory=[])) | {"memory": self.memory}


Samples = list[tuple[dict[str, str], float]]
"""Pairs of labels and value."""


@dataclass(slots=True, frozen=True)
class Metric:
    """A metric of a node. Its `name` lacks the prefix, such as `warren_`; a counter gets "_total" appended."""

    name: str
    help: str
    kind: Literal["counter", "gauge"]
    samples: Samples

    @classmethod
    def counter(cls, name: str, text: str, value: float | Samples) -> Metric:
        return cls(name, text, "counter", value if isinstance(value, list) else [({}, value)])

    @classmethod
    def gauge(cls, name: str, text: str, value: float | Samples) -> Metric:
        return cls(name, text, "gauge", value if isinstance(value, list) else [({}, value)])


class HistogramMetric(NamedTuple):
    """`scale` multiplies the bounds and the sum, such as 0.001 for milliseconds to seconds."""

    name: str
    help: str
    observed: Histogram
    scale: float = 1.0


def samples_by_label(label: str, values: Mapping[Any, float]) -> Samples:
    """One sample for each key, which is the value of its label."""
    return [({label: str(key)}, value) for key, value in values.items()]


class StatusSource(Protocol):
    """A node's view of itself."""

    def status(self) -> NodeStatus:
        """Everything but the queues, as far as this node knows it."""

    def alarms(self) -> list[AlarmStatus]:
        """Those of `status`, which costs more."""

    async def update_copied(self) -> None:
        """Ask the nodes how much they have copied for the moves in flight, so that `status` shows it."""

    async def full_status(self) -> NodeStatus:
        """With what only others know: the logs of this node's other processes, and how much all have copied."""

    async def queues(
        self, start: int, count: int, vhosts: Collection[str] | None
    ) -> tuple[list[QueueStatus], int]:
        """At most `count` queues of `vhosts` (None: all) from the `start`-th by vhost and name, and their total."""

    def unready_reason(self) -> str | None:
        """None if the node is ready: its listeners are open, and it reaches a quorum and the groups' leaders.

        The readiness of peers does not count, so that nodes can start in any order. A recovering node is not ready.
        """

    def unstoppable_reason(self) -> str | None:
        """None if this node may stop: the others keep a quorum without it, or have none with it either."""

    def metrics(self) -> Sequence[Metric | HistogramMetric]:
        """Counters and gauges of the node's parts."""

    async def identify(self, user: str, password: str, address: str) -> Identity | str:
        """Authenticate: the identity, or the reason for the failure as it is logged. Slow, as password hashes are."""


class Caller(NamedTuple):
    """An authenticated user.

    Args:
        grant: what its token or a server allows; None: the stored permissions apply.
        stale_change_count: `Accounts.change_count` when it was let in, if the node lacked its lease on the metadata.
        address: of its HTTP request; empty if it has made none.
        is_refused_if_retired: a retired cluster refuses its request.
    """

    name: str
    tags: tuple[str, ...]
    grant: Grant | RemoteGrant | None = None
    stale_change_count: int | None = None
    address: str = ""
    is_refused_if_retired: bool = False


Command = Callable[[int], Parts]
"""Builds a command for a request id."""


class RetiredError(Exception):
    """The cluster is retired, so its messages and definitions stay as they are."""


class UnansweredError(Exception):
    """No quorum responded in time. The change may still be applied."""


class QueueMovedError(UnansweredError):
    """A cutover has overtaken a request before it changed anything. The server runs its handler again."""
