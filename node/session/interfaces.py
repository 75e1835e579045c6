"""The sessions' interface to their node, and their outputs for its shell (`Write`, `Close` and others).

`NodeInterface` is the only way from `node.session` to the groups. `node.core` implements it. In some tests, a
loopback of one node does so. No call waits, and no call calls the frontend back. The replies come later, through
`Frontend.on_effects`, `on_barrier`, `on_group_reset` and `on_group_lost`.

Every node has a replica of the metadata, and sessions read it. A node may have no replica of a group with queues. So
sessions query such a group for its queues (`query_queue`), and wait for its messages (`relayed_records`).
"""

from collections.abc import Container, Iterable, Mapping
from enum import Enum, auto
from typing import NamedTuple, Protocol

from cluster.cluster_time import Clock
from cluster.interfaces import EntryLoan
from cluster.types import Entry
from node.broker.effects import Slice
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.streams.commands import Seek
from node.broker.queues.streams.local_reading import LocalSlices
from node.config.addresses import Address
from node.connection.lifecycle import Chunks
from node.errors import InternalError
from node.session.access.remote_grant import AccessQuestion
from node.session.delivery.block_indexes import BlockIndexes

LATEST_CHANGE = 1 << 63
"""Above every uid, so it stands for all changes of the metadata that this node has applied, also deletions."""


class Lease(Protocol):
    """The node's lease on the metadata (cluster/membership/metadata_lease.py)."""

    @property
    def is_valid(self) -> bool:
        """Whether the local replica has every change that any node has answered."""


