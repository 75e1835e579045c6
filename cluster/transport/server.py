"""The port on which a node takes the calls of its peers."""

import contextlib
import resource
from collections.abc import Callable

import grpc

from cluster.replication.envelope import Envelope
from cluster.transport.channels import open_port
from cluster.transport.hello import ASK_METHOD, EXCHANGE, SERVER_OPTIONS, SERVICE, PeerIdentity
from cluster.transport.query import Answers, no_answers
from cluster.transport.servicer import PeerServicer
from cluster.wire import peer_pb2 as pb

Endpoint = tuple[str, int]

CONNECTIONS_MIN, CONNECTIONS_MAX = 24, 256


def incoming_connections_max(descriptors: int) -> int:
    """Connections to the port at one time, under a limit of open files: strangers must not take them all.

    A peer has two, and for a moment a probe.
    """
    return min(max(descriptors // 16, CONNECTIONS_MIN), CONNECTIONS_MAX)


class PeerServer:
    """Serves a `PeerServicer`, which explains the arguments."""

    def __init__(
        self,
        identity: PeerIdentity,
        peers: frozenset[int],
        receive: Callable[[Envelope], None],
        on_news: Callable[[int, str], None],
        answers: Answers = no_answers,
    ) -> None:
        self.port = 0
        self._identity = identity
        connections = incoming_connections_max(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
        options = [*SERVER_OPTIONS, ("grpc.max_allowed_incoming_connections", connections)]
        self._server = grpc.aio.server(options=options)
        self._servicer = PeerServicer(identity, peers, receive, on_news, answers)
        exchange: grpc.RpcMethodHandler[bytes, pb.Answer] = grpc.stream_stream_rpc_method_handler(
            self._servicer.exchange,
            request_deserializer=None,
            response_serializer=pb.Answer.SerializeToString,
        )
        ask: grpc.RpcMethodHandler[pb.Question, pb.Part] = grpc.stream_stream_rpc_method_handler(
            self._servicer.answer,
            request_deserializer=pb.Question.FromString,
            response_serializer=pb.Part.SerializeToString,
        )
        handler = grpc.method_handlers_generic_handler(SERVICE, {EXCHANGE: exchange, ASK_METHOD: ask})
        self._server.add_generic_rpc_handlers((handler,))

    async def start(self, host: str, port: int) -> None:
        """Listen. With port 0 the kernel chooses one. Raises TransportError if the port cannot be had."""
        self.port = open_port(self._identity, self._server, host, port)
        await self._server.start()

    def has_stream_from(self, node: int) -> bool:
        """Whether this peer has a stream open to this node."""
        return self._servicer.has_stream_from(node)

    async def close(self) -> None:
        """Close all connections."""
        with contextlib.suppress(grpc.aio.UsageError):
            await self._server.stop(grace=None)
        self._servicer.close()
