"""The join call, by which a node without an id finds a cluster and asks to be admitted.

It is a stream on the lane `JOIN`, from node 0 to node 0: the caller proves that it knows the secret, but neither end
knows the id of the other. A hello without a profile is an inquiry, which changes nothing. seeds.py makes the calls.
"""

from collections.abc import Awaitable, Callable
from dataclasses import asdict, dataclass

import grpc

from cluster.membership.bootstrap import DiscoveryReply
from cluster.membership.roster_changes import ChangeRefused
from cluster.replication.version import OLDER_RELEASE_TEXT
from cluster.roster import Profile, Roster
from cluster.transport.handshake import EndedWithoutProofError, RefusedError, authenticate, check_reply
from cluster.transport.hello import (
    ANY_NODE_ID,
    JOIN,
    PROTOCOL_VERSION,
    LocalIdentity,
    base_hello_reply,
    discovery_reply_in,
)
from cluster.wire import peer_pb2 as pb

Admit = Callable[[Profile], Awaitable[int]]
"""Returns the id of a node once the roster has it. Raises ChangeRefused."""

JOIN_SUPPORT_HEADER = "join-bin"
"""A header by which the callee shows that it knows the call. An older release proves the secret, and ends the call."""


@dataclass(slots=True, frozen=True)
class JoinReply:
    """What a node says of itself and its cluster.

    Args:
        node, address: its id, and where it wants to be reached.
        roster: None if it belongs to no cluster.
        admitted: the id of the caller, if that has asked for one.
        answer: to the caller's question; empty if it has none.
    """

    node: int
    address: str
    discovery: DiscoveryReply
    roster: Roster | None
    admitted: int = 0
    answer: bytes = b""

    @property
    def cluster(self) -> str:
        """Identity of its cluster; empty if it has none."""
        return self.discovery.record.cluster if self.discovery.record is not None else ""


async def admit_nobody(_profile: Profile) -> int:
    raise ChangeRefused("the node that was asked belongs to no cluster yet")


async def call_join(
    identity: LocalIdentity,
    channel: grpc.aio.Channel,
    profile: Profile | None = None,
    cluster: str = "",
    question: bytes = b"",
) -> JoinReply:
    """Inquire, or ask for admission to the cluster that has the identity `cluster`.

    Raises:
        RefusedError, ConnectionError, grpc.aio.AioRpcError
    """
    try:
        call = await authenticate(identity, channel, node=ANY_NODE_ID, peer=ANY_NODE_ID, lane=JOIN)
    except EndedWithoutProofError:
        raise RefusedError(OLDER_RELEASE_TEXT) from None
    if (await call.initial_metadata()).get(JOIN_SUPPORT_HEADER) is None:
        raise RefusedError(OLDER_RELEASE_TEXT)
    hello = pb.Hello(
        cluster=identity.cluster_name,
        protocol=PROTOCOL_VERSION,
        lane=JOIN,
        version=identity.version,
        cluster_id=cluster,
        question=question,
    )
    if profile is not None:
        hello.profile.CopyFrom(pb.Profile(**asdict(profile)))
    await call.write(pb.Frame(hello=hello).SerializeToString())
    reply = await call.read()
    if not isinstance(reply, pb.HelloReply):
        raise ConnectionResetError("the stream ended before the answer")
    check_reply(identity, reply)
    try:
        roster = Roster.decode(reply.roster) if reply.cluster_id else None
    except ValueError as error:
        raise RefusedError(f"answers with {error}") from error
    return JoinReply(
        reply.node, reply.address, discovery_reply_in(reply), roster, reply.admitted, reply.answer
    )


async def reply_to_join(identity: LocalIdentity, hello: pb.Hello, admit: Admit) -> pb.HelloReply:
    node = ANY_NODE_ID
    try:
        _check_joiner(identity, hello)
        if hello.HasField("profile"):
            given = hello.profile
            node = await admit(Profile(given.name, given.address, given.host, given.zone, given.store))
    except ChangeRefused as refusal:
        return pb.HelloReply(rejection=str(refusal))
    own, roster = identity.discovery_reply(node), identity.roster()
    reply = base_hello_reply(identity, own)
    reply.admitted, reply.remembered_mark, reply.remembered_boot = node, own.mark, own.boot
    if own.record is not None and roster is not None:
        reply.roster = roster.encode()
    if hello.question and identity.answer is not None:
        reply.answer = await identity.answer(hello.question)
    return reply


def _check_joiner(identity: LocalIdentity, hello: pb.Hello) -> None:
    if hello.cluster != identity.cluster_name:
        raise ChangeRefused(
            f"it has the cluster_name {hello.cluster!r}, the cluster has {identity.cluster_name!r}: "
            "correct cluster_name or seeds"
        )
    if hello.protocol != PROTOCOL_VERSION:
        raise ChangeRefused(f"it speaks protocol {hello.protocol}, the cluster speaks {PROTOCOL_VERSION}")
    if reason := identity.refusal_of(hello.version):
        raise ChangeRefused(reason)
    record = identity.discovery_reply(ANY_NODE_ID).record
    if hello.HasField("profile") and (record is None or record.cluster != hello.cluster_id):
        raise ChangeRefused("it asks for another cluster of the same name")
