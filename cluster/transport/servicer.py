"""The receiving end: it takes the streams that the peers open, and hands their envelopes to the driver.

Anybody can reach the port. A caller that does not know the secret of the cluster gets a challenge and nothing else
(authentication.py).
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Container
from contextlib import asynccontextmanager, closing
from typing import Any
from urllib.parse import unquote

import grpc

from cluster.rate_limited_log import RateLimitedLog
from cluster.replication.envelope import Envelope
from cluster.transport.address_hints import HINTS_KEY, encode_hints
from cluster.transport.authentication import (
    ANSWER_KEY,
    CHALLENGE_KEY,
    CLAIM_KEY,
    PROOF_KEY,
    Claim,
    PeerAuthenticator,
)
from cluster.transport.codec import from_bytes
from cluster.transport.frames import ANNOUNCEMENT_TAG, split
from cluster.transport.hello import (
    ANY_NODE_ID,
    CONTROL,
    DISCOVERY,
    JOIN,
    LocalIdentity,
    adopt_roster_in,
    is_of_own_cluster,
    reply_to_hello,
)
from cluster.transport.join import JOIN_SUPPORT_HEADER, Admit, reply_to_join
from cluster.transport.pieces import Admission, Reassembly
from cluster.transport.query import QueryHandler
from cluster.wire import peer_pb2 as pb

_logger = logging.getLogger(__name__)

WARNING_PERIOD_S = 600.0
"""A warning about a peer is not repeated within this time."""

CHALLENGE_TIMEOUT_S = 5.0
"""A caller that has not answered the challenge by then is logged as unauthenticated. A peer needs one round trip."""

Context = grpc.aio.ServicerContext[bytes, pb.HelloReply]
Receive = Callable[[Envelope], None]


class PeerServicer:
    """Serves `Exchange` for all peers. It gets each request as bytes.

    Args:
        peers: the ids of the other members. It may change; the streams of a node that leaves it end.
        receive: takes each envelope, and must not block. It raises a ValueError if no correct peer would send the
            envelope.
        on_peer_activity: gets the number and the IP address of a peer that has just sent a hello, even if it is
            refused. It also gets the number of a peer whose last stream has ended, with an empty address.
    """

    def __init__(
        self,
        identity: LocalIdentity,
        peers: Container[int],
        receive: Receive,
        on_peer_activity: Callable[[int, str], None],
        *,
        on_query: QueryHandler,
        admit: Admit,
        admission: Admission,
    ) -> None:
        self._payload_admission = admission
        self._admit_joiner = admit
        self._identity = identity
        self._peers = peers
        self._receive = receive
        self._on_peer_activity = on_peer_activity
        self._on_query = on_query
        self._authenticator = PeerAuthenticator(identity.secret, identity.node)
        self._peer_log = RateLimitedLog(_logger, "peers", WARNING_PERIOD_S)
        self._unauthenticated_log = RateLimitedLog(_logger, "unauthenticated peers", WARNING_PERIOD_S)
        self._stream_counts: dict[int, int] = {}  # node -> number of open streams
        self._boots: dict[int, int] = {}  # node -> boot epoch of its process that was accepted last
        self._peer_by_connection: dict[str, int] = {}  # connections with a stream of a peer -> the peer
        self._caller_addresses: dict[int, str] = {}  # peer -> IP address from which it has called last

    def close(self) -> None:
        """Call this after the server has stopped, so that interrupted handshakes are not logged as failures."""
        self._authenticator.withdraw_challenges()

    async def exchange(self, _requests: object, context: Context) -> None:
        """Serve one call: authenticate the caller, then receive its stream from the hello to the end.

        Each frame resumes this coroutine and all that it awaits, so the loop stands here.
        """
        hello = await self._read_hello(context)
        if hello is None:
            return
        if hello.lane == JOIN:
            await self._serve_join(hello, context)
            return
        raw: Any
        sender, boot, receiver = hello.node, hello.boot, self._identity.node
        async with self._answer_hello(hello, context) as is_accepted:
            while is_accepted and isinstance(raw := await context.read(), bytes):
                if sender not in self._peers or self._boots[sender] != boot:
                    return  # it was removed or replaced, and the reply to its next hello tells it so
                try:
                    if raw[:1] != ANNOUNCEMENT_TAG:
                        self._receive(from_bytes(raw, sender, boot, receiver))
                    elif not await self._receive_in_pieces(raw, hello, context):
                        return
                except ValueError as error:
                    self._warn(f"ended a stream of node {sender} at {context.peer()}", str(error))
                    return

    async def _read_hello(self, context: Context) -> pb.Hello | None:
        """The hello of a caller that has proved to know the secret. None: the call is over."""
        claim = await self._authenticate(context)
        if claim is None:
            return None
        raw: object = await context.read()  # at the end of the stream it is EOF, which the types leave out
        if not isinstance(raw, bytes):
            return None
        try:
            hello = split(raw)[0].hello
            if (hello.node, hello.target, hello.lane) != claim[:3]:
                raise ValueError("a hello of another node than the one that proved to know the secret")
            adopt_roster_in(self._identity, hello)
        except ValueError as error:
            self._warn(f"ended a stream at {context.peer()}", str(error))
            return None
        return hello

    async def _serve_join(self, hello: pb.Hello, context: Context) -> None:
        reply = await reply_to_join(self._identity, hello, self._admit_joiner)
        await context.write(reply)
        if reply.rejection:
            name = f"node {hello.profile.name!r}" if hello.HasField("profile") else "a node"
            self._warn(f"did not admit {name} at {_ip_address(context.peer())}", reply.rejection)

    @asynccontextmanager
    async def _answer_hello(self, hello: pb.Hello, context: Context) -> AsyncIterator[bool]:
        """Reply to the hello of a peer. Gives whether it is accepted; then its stream counts as open meanwhile."""
        if hello.node not in self._peers and is_of_own_cluster(self._identity, hello):
            # The caller may be a member whose address is unknown.
            self._identity.on_address(hello.node, hello.address)
        reply = reply_to_hello(self._identity, self._peers, hello)
        if reply.rejection or hello.lane == DISCOVERY or not reply.cluster_id:
            self._on_peer_activity(hello.node, _ip_address(context.peer()))
            if hello.lane == CONTROL:
                self._identity.on_member_call(_ip_address(context.peer()), hello.address)
            # A node that has not found its cluster yet answers only discovery. Other callers will try again.
            if hello.lane == DISCOVERY or reply.cluster_id:
                await context.write(reply)
                if reply.rejection and not self._is_removed(hello):
                    self._warn(f"refused node {hello.node} at {context.peer()}", reply.rejection)
            yield False
            return
        self._identity.on_address(hello.node, hello.address)
        self._boots[hello.node] = hello.boot
        self._stream_counts[hello.node] = self._stream_counts.get(hello.node, 0) + 1
        self._peer_by_connection[context.peer()] = hello.node  # before the reply: the peer may query at once
        try:
            await context.write(reply)
            if hello.lane == CONTROL:
                self._on_peer_activity(hello.node, _ip_address(context.peer()))
            yield True
        finally:
            self._peer_by_connection.pop(context.peer(), None)
            self._stream_counts[hello.node] -= 1
            if not self.has_stream_from(hello.node):
                self._on_peer_activity(hello.node, "")

    def _is_removed(self, hello: pb.Hello) -> bool:
        """Such a caller is no cause for a warning: it learns of its removal from the reply, and stops calling."""
        roster = self._identity.roster()
        return (
            roster is not None and hello.cluster == self._identity.cluster and roster.has_removed(hello.node)
        )

    async def query(
        self, _requests: object, context: grpc.aio.ServicerContext[pb.QueryRequest, pb.QueryResponse]
    ) -> None:
        """Serve one query. It is read only if its connection carries an authenticated stream."""
        if self._peer_by_connection.get(context.peer(), ANY_NODE_ID) not in self._peers:
            context.set_code(grpc.StatusCode.UNAUTHENTICATED)
            return
        request: object = await context.read()
        if isinstance(request, pb.QueryRequest):
            async for part in self._on_query(request.content):
                await context.write(pb.QueryResponse(content=part))

    def has_stream_from(self, node: int) -> bool:
        """Whether this peer has a stream open to this node. Then it lives, even if its address refuses connections."""
        return self._stream_counts.get(node, 0) > 0

    async def _receive_in_pieces(self, first: bytes, hello: pb.Hello, context: Context) -> bool:
        """Receive an envelope with large payloads. False: the stream is over."""
        with closing(Reassembly(self._payload_admission)) as assembly:
            await assembly.add(first)
            while not assembly.is_complete:
                raw: object = await context.read()
                if not isinstance(raw, bytes):
                    return False
                await assembly.add(raw)
            sender, boot = hello.node, hello.boot
            if sender not in self._peers or self._boots[sender] != boot:
                return False
            self._receive(assembly.envelope(sender=sender, boot=boot, receiver=self._identity.node))
            await asyncio.sleep(0)  # the turn hands it to the disk, which counts it from then on
        return True

    async def _authenticate(self, context: Context) -> Claim | None:
        """Check a caller's proof and answer with one; challenge a caller without proof. None: the call is over."""
        connection = context.peer()
        headers = dict(context.invocation_metadata() or ())
        claim, proof = headers.get(CLAIM_KEY), headers.get(PROOF_KEY)
        if not isinstance(claim, bytes) or not isinstance(proof, bytes):
            challenge = self._authenticator.challenge(connection)
            asyncio.get_running_loop().call_later(
                CHALLENGE_TIMEOUT_S, self._on_challenge_timeout, connection, challenge
            )
            context.set_trailing_metadata(((CHALLENGE_KEY, challenge),))
            context.set_code(grpc.StatusCode.UNAUTHENTICATED)
            return None
        admission = self._authenticator.admit(connection, claim, proof)
        if admission is None:
            self._log_unauthenticated(connection, "it has another cluster_secret, or none")
            context.set_code(grpc.StatusCode.UNAUTHENTICATED)
            return None
        proved = ((ANSWER_KEY, admission.answer), (PROOF_KEY, admission.proof))
        node, target, lane = admission.claim[:3]
        if (node, target, lane) == (ANY_NODE_ID, ANY_NODE_ID, JOIN):
            await context.send_initial_metadata((*proved, (JOIN_SUPPORT_HEADER, b"1")))
            return admission.claim
        if target != self._identity.node:
            await context.send_initial_metadata(proved)
            context.set_trailing_metadata(proved)
            if lane == CONTROL:
                self._identity.on_member_call(_ip_address(connection), "")
            # Perhaps an attacker relays the call of a peer to this node. It must get no more.
            if self._identity.node != ANY_NODE_ID:
                self._warn(f"ended a call of node {node} at {connection}", f"it looks for node {target}")
            return None
        if node in self._peers:
            self._caller_addresses[node] = _ip_address(connection)
        self._caller_addresses = {
            peer: address for peer, address in self._caller_addresses.items() if peer in self._peers
        }
        others = {peer: address for peer, address in self._caller_addresses.items() if peer != node}
        hints = ((HINTS_KEY, encode_hints(others)),) if others else ()
        await context.send_initial_metadata((*proved, *hints))
        return admission.claim

    def _on_challenge_timeout(self, connection: str, challenge: bytes) -> None:
        if self._authenticator.is_unanswered(connection, challenge):
            self._log_unauthenticated(connection, "it did not answer the challenge")

    def _log_unauthenticated(self, connection: str, reason: str) -> None:
        host = connection.rpartition(":")[0]  # without the port, which differs from call to call
        self._unauthenticated_log.warn(
            f"rejected an unauthenticated peer at {connection}: {reason}", key=host
        )

    def _warn(self, event: str, reason: str) -> None:
        self._peer_log.warn(f"{event}: {reason}", key=reason)


def _ip_address(connection: str) -> str:
    """That of the caller. gRPC writes `ipv4:10.0.0.2:50123`, or `ipv6:%5Bfd00::2%5D:50123`."""
    return unquote(connection).partition(":")[2].rpartition(":")[0].strip("[]")
