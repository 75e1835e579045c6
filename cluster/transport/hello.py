"""The hello and its answer: with them, two nodes check that each speaks to the right node.

Before the hello, both nodes have proved that they know the secret of the cluster (authentication.py). The options of
the connections stand here, too.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from cluster.membership.bootstrap import BootstrapRecord, DiscoveryReply
from cluster.replication.version import FIRST, incompatibility
from cluster.transport.certificate import PeerCertificate
from cluster.wire import peer_pb2 as pb

PROTOCOL = 3
"""Rises with each change that an older node cannot read. Nodes of different protocols refuse each other."""

# Used in place of generated stubs, which would parse and build whole frames, and copy the data too often (frames.py).
SERVICE: str = pb.DESCRIPTOR.services_by_name["Peer"].full_name
EXCHANGE = "Exchange"
ASK_METHOD = "Ask"

CONTROL: pb.Lane = pb.LANE_CONTROL
BULK: pb.Lane = pb.LANE_BULK
ASK: pb.Lane = pb.LANE_UNSPECIFIED
"""Not a lane: the caller only wants the answer to its hello."""

KEEPALIVE_MS = 1_000
KEEPALIVE_TIMEOUT_MS = 3_000
"""A silent peer's link breaks at most 4 s after its last sign of life; a dead process breaks it at once. A thread of
gRPC answers the pings, so a peer whose event loop is busy keeps its links."""

STRANGER_MS_MAX = 5_000
"""A connection without a call is closed after this. A peer always has a call; a stranger's call ends at once."""

_SHARED_OPTIONS: list[tuple[str, int]] = [
    ("grpc.max_send_message_length", -1),
    ("grpc.max_receive_message_length", -1),
    ("grpc.keepalive_time_ms", KEEPALIVE_MS),
    ("grpc.keepalive_timeout_ms", KEEPALIVE_TIMEOUT_MS),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
]
CHANNEL_OPTIONS: list[tuple[str, int]] = [
    *_SHARED_OPTIONS,
    # Channels without a pool of their own share one connection to the same address.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_retries", 0),
    ("grpc.enable_http_proxy", 0),
]
CONTROL_OPTIONS: list[tuple[str, int]] = [
    *CHANNEL_OPTIONS,
    # `keepalive_timeout_ms` only ends a connection whose bytes the peer's kernel does not acknowledge. For the answer
    # to a ping gRPC waits a minute. That stays so on the bulk lane, where a ping may wait behind megabytes.
    ("grpc.http2.ping_timeout_ms", KEEPALIVE_TIMEOUT_MS),
]
SERVER_OPTIONS: list[tuple[str, int]] = [
    *_SHARED_OPTIONS,
    # With SO_REUSEPORT a second process could listen on the port of the first without an error.
    ("grpc.so_reuseport", 0),
    ("grpc.http2.min_ping_interval_without_data_ms", KEEPALIVE_MS // 2),
    ("grpc.http2.max_ping_strikes", 0),
    ("grpc.server_handshake_timeout_ms", STRANGER_MS_MAX),
    ("grpc.max_connection_idle_ms", STRANGER_MS_MAX),
]


class TransportError(Exception):
    """The transport cannot start; one line that names the reason."""


MEMBER = DiscoveryReply("", BootstrapRecord("1", ()))
"""What a member answers that remembers nothing of other nodes."""


@dataclass(slots=True, frozen=True)
class PeerIdentity:
    """Who this process is.

    Args:
        cluster: name of the cluster, and all that its nodes must agree on.
        node: number of the node.
        boot: boot epoch of the process.
        mark: gives the mark of the node's store as it is now.
        standing: gives what this node answers to another node that asks.
        version: the newest version that this program knows.
        reached: gives the highest version that a group of this node has come to; 0: it takes part in none yet.
        certificate: of this node, if the nodes speak TLS with each other.
        secret: of the cluster. By it the nodes know each other.
        former_secret: the same secret as earlier releases read it from its file, if that differs; it counts, too.
    """

    cluster: str
    node: int
    boot: int
    mark: Callable[[], int] = lambda: 0
    standing: Callable[[int], DiscoveryReply] = lambda _: MEMBER
    version: int = FIRST
    reached: Callable[[], int] = lambda: 0
    certificate: PeerCertificate | None = None
    secret: bytes = field(repr=False, kw_only=True)
    former_secret: bytes = field(default=b"", repr=False, kw_only=True)

    @property
    def secrets(self) -> tuple[bytes, ...]:
        """All that a peer may prove to know, in the order in which a caller tries them."""
        return (self.secret, self.former_secret) if self.former_secret else (self.secret,)


def hello_frame(identity: PeerIdentity, target: int, lane: pb.Lane) -> pb.Frame:
    """The first frame of a stream."""
    frame = pb.Frame()
    frame.hello.cluster, frame.hello.protocol = identity.cluster, PROTOCOL
    frame.hello.node, frame.hello.boot = identity.node, identity.boot
    frame.hello.target, frame.hello.lane = target, lane
    frame.hello.mark, frame.hello.version = identity.mark(), identity.version
    founding = identity.standing(target).record
    frame.hello.founding = founding.cluster if founding is not None else ""
    return frame


def answer_to(identity: PeerIdentity, peers: frozenset[int], hello: pb.Hello) -> pb.Answer:
    """The answer to a hello. It has a refusal if this process does not talk to the caller."""
    standing = identity.standing(hello.node)
    answer = pb.Answer(node=identity.node, boot=identity.boot, store=standing.store, version=identity.version)
    if standing.record is not None:
        answer.founding = standing.record.cluster
        answer.founders.extend(standing.record.stores)
    answer.refusal = _refusal(identity, peers, hello)
    if not answer.refusal:
        answer.remembered_mark, answer.remembered_boot = standing.mark, standing.boot
        answer.refusal = _objection(answer, hello)
    return answer


def _refusal(identity: PeerIdentity, peers: frozenset[int], hello: pb.Hello) -> str:
    """Why this process does not even answer the questions of a caller. Empty if it does."""
    if hello.cluster != identity.cluster:
        return f"it is of cluster {hello.cluster!r}, this is {identity.cluster!r}"
    if hello.protocol != PROTOCOL:
        return f"it speaks protocol {hello.protocol}, this node speaks {PROTOCOL}"
    if hello.node not in peers:
        return f"node {hello.node} is no other member of this cluster"
    return incompatibility(hello.version, identity.reached())


def _objection(answer: pb.Answer, hello: pb.Hello) -> str:
    """Why the caller's store is not accepted; empty if it is, or if the caller only asks."""
    if hello.lane == ASK:
        return ""
    if hello.founding != answer.founding:
        return "its data belong to another cluster of the same name"
    if hello.mark < answer.remembered_mark:
        return "its data are older than what it has acknowledged here"
    return ""


def discovery_reply_in(answer: pb.Answer) -> DiscoveryReply:
    """The standing in the answer of another node."""
    founding = BootstrapRecord(answer.founding, tuple(answer.founders)) if answer.founding else None
    return DiscoveryReply(answer.store, founding, answer.remembered_mark, answer.remembered_boot)