class NodeInterface(Protocol):
    """The node, as its client sessions see it."""

    @property
    def lease(self) -> Lease:
        """Always the same object. `Frontend.on_lease` is called when it has become valid."""

    @property
    def clock(self) -> Clock:
        """Always the same object, for reading only."""

    @property
    def node_id(self) -> int:
        """The id of this node. It is the origin of all commands that are submitted here."""

    @property
    def node_name(self) -> str: ...

    @property
    def metadata(self) -> MetadataMachine:
        """The local replica of group 0, for reading only. Do not keep it: it may be replaced."""

    @property
    def relayed(self) -> Container[int]:
        """The shards that no local replica serves now."""

    @property
    def block_indexes(self) -> BlockIndexes: ...

    @property
    def shard_count(self) -> int: ...

    def submit(self, group: int, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        """Submit commands to `group`. They are applied exactly once, in the order of the calls.

        Args:
            group: 0, a shard, or the transient group of any node.
            parts: one or several whole commands, in pieces. They become part of one log entry, so either all of them
                take effect or none. Do not change the pieces afterwards.
            is_deferred: nobody waits for the command. It may leave with a later one, or after the next tick.
        """

    def submit_held(self, group: int, parts: tuple[bytes, ...]) -> None:
        """Like a deferred `submit`, but the command waits for up to `HELD_TICKS_MAX` ticks."""

    def hurry(self, group: int) -> None:
        """Somebody waits for the deferred commands of a group now, unless they have left."""

    def submit_background(self, group: int, parts: tuple[bytes, ...]) -> None:
        """Like `submit`, for commands without a reply. They leave now, but may wait for a tick at the leader."""

    def has_group(self, group: int) -> bool:
        """Whether there is such a group. Check this if the number comes from a client."""

    def leads(self, group: int) -> bool: ...

    def sibling_with_replica(self, group: int) -> int:
        """The number of another process of this node that has a replica of a group of queues. 0: there is none."""

    def placement_of(self, group: int) -> tuple[str | None, list[str]]:
        """The names of the nodes that have a group's leader, if that is known, and its voters."""

    def has_version(self, group: int, version: int) -> bool:
        """Whether a group has reached a version (`node.broker.version`).

        Commands that are new in a version may be submitted only then, because older members do not know them. A group
        never goes back to an older version. But a node that has just started may not know the version yet.
        """

    def round_ms(self, group: int) -> int:
        """Return the time of the last measured round: from a command of this node until this node has applied it.

        Returns 0 for a transient group, and before the first measurement.
        """

    def query_queue(self, group: int, uid: int, request_id: int) -> None:
        """Query a group for one of its queues: `Frontend.on_effects` brings the `Reply` with this request id.

        Its value is a `QueueState`, or `Rejection.NO_QUEUE`. The answer takes into account all that was committed in
        the group before this call, and all that this node submitted to the group before. No majority, no reply.
        """

    def query_stream(self, group: int, uid: int, request_id: int, name: bytes, place: Seek) -> None:
        """Like `query_queue`, with the reply of the command `query_stream`. The group must know that."""

    def knows_queue(self, group: int, uid: int) -> bool:
        """Whether this node is sure that the group knows the queue. If not, create it there before you use it.

        Only the number of commands depends on this. A node without a replica of a shard is never sure.
        """

    def knows_name(self, group: int, uid: int, name: bytes, *, is_publisher: bool) -> bool:
        """Whether the local replica of a stream has a stored offset, or a publisher, of this name. False: unknown."""

    def local_slices(
        self, group: int, consumer: int, next_id: int, *, slices_max: int, bytes_max: int
    ) -> LocalSlices | None:
        """The next messages of a stream's local reader; see `next_slices`. None also if the node has no replica."""

    def has_sealed(self, group: int, uid: int) -> bool:
        """Whether the local replica of a shard has sealed a queue, and has applied all of that entry."""

    def is_empty(self, group: int, uid: int) -> bool:
        """Whether a basic.get would find nothing and change nothing, by the local replica of a shard. False: unknown.

        The replica may lag, so this is only a hint, unless `query_queue` has just been answered.
        """

    def idle_consumer(self, uid: int) -> tuple[int, int] | None:
        """The id and the next delivery id of the consumer that would get a plain message at once, without an ack.

        There is such a consumer if all of this holds: the queue is in the memory of this node and has no ready message.
        No rule of the queue concerns new messages. Its only consumer uses no acks. No command waits for its group.
        """

    def barrier(self, request_id: int) -> None:
        """A read barrier: `Frontend.on_barrier(request_id)` is called once the metadata is current here.

        Current means: this node has applied all that was committed in group 0 before this call, and all that it
        submitted to group 0 before. No majority, no reply.
        """

    def lease_proves(self, uid: int = 0) -> bool:
        """Whether the local metadata can answer a request, without a barrier or a command.

        It then has every change that any node has answered, and all that this node has submitted. And no node can act
        on metadata that lacks the entity with this uid.
        """

    def await_peers(self, request_id: int, uid: int) -> None:
        """Answer a request once no node can act on metadata that lacks the entity with this uid.

        The reply to a change of the metadata waits for that by itself. This is for what was found in the local replica.
        """

    def subscribe_metadata(self, *, is_needed: bool) -> None:
        """Set whether this node needs each change of the metadata at once, because it routes messages.

        If not, it gets changes with the next heartbeat. After a change to True, older changes may still be missing
        here: request a barrier.
        """

    def entry_data(self, group: int, index: int) -> bytes:
        """The data of an entry that has messages for a session of this node.

        Raises:
            RepairPending: the data must come from another node. Call again after each tick.
            LostEntry: no node has the data, or the queue of the messages is gone. Drop the messages.
            KeyError: the entry is gone although it has live messages. This is a bug in this node.
        """

    def entry_nowait(self, group: int, index: int) -> Entry:
        """Like `entry_data`, with the time of the entry."""

    def lend_entries(self, group: int, indexes: Iterable[int], bytes_max: int) -> EntryLoan | None:
        """See `LogStore.lend_entries`."""

    def release_entry(self, group: int, index: int) -> None:
        """See `LogStore.release_entry`."""

    def relayed_records(self, group: int, piece: Slice) -> tuple[bytes, int, int, bool]:
        """For a shard in `relayed`: bytes that hold the records of a slice, the offset of the first, its `due_ms`,
        and whether they are dead letters.

        Raises:
            RepairPending: they are not here. Call `fetch_records`.
            LostEntry: as in `entry_data`.
            PartlyLost: the leader lacks some of them.
        """

    def fetch_records(self, group: int, slices: Iterable[Slice]) -> None:
        """The first slice could not be read, and the others are needed next. Call this again after each tick.

        `Frontend.on_records_fetched` is called when messages have arrived.
        """

    def place(self, vhost: str, name: str, *, is_stream: bool = False, earlier: int | None = None) -> int:
        """Choose the shard for a new queue: one that this node leads, unless it has more than its share.

        `earlier`: how many queues the same connection has declared before. None: no client declares it.
        """

    def now_ms(self) -> int:
        """The time of this turn in ms. It is monotonic. Use it for timeouts and heartbeats only."""

    def run_ms(self) -> int:
        """Like `now_ms`, without the times when the node stood still, and so could hear no answer."""

    def cluster_ms(self) -> int:
        """The time on which the nodes agree. Messages expire by it."""

    def applied_index(self, group: int) -> int:
        """The index of the last entry of a shard whose effects this node has."""

    def heard_ms(self, node: int) -> int:
        """When the last envelope of another node has come, by `now_ms`."""

    def reachable_peers(self) -> dict[int, int]:
        """The boot epoch of each node whose transient group this node reaches now, directly or through a third."""

    def keeps_sessions(self, peer: int) -> bool:
        """False: the sessions that the metadata has of another node are over, or are about to be ended."""

    def next_id(self) -> int:
        """Return the next id for a request or a session. Ids are unique while the process runs."""

    def next_consumer_id(self) -> int:
        """Return an id for a consumer or getter that no earlier process of this node has used.

        A shard may name a consumer after the end of its process, for example if its queue was moving then.
        """

    def random_bytes(self, size_bytes: int) -> bytes:
        """Return unpredictable bytes, for server-generated names."""


class LocalEnd(NamedTuple):
    """The node's end of a client's socket: the address that the client has connected to, and its TLS, if it has any."""

    address: Address = Address("", 0)
    tls_version: str = ""
    tls_cipher: str = ""
    tls_server_name: str = ""


NO_SOCKET = LocalEnd()


class ClientKind(Enum):
    """Who is at the other end of a connection. All but the first are internal: this node is its own client."""

    NETWORK = auto()
    LINK = auto()  # the local end of a link
    HTTP_API = auto()  # operators must get through quotas, rate limits and a lack of memory


NETWORK, LINK, HTTP_API = ClientKind  # enum attribute access is slow


class Write(NamedTuple):
    """Send these chunks, in order, on the socket of `conn`."""

    conn: int
    chunks: Chunks


class Close(NamedTuple):
    """Close the socket of `conn` when all output is sent. The frontend has removed `conn` already.

    Args:
        client_first: the client was sent close-ok. It has a grace period in which to close the socket itself.
        awaits_reader: the client has stalled. Its socket stays until it has room for the output, or for a long time.
    """

    conn: int
    client_first: bool = False
    awaits_reader: bool = False


class Abort(NamedTuple):
    """Close the socket of `conn` at once, even if there is output left."""

    conn: int
    reason: str


class PauseReading(NamedTuple):
    """Stop reading from the socket of `conn`, for flow control."""

    conn: int


class ResumeReading(NamedTuple):
    """Read from the socket of `conn` again, and call `Frontend.receive` with b""."""

    conn: int


class StepBacklog(NamedTuple):
    """Call `Frontend.receive` with b"", although the socket of `conn` stays paused. Other clients wait for that."""

    conn: int


class CheckLogin(NamedTuple):
    """Check a password or a token, then call `Frontend.login_result`. `address` is the client's, without its port.

    `vhost` and `client_id` are empty unless the protocol tells them with the password.
    """

    conn: int
    mechanism: str
    user: str
    password: str
    address: str
    vhost: str = ""
    client_id: str = ""


class CheckAccess(NamedTuple):
    """Ask the server of a `RemoteGrant`, then call `Frontend.access_result`, also if the client has gone.

    `questions` has for each whether it was allowed before.
    """

    conn: int
    request_id: int
    principal: object
    questions: Mapping[AccessQuestion, bool]


class Offer(NamedTuple):
    """Offer a client to another process of this node, then call `Handovers.leave` or `stay`, also if it has gone."""

    conn: int
    process: int
    session: object


class CopyBuilt(NamedTuple):
    """The outcome of `Handovers.copy`. In the end, call `arrive` or `drop`."""

    conn: int
    is_ready: bool


class Fault(NamedTuple):
    """An internal error has ended its owner. Write `error` to the log, with its cause and its notes.

    `place` names the exception and the code that raised it, so it is the same for each case of one bug.
    """

    owner_kind: str
    place: str
    error: InternalError
    conn: int = 0


BAD_CREDENTIALS = "the user or the password is wrong"
NOT_LOOPBACK = "it may log in from the node's own machine only"
NOT_PRIVATE = (
    "it may log in from private networks only, and in a browser not under a public host name: "
    "see the settings private_network_users and loopback_users"
)
"""Reasons for a failed login, as the log shows them."""


class LoginRefused(NamedTuple):
    """A login has failed. Write it to the log, because an operator may want to know.

    `user` is empty if the client has not named one.
    """

    conn: int
    user: str
    reason: str


class RequestRefused(NamedTuple):
    """A client that has logged in was refused something, and its protocol may not tell it why. Write it to the log.

    `conn` is 0 for the will of a client that has gone.
    """

    conn: int
    reason: str


class OversizedDelivery(NamedTuple):
    """A client is sent a message of a stream that exceeds its frame size. Write it to the log: the client may fail."""

    conn: int
    stream: str
    offset: int
    frame_max: int


class EventsDropped(NamedTuple):
    """Messages for a built-in exchange were dropped. Write their number to the log. It concerns no connection."""

    events: int
    exchange: str
    conn: int = 0


class ClientsClosed(NamedTuple):
    """The node closes clients because of its own state. Write it to the log: it may be over before any alarm."""

    clients: int
    reason: str
    conn: int = 0


class CopyOutrun(NamedTuple):
    """Publishers outrun the copy of `subject`, and are slowed from now on. Write it to the log."""

    subject: str
    bytes_per_s: int
    conn: int = 0


class QueueMoved(NamedTuple):
    """A queue has moved between shards, or (not `is_done`) a cutover was aborted. Write it to the log.

    With `given_up_because`, no further cutover follows.
    """

    vhost: str
    queue: str
    source: int
    target: int
    is_done: bool
    given_up_because: str = ""
    conn: int = 0


Output = (
    Write
    | Close
    | Abort
    | PauseReading
    | ResumeReading
    | StepBacklog
    | CheckLogin
    | CheckAccess
    | Offer
    | CopyBuilt
    | Fault
    | LoginRefused
    | RequestRefused
    | OversizedDelivery
    | EventsDropped
    | ClientsClosed
    | QueueMoved
    | CopyOutrun
)
