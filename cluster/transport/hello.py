"""The hello that opens a stream, its reply, and the options of the gRPC connections.

With the hello, two authenticated nodes (authentication.py) check that they are compatible members of one cluster.
"""

from collections.abc import Awaitable, Callable, Container
from dataclasses import dataclass, field

from cluster.membership.bootstrap import BootstrapRecord, DiscoveryReply
from cluster.replication.version import FLOOR, incompatibility
from cluster.roster import Roster
from cluster.timeouts import SESSION_GRACE_MS
from cluster.transport.certificate import PeerCertificate
from cluster.wire import peer_pb2 as pb

PROTOCOL_VERSION = 3
"""Rises with each change that an older node cannot read. Nodes of different protocols refuse each other."""

# Used in place of generated stubs, which would parse and build whole frames, and copy the data too often (frames.py).
SERVICE: str = pb.DESCRIPTOR.services_by_name["Peer"].full_name
STREAM_METHOD = "Exchange"
QUERY_METHOD = "Ask"

CONTROL: pb.Lane = pb.LANE_CONTROL
BULK: pb.Lane = pb.LANE_BULK
DISCOVERY: pb.Lane = pb.LANE_UNSPECIFIED
"""Not a lane: the stream ends with the reply to the hello."""
JOIN: pb.Lane = pb.LANE_JOIN
"""Not a lane either: see join.py."""
ANY_NODE_ID = 0
"""In place of the id of a node that has none, or whose id is not known."""

KEEPALIVE_MS = 1_000
KEEPALIVE_TIMEOUT_MS = 3 * KEEPALIVE_MS
"""A silent peer's connection breaks at most 4 s after its last sign of life; a dead process breaks it at once. A thread
of gRPC answers the pings, so a peer whose event loop is busy keeps its connections."""
assert KEEPALIVE_MS + KEEPALIVE_TIMEOUT_MS < SESSION_GRACE_MS, (
    "a dead link is dialled again before sessions end"
)
BULK_KEEPALIVE_MS = 10 * KEEPALIVE_MS
"""The bulk lane needs hardly any pings: it carries the health reports, and breaks if those are not acknowledged."""

IDLE_CONNECTION_TIMEOUT_MS = 5_000
"""A connection without a call is closed after this. A peer always has a call; an unauthenticated call ends at once."""

STREAM_WINDOW_BYTES = 2 << 20
"""What a peer may send ahead on a stream: 200 MiB a second, if a round trip takes 10 ms."""
HTTP2_FRAME_BYTES_MAX = 128 << 10
"""Each frame becomes an object of its own, so the default of 16 KiB is slow. But any caller may begin to send one."""

