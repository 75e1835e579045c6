"""An echo server behind the node's TLS transport."""

import asyncio
import contextlib
import ssl
from pathlib import Path
from typing import ClassVar, cast

from node.config.settings import load
from node.net.tls.ca import CertificateAuthority
from node.net.tls.contexts import TlsContexts

HOST = "127.0.0.1"


class Echo(asyncio.Protocol):
    """Sends back what it gets; after `bye`, the end."""

    users: ClassVar[list[str]] = []

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self.users.append(self.transport.get_extra_info("certified_user"))

    def data_received(self, data: bytes) -> None:
        self.transport.writelines([data[:1], data[1:]])
        if data.endswith(b"bye"):
            self.transport.write_eof()


async def leave(writer: asyncio.StreamWriter) -> None:
    """Close a client, and wait until its loop has forgotten it."""
    writer.close()
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        await writer.wait_closed()


class Server:
    """An echo server behind TLS, and what clients need to trust it."""

    def __init__(self, directory: Path, **settings: str) -> None:
        self.directory = directory
        self.ca = CertificateAuthority(directory)
        self.renew()
        given = {"amqps": "5671", "tls_certificate_file": "n1.pem", "tls_key_file": "n1.key"} | settings
        files = {name: str(directory / text) if "file" in name else text for name, text in given.items()}
        self.contexts = TlsContexts(load(None, files))
        Echo.users = []

    def renew(self) -> None:
        self.ca.make("n1", [HOST])

    async def start(self) -> None:
        loop = asyncio.get_running_loop()
        self.server = await loop.create_server(self.contexts.wrap_for_clients(Echo), HOST, 0)
        self.port = self.server.sockets[0].getsockname()[1]

    def context(self, user: str = "") -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.ca.file)
        if user:
            context.load_cert_chain(*self.ca.make(user))
        return context

    async def connect(
        self, context: ssl.SSLContext | None = None
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection(HOST, self.port, ssl=context or self.context())

    async def echo(self, context: ssl.SSLContext | None = None) -> bytes:
        reader, writer = await self.connect(context)
        writer.write(b"hello")
        answer = await reader.readexactly(5)
        await leave(writer)
        return answer

    def close(self) -> None:
        self.server.close()
        self.contexts.close()
