"""Sends one request to a collector, over HTTP or gRPC. No error quotes the collector, which could echo a secret."""

import gzip
import ssl
from typing import Final

import aiohttp
import grpc

from node import __version__
from node.auth.remote.backend import client_tls_context
from node.config.pem import read_pem
from node.config.settings import ConfigError
from node.runtime.otlp.answers import retry_after_ms, retry_info_ms
from node.runtime.otlp.settings import OtlpSettings, UnusableSettings

ANSWER_BYTES_MAX: Final = 64 << 10
USER_AGENT: Final = f"warren/{__version__}"
_TRANSIENT_STATUSES: Final = (429, 502, 503, 504)
_TRANSIENT_CODES: Final = (
    "CANCELLED",
    "DEADLINE_EXCEEDED",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNAVAILABLE",
    "DATA_LOSS",
)
_GRPC_EXPORT_METHOD: Final = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"


class ExportFailed(Exception):
    """`is_transient`: the same request may succeed later. `after_ms`: so long the collector wants to be left alone."""

    def __init__(self, reason: str, *, is_transient: bool, after_ms: int = 0) -> None:
        super().__init__(reason)
        self.is_transient = is_transient
        self.after_ms = after_ms


class HttpTransport:
    """It follows no redirect, which would take the headers to another host."""

    def __init__(self, settings: OtlpSettings) -> None:
        self._settings = settings
        self._headers = {
            "user-agent": USER_AGENT,
            **settings.headers,
            "content-type": "application/x-protobuf",
            "accept-encoding": "identity",
            **({"content-encoding": "gzip"} if settings.is_gzip else {}),
        }
        connector = aiohttp.TCPConnector(ssl=_tls_context(settings) if settings.is_secure else True)
        self._session = aiohttp.ClientSession(
            connector=connector,
            cookie_jar=aiohttp.DummyCookieJar(),
            auto_decompress=False,
            timeout=aiohttp.ClientTimeout(),  # the exporter has the deadline
        )

    async def send(self, request: bytes) -> bytes:
        """Returns the beginning of the answer. Raises ExportFailed."""
        body = gzip.compress(request, 1) if self._settings.is_gzip else request
        try:
            async with self._session.post(
                self._settings.url, data=body, headers=self._headers, allow_redirects=False
            ) as response:
                if not 200 <= response.status < 300:
                    after, date = (response.headers.get(name, "").strip() for name in ("Retry-After", "Date"))
                    raise ExportFailed(
                        f"it answers with status {response.status}",
                        is_transient=response.status in _TRANSIENT_STATUSES,
                        after_ms=retry_after_ms(after, date=date),
                    )
                answer = b""
                while part := await response.content.read(ANSWER_BYTES_MAX - len(answer)):
                    answer += part
                return answer
        except aiohttp.ClientConnectorCertificateError as error:
            reason = f"check OTEL_EXPORTER_OTLP_CERTIFICATE: {error.certificate_error}"
        except aiohttp.ClientConnectorError as error:
            reason = str(error.os_error)
        except (aiohttp.ClientError, OSError, ValueError) as error:
            reason = f"{type(error).__name__}; for a port of gRPC, set OTEL_EXPORTER_OTLP_PROTOCOL to grpc"
        raise ExportFailed(reason, is_transient=True)

    async def close(self) -> None:
        await self._session.close()


class GrpcTransport:
    def __init__(self, settings: OtlpSettings) -> None:
        options = [
            ("grpc.primary_user_agent", USER_AGENT),
            ("grpc.enable_http_proxy", 0),
            ("grpc.max_receive_message_length", ANSWER_BYTES_MAX),
        ]
        compression = grpc.Compression.Gzip if settings.is_gzip else None
        target = f"dns:///{settings.address}"
        if settings.is_secure:
            _tls_context(settings)  # gRPC would not say what is wrong with a file
            files = (
                settings.ca_file,
                settings.key_file or settings.certificate_file,
                settings.certificate_file,
            )
            ca, key, certificate = [read_pem(each) if each else None for each in files]
            credentials = grpc.ssl_channel_credentials(ca, key if certificate else None, certificate)
            self._channel = grpc.aio.secure_channel(target, credentials, options, compression)
        else:
            self._channel = grpc.aio.insecure_channel(target, options, compression)
        self._export: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = self._channel.unary_unary(
            _GRPC_EXPORT_METHOD
        )
        self._metadata = tuple(
            (name, text.encode() if name.endswith("-bin") else text)
            for name, text in settings.headers.items()
        )

    async def send(self, request: bytes) -> bytes:
        """Returns the answer. Raises ExportFailed."""
        try:
            return await self._export(request, metadata=self._metadata)
        except grpc.aio.AioRpcError as error:
            code, trailers = error.code().name, error.trailing_metadata()
        status = trailers.get("grpc-status-details-bin") if trailers else None
        after_ms = retry_info_ms(status) if isinstance(status, bytes) else None
        # Without a RetryInfo, this code may mean that the request is too large.
        is_transient = code in _TRANSIENT_CODES or (code == "RESOURCE_EXHAUSTED" and after_ms is not None)
        raise ExportFailed(f"gRPC says {code}", is_transient=is_transient, after_ms=after_ms or 0)

    async def close(self) -> None:
        await self._channel.close(None)


def _tls_context(settings: OtlpSettings) -> ssl.SSLContext:
    """Raises UnusableSettings."""
    try:
        return client_tls_context(
            "", ca=settings.ca_file, certificate=settings.certificate_file, key=settings.key_file
        )
    except ConfigError as error:
        names = "OTEL_EXPORTER_OTLP_CERTIFICATE, _CLIENT_CERTIFICATE and _CLIENT_KEY"
        raise UnusableSettings(f"check the files of {names}:{str(error).partition(':')[2]}") from None