_SHARED_OPTIONS: list[tuple[str, int]] = [
    ("grpc.max_send_message_length", -1),
    ("grpc.max_receive_message_length", -1),
    ("grpc.keepalive_timeout_ms", KEEPALIVE_TIMEOUT_MS),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
]
_CHANNEL_OPTIONS: list[tuple[str, int]] = [
    *_SHARED_OPTIONS,
    # Channels without a pool of their own share one connection to the same address.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_retries", 0),
    ("grpc.enable_http_proxy", 0),
]
CHANNEL_OPTIONS: list[tuple[str, int]] = [*_CHANNEL_OPTIONS, ("grpc.keepalive_time_ms", BULK_KEEPALIVE_MS)]
CONTROL_OPTIONS: list[tuple[str, int]] = [
    *_CHANNEL_OPTIONS,
    ("grpc.keepalive_time_ms", KEEPALIVE_MS),
    # `keepalive_timeout_ms` only ends a connection whose bytes the peer's kernel does not acknowledge. For the answer
    # to a ping gRPC waits a minute. That stays so on the bulk lane, where a ping may wait behind megabytes.
    ("grpc.http2.ping_timeout_ms", KEEPALIVE_TIMEOUT_MS),
]
SERVER_OPTIONS: list[tuple[str, int]] = [
    *_SHARED_OPTIONS,
    # Longer than the caller's period, so that only one end of a sound connection pings.
    ("grpc.keepalive_time_ms", KEEPALIVE_MS * 3 // 2),
    # By itself, gRPC lets a peer send ever more ahead of what this node reads, and keeps that in memory.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", STREAM_WINDOW_BYTES),
    ("grpc.http2.max_frame_size", HTTP2_FRAME_BYTES_MAX),
    # With SO_REUSEPORT a second process could listen on the port of the first without an error.
    ("grpc.so_reuseport", 0),
    ("grpc.http2.min_ping_interval_without_data_ms", KEEPALIVE_MS // 2),
    ("grpc.http2.max_ping_strikes", 0),
    ("grpc.server_handshake_timeout_ms", IDLE_CONNECTION_TIMEOUT_MS),
    ("grpc.max_connection_idle_ms", IDLE_CONNECTION_TIMEOUT_MS),
]


class TransportError(Exception):
    """The transport cannot start; one line that names the reason."""


DEFAULT_DISCOVERY_REPLY = DiscoveryReply("", BootstrapRecord("1", ()))
"""The discovery reply of a member that remembers nothing of other nodes."""


@dataclass(slots=True, frozen=True)
class LocalIdentity:
    """Who this process is.

    Args:
        cluster: name of the cluster, and all that its nodes must agree on.
        boot: boot epoch of the process.
        mark: returns the current high-water mark of the node's store.
        discovery_reply: returns this node's reply to a given peer.
        version: the newest version that this program knows.
        holds_upgrade: this node holds the upgrade to that version open (cluster/membership/upgrade.py).
        reached: returns the highest version that a group of this node has reached; 0: it has no groups yet.
        certificate: of this node, if the nodes speak TLS with each other.
        secret: authenticates the nodes to each other.
        cluster_name: the name alone.
        address: host:port at which this node wants to be reached; empty if it does not say.
        roster: returns the newest roster of this node, if it has one.
        on_roster: gets a newer roster that a node of the same cluster has shown.
        on_address: gets the id and the `address` of a peer that this node has accepted.
        on_member_call: gets the IP address of a running member that has called this node in vain, and its `address`.
            That is empty if the member looks for another id.
        answer: answers the question in a join call. Nodes without a cluster have no other way to talk.
    """

    cluster: str
    node: int
    boot: int
    mark: Callable[[], int] = lambda: 0
    discovery_reply: Callable[[int], DiscoveryReply] = lambda _: DEFAULT_DISCOVERY_REPLY
    version: int = FLOOR
    reached: Callable[[], int] = lambda: 0
    certificate: PeerCertificate | None = None
    secret: bytes = field(repr=False, kw_only=True)
    holds_upgrade: bool = field(default=False, kw_only=True)
    cluster_name: str = ""
    address: str = ""
    roster: Callable[[], Roster | None] = lambda: None
    on_roster: Callable[[Roster], None] = lambda _: None
    on_address: Callable[[int, str], None] = lambda _node, _address: None
    on_member_call: Callable[[str, str], None] = lambda _ip, _address: None
    answer: Callable[[bytes], Awaitable[bytes]] | None = None

    @property
    def revision(self) -> int:
        roster = self.roster()
        return roster.revision if roster is not None else 0

    def refusal_of(self, version: int) -> str:
        """Why this node does not talk to a program that knows versions up to this one; empty if it does."""
        return incompatibility(version, max(self.reached(), FLOOR))


def hello_frame(identity: LocalIdentity, target: int, lane: pb.Lane) -> pb.Frame:
    """The first frame of a stream."""
    frame = pb.Frame()
    frame.hello.cluster, frame.hello.protocol = identity.cluster, PROTOCOL_VERSION
    frame.hello.node, frame.hello.boot = identity.node, identity.boot
    frame.hello.target, frame.hello.lane = target, lane
    frame.hello.mark, frame.hello.version = identity.mark(), identity.version
    record = identity.discovery_reply(target).record
    frame.hello.cluster_id = record.cluster if record is not None else ""
    frame.hello.revision, frame.hello.address = identity.revision, identity.address
    if record is not None and (roster := identity.roster()) is not None and roster.revision:
        frame.hello.roster = roster.encode()
    return frame


def is_of_own_cluster(identity: LocalIdentity, message: pb.Hello | pb.HelloReply) -> bool:
    record = identity.discovery_reply(ANY_NODE_ID).record
    return record is not None and record.cluster == message.cluster_id


def adopt_roster_in(identity: LocalIdentity, message: pb.Hello | pb.HelloReply) -> None:
    """Pass on the roster in a hello or a reply, if it is of this cluster and newer. Raises ValueError."""
    if is_of_own_cluster(identity, message) and message.roster and message.revision > identity.revision:
        roster, own = Roster.decode(message.roster), identity.roster()
        if own is not None and own.formation == roster.formation:
            identity.on_roster(roster)


def base_hello_reply(identity: LocalIdentity, own: DiscoveryReply) -> pb.HelloReply:
    """The part of a reply that is the same for every caller."""
    reply = pb.HelloReply(node=identity.node, boot=identity.boot, store=own.store, version=identity.version)
    reply.holds_upgrade = identity.holds_upgrade
    if own.record is not None:
        reply.cluster_id = own.record.cluster
        reply.bootstrap_stores.extend(own.record.stores)
        reply.revision, reply.address = identity.revision, identity.address
    return reply


def reply_to_hello(identity: LocalIdentity, peers: Container[int], hello: pb.Hello) -> pb.HelloReply:
    """The reply has a rejection if this node does not accept the caller."""
    own, roster = identity.discovery_reply(hello.node), identity.roster()
    reply = base_hello_reply(identity, own)
    if roster is not None and hello.cluster_id == reply.cluster_id and hello.revision < reply.revision:
        reply.roster = roster.encode()
    reply.rejection = _check_caller(identity, peers, hello)
    if not reply.rejection:
        reply.remembered_mark, reply.remembered_boot = own.mark, own.boot
        reply.rejection = _check_store(reply, hello)
    return reply


def _check_caller(identity: LocalIdentity, peers: Container[int], hello: pb.Hello) -> str:
    """Why the caller is rejected even for discovery; empty if it is not."""
    if hello.cluster != identity.cluster:
        return f"it is of cluster {hello.cluster!r}, this is {identity.cluster!r}"
    if hello.protocol != PROTOCOL_VERSION:
        return f"it speaks protocol {hello.protocol}, this node speaks {PROTOCOL_VERSION}"
    if hello.node not in peers:
        return f"node {hello.node} is no other member of this cluster"
    return identity.refusal_of(hello.version)


def _check_store(reply: pb.HelloReply, hello: pb.Hello) -> str:
    """Why the caller's store is rejected; empty if it is not, and always in discovery."""
    if hello.lane == DISCOVERY:
        return ""
    if hello.cluster_id != reply.cluster_id:
        return "its data belong to another cluster of the same name"
    if hello.mark < reply.remembered_mark:
        return "its data are older than what it has acknowledged here"
    return ""


def discovery_reply_in(reply: pb.HelloReply) -> DiscoveryReply:
    record = BootstrapRecord(reply.cluster_id, tuple(reply.bootstrap_stores)) if reply.cluster_id else None
    return DiscoveryReply(reply.store, record, reply.remembered_mark, reply.remembered_boot, reply.revision)
