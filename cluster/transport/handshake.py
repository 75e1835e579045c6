"""The caller's side of opening a stream: mutual authentication, then the hello and its reply."""

import contextlib
from collections.abc import Callable

import grpc

from cluster.interfaces import MARK_MAX
from cluster.replication.origin import BOOT_MAX
from cluster.replication.version import OLDER_RELEASE_TEXT
from cluster.transport.address_hints import HINTS_KEY, decode_hints
from cluster.transport.authentication import (
    ANSWER_KEY,
    CHALLENGE_BYTES,
    CHALLENGE_KEY,
    CLAIM_KEY,
    PROOF_KEY,
    make_claim,
    prove_call,
    verify_answer,
)
from cluster.transport.channels import tls_failure
from cluster.transport.hello import (
    ANY_NODE_ID,
    SERVICE,
    STREAM_METHOD,
    LocalIdentity,
    adopt_roster_in,
    hello_frame,
)
from cluster.wire import peer_pb2 as pb

type Call = grpc.aio.StreamStreamCall[bytes, pb.HelloReply]
type OpenStream = Callable[..., Call]
"""The gRPC method by which nodes open streams (peer.proto). It has nothing to do with the exchanges of AMQP."""

OnAddressHint = Callable[[int, str], None]
"""Gets the number of a node, and an IP address at which it may be (address_hints.py)."""


class RefusedError(Exception):
    """The peer rejects this node. The text is the predicate of a sentence about the peer.

    Args:
        mark: the highest mark of this node's store that the peer remembers.
    """

    def __init__(self, text: str, mark: int = 0) -> None:
        super().__init__(text)
        self.mark = mark


class NotThePeerError(RefusedError):
    """Whoever listens at this address has not proved to be the peer."""


class EndedWithoutProofError(ConnectionResetError):
    """The callee has ended the call in order, but its proof has not arrived.

    An older release ends a call for another node right after its headers, and `grpc.aio` drops the headers of a call
    whose status it sees first.
    """


async def handshake(
    identity: LocalIdentity, node: int, channel: grpc.aio.Channel, lane: pb.Lane, on_hint: OnAddressHint
) -> tuple[Call, pb.HelloReply]:
    """Open a stream to a peer. Returns the stream and the reply to the hello.

    Args:
        lane: what the stream is for: control, bulk, or `DISCOVERY` for the reply alone.

    Raises:
        RefusedError, ConnectionError, grpc.aio.AioRpcError
    """
    call = await authenticate(identity, channel, node=identity.node, peer=node, lane=lane)
    for other, address in decode_hints(_header(await call.initial_metadata(), HINTS_KEY)).items():
        on_hint(other, address)
    await call.write(hello_frame(identity, node, lane).SerializeToString())
    reply = await call.read()
    if not isinstance(reply, pb.HelloReply):
        raise ConnectionResetError("the stream ended before the answer")
    try:
        adopt_roster_in(identity, reply)
    except ValueError as error:
        raise RefusedError(f"answers with {error}") from error
    check_reply(identity, reply)
    return call, reply


def check_reply(identity: LocalIdentity, reply: pb.HelloReply) -> None:
    """Raises RefusedError."""
    if max(reply.boot, reply.remembered_boot) > BOOT_MAX or reply.remembered_mark > MARK_MAX:
        raise RefusedError("answers with impossible numbers: its disk or its memory may be damaged")
    if reply.rejection:
        raise RefusedError(f"refuses this node: {reply.rejection}", reply.remembered_mark)
    if reason := identity.refusal_of(reply.version):
        raise RefusedError(f"can take no part: {reason}")


async def authenticate(
    identity: LocalIdentity, channel: grpc.aio.Channel, *, node: int, peer: int, lane: pb.Lane
) -> Call:
    """Open a stream as `node`, on which both ends have proved to know the secret. `peer` may be `ANY_NODE_ID`."""
    exchange: OpenStream = channel.stream_stream(
        f"/{SERVICE}/{STREAM_METHOD}", response_deserializer=pb.HelloReply.FromString
    )
    first_call = exchange()
    # A release without a secret would wait for a hello. If none can come, it ends the call with OK and no challenge.
    with contextlib.suppress(grpc.aio.AioRpcError, grpc.aio.InternalError):  # the status has the reason
        await first_call.wait_for_connection()
        await first_call.done_writing()
    challenge = _header(await first_call.trailing_metadata(), CHALLENGE_KEY)
    if len(challenge) != CHALLENGE_BYTES:
        if await first_call.code() is grpc.StatusCode.OK:
            raise NotThePeerError(OLDER_RELEASE_TEXT)
        if (reason := tls_failure(await first_call.details() or "")) and identity.certificate is not None:
            raise NotThePeerError(reason)
        raise ConnectionResetError(f"no challenge but {await first_call.code()}")
    claim = make_claim(node, peer, lane)
    proof = prove_call(identity.secret, challenge, claim)
    call: Call = exchange(metadata=((CLAIM_KEY, claim), (PROOF_KEY, proof)))
    # A callee that ends the call at once repeats its headers in the trailers, which cannot get lost.
    headers = await call.initial_metadata() or await call.trailing_metadata()
    answer, proof = _header(headers, ANSWER_KEY), _header(headers, PROOF_KEY)
    if not proof and (code := await call.code()) is not grpc.StatusCode.UNAUTHENTICATED:
        error = EndedWithoutProofError if code is grpc.StatusCode.OK else ConnectionResetError
        raise error("the stream ended before the proof")
    callee = verify_answer(identity.secret, challenge, claim, answer, proof)
    if callee is None:
        raise NotThePeerError("has another cluster_secret than this node: give the same one to every node")
    if peer not in (callee, ANY_NODE_ID):
        if callee == ANY_NODE_ID:
            raise ConnectionResetError("the node has not been admitted yet")
        raise NotThePeerError(f"is node {callee}: correct the addresses in peers")
    return call


def _header(headers: grpc.aio.Metadata | None, key: str) -> bytes:
    """A binary header; empty if it is missing."""
    value = headers.get(key) if headers is not None else None
    return value if isinstance(value, bytes) else b""
