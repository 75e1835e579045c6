"""A strict receiver of OTLP: it refuses unknown fields, text that is not UTF-8, wrong ids and negative durations."""

import contextlib
import gzip
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import grpc
from aiohttp import web
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_MESSAGES = {
    "Request": {"resource_spans": (1, "*ResourceSpans")},
    "ResourceSpans": {"resource": (1, "Resource"), "scope_spans": (2, "*ScopeSpans")},
    "Resource": {"attributes": (1, "*KeyValue")},
    "ScopeSpans": {"scope": (1, "Scope"), "spans": (2, "*Span")},
    "Scope": {"name": (1, "string"), "version": (2, "string")},
    "KeyValue": {"key": (1, "string"), "value": (2, "AnyValue")},
    "AnyValue": {"text": (1, "string"), "flag": (2, "bool"), "number": (3, "int64")},
    "Status": {"message": (2, "string"), "code": (3, "int32")},
    "Span": {
        "trace_id": (1, "bytes"), "span_id": (2, "bytes"), "parent_span_id": (4, "bytes"), "name": (5, "string"),
        "kind": (6, "int32"), "start_ns": (7, "fixed64"), "end_ns": (8, "fixed64"), "attributes": (9, "*KeyValue"),
        "status": (15, "Status"),
    },
}  # fmt: skip
"""The number and the type of each field. A star marks a repeated one."""
Answer = Callable[[web.Request], Awaitable[web.StreamResponse]]


def _request_class() -> Any:
    file, field = (
        descriptor_pb2.FileDescriptorProto(name="otlp", syntax="proto3"),
        descriptor_pb2.FieldDescriptorProto,
    )
    for name, fields in _MESSAGES.items():
        message = file.message_type.add(name=name)
        for key, (number, kind) in fields.items():
            label = field.LABEL_REPEATED if kind.startswith("*") else field.LABEL_OPTIONAL
            added = message.field.add(name=key, number=number, label=label)
            if kind.islower():
                added.type = getattr(field, f"TYPE_{kind.upper()}")
            else:
                added.type, added.type_name = field.TYPE_MESSAGE, f".{kind.lstrip('*')}"
            if name == "AnyValue":
                added.oneof_index = 0
        if name == "AnyValue":
            message.oneof_decl.add(name="value")
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Request"))


_REQUEST = _request_class()


def attributes_of(message: Any) -> dict[str, object]:
    return {each.key: getattr(each.value, each.value.WhichOneof("value")) for each in message.attributes}


class Receiver:
    """Attributes:
    answers: for the next requests over HTTP, in place of taking their spans.
    statuses: the same over gRPC, each a code and an encoded `google.rpc.Status`.
    """

    def __init__(self, *answers: Answer) -> None:
        self.answers = list(answers)
        self.statuses: list[tuple[str, bytes]] = []
        self.spans: list[Any] = []
        self.resource: dict[str, object] = {}
        self.requests: list[tuple[str, dict[str, Any]]] = []  # the path and the headers of each

    def _take(self, body: bytes) -> None:
        request = _REQUEST.FromString(body)
        size_bytes = request.ByteSize()
        request.DiscardUnknownFields()
        assert request.ByteSize() == size_bytes
        (of_resource,) = request.resource_spans
        self.resource = attributes_of(of_resource.resource)
        for span in of_resource.scope_spans[0].spans:
            assert (len(span.trace_id), len(span.span_id), len(span.parent_span_id)) == (16, 8, 8)
            assert 0 < span.start_ns <= span.end_ns
            assert len(attributes_of(span)) == len(span.attributes)
            self.spans.append(span)

    async def _post(self, request: web.Request) -> web.StreamResponse:
        self.requests.append(
            (request.path_qs, {name.lower(): text for name, text in request.headers.items()})
        )
        body = await request.read()
        if self.answers:
            return await self.answers.pop(0)(request)
        assert request.content_type == "application/x-protobuf"
        self._take(gzip.decompress(body) if "Content-Encoding" in request.headers else body)
        return web.Response(content_type="application/x-protobuf")

    @contextlib.asynccontextmanager
    async def http(self, tls: ssl.SSLContext | None = None) -> AsyncIterator[int]:
        """Listens on 127.0.0.1, and yields its port."""
        app = web.Application()
        app.router.add_post("/{path:.*}", self._post)
        runner = web.AppRunner(app, handler_cancellation=True, auto_decompress=False, access_log=None)
        await runner.setup()
        try:
            await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
            yield runner.addresses[0][1]
        finally:
            await runner.cleanup()

    @contextlib.asynccontextmanager
    async def grpc(self, credentials: grpc.ServerCredentials | None = None) -> AsyncIterator[int]:
        async def export(body: bytes, context: Any) -> bytes:
            self.requests.append(("", dict(context.invocation_metadata())))
            if self.statuses:
                code, status = self.statuses.pop(0)
                trailers = (("grpc-status-details-bin", status),) if status else ()
                await context.abort(grpc.StatusCode[code], "", trailers)
            self._take(body)
            return b""

        handlers = {"Export": grpc.unary_unary_rpc_method_handler(export)}
        service = grpc.method_handlers_generic_handler(
            "opentelemetry.proto.collector.trace.v1.TraceService", handlers
        )
        server, address = grpc.aio.server(handlers=[service]), "127.0.0.1:0"
        port = (
            server.add_secure_port(address, credentials) if credentials else server.add_insecure_port(address)
        )
        await server.start()
        try:
            yield port
        finally:
            await server.stop(None)
