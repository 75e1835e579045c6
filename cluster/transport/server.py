"""The gRPC server for a node's peers."""

import contextlib
import logging
import resource
from collections.abc import Callable, Container

import grpc

from cluster.transport.channels import open_port
from cluster.transport.hello import QUERY_METHOD, SERVER_OPTIONS, SERVICE, STREAM_METHOD, LocalIdentity
from cluster.transport.join import Admit, admit_nobody
from cluster.transport.pieces import Admission
from cluster.transport.query import QueryHandler, ignore_query
from cluster.transport.servicer import PeerServicer, Receive
from cluster.wire import peer_pb2 as pb

Endpoint = tuple[str, int]

CONNECTIONS_MIN, CONNECTIONS_MAX = 24, 256


def _is_worth_logging(record: logging.LogRecord) -> bool:
    """A write to a call that has just ended fails. gRPC logs that as an error unless it has seen the end already."""
    error = record.exc_info[1] if record.exc_info else None
    return type(error).__name__ != "ExecuteBatchError"


logging.getLogger("grpc._cython.cygrpc").addFilter(_is_worth_logging)


def incoming_connections_max(descriptors: int) -> int:
    """Connections to the port at one time, under a limit of open files: unauthenticated callers must not take them all.

    A peer has two, and for a moment a probe.
    """
    return min(max(descriptors // 16, CONNECTIONS_MIN), CONNECTIONS_MAX)


class PeerServer:
    """Serves a `PeerServicer`, which explains the arguments."""

    def __init__(
        self,
        identity: LocalIdentity,
        peers: Container[int],
        receive: Receive,
        on_peer_activity: Callable[[int, str], None],
        *,
        on_query: QueryHandler = ignore_query,
        admit: Admit = admit_nobody,
        admission: Admission | None = None,
    ) -> None:
        self.port = 0
        self._identity = identity
        connections = incoming_connections_max(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
        options = [*SERVER_OPTIONS, ("grpc.max_allowed_incoming_connections", connections)]
        self._server = grpc.aio.server(options=options)
        self._servicer = PeerServicer(
            identity,
            peers,
            receive,
            on_peer_activity,
            on_query=on_query,
            admit=admit,
            admission=admission or Admission(),
        )
        exchange: grpc.RpcMethodHandler[bytes, pb.HelloReply] = grpc.stream_stream_rpc_method_handler(
            self._servicer.exchange,
            request_deserializer=None,
            response_serializer=pb.HelloReply.SerializeToString,
        )
        query: grpc.RpcMethodHandler[pb.QueryRequest, pb.QueryResponse] = (
            grpc.stream_stream_rpc_method_handler(
                self._servicer.query,
                request_deserializer=pb.QueryRequest.FromString,
                response_serializer=pb.QueryResponse.SerializeToString,
            )
        )
        handler = grpc.method_handlers_generic_handler(
            SERVICE, {STREAM_METHOD: exchange, QUERY_METHOD: query}
        )
        self._server.add_generic_rpc_handlers((handler,))

    async def start(self, host: str, port: int) -> None:
        """Listen. With port 0 the kernel chooses one. Raises TransportError if the port cannot be bound."""
        self.port = open_port(self._identity, self._server, host, port)
        await self._server.start()

    def has_stream_from(self, node: int) -> bool:
        return self._servicer.has_stream_from(node)

    async def close(self, grace_s: float | None = None) -> None:
        """`grace_s`: how long the calls that run may go on."""
        with contextlib.suppress(grpc.aio.UsageError):
            await self._server.stop(grace=grace_s)
        self._servicer.close()
