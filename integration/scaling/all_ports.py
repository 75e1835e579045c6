"""Nodes of several processes that serve every protocol, plain, with TLS and over WebSocket; and sockets to them."""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from functools import partial
from pathlib import Path
from typing import NamedTuple

from websockets.asyncio.client import connect

from integration.harness import HOST, Cluster, Node
from integration.helpers.tls_cluster import ABOVE
from node.net.tls.ca import CertificateAuthority

PORTS_ABOVE = {"amqp": 0, "mqtt": 5, "stomp": 10, "stream": 15, "web_mqtt": 20, "web_stomp": 23}
"""How far each listener lies above a node's port for AMQP."""
SUBPROTOCOLS = {"mqtt": "mqtt", "stomp": "v12.stomp"}
PROXY = "127.0.0.2"
PROXIED = ("127.0.0.9", 4000)
"""The client that a PROXY header names."""
READ_BYTES = 1 << 16


class Route(NamedTuple):
    protocol: str
    is_tls: bool
    is_web: bool
    is_proxied: bool = False

    def port(self, node: Node) -> int:
        listener = "amqp" if self.protocol.startswith("amqp") else self.protocol
        above = PORTS_ABOVE[f"web_{listener}" if self.is_web else listener]
        return node.amqp + above + (ABOVE if self.is_tls else 0)


ROUTES = [
    Route(protocol, is_tls, is_web)
    for protocol in ("amqp091", "amqp10", "mqtt", "stomp", "stream")
    for is_web in ((False, True) if protocol in SUBPROTOCOLS else (False,))
    for is_tls in (False, True)
]


class Wire(NamedTuple):
    """An open connection. `port` is the client's. `receive` returns no bytes, or raises, once it has ended."""

    port: int
    send: Callable[[bytes], Awaitable[None]]
    receive: Callable[[], Awaitable[bytes]]


class AllPorts(Cluster):
    """Up to three nodes. Each process leads about two shards."""

    def __init__(self, directory: Path, nodes: int, processes: int, **more: object) -> None:
        self.ca = ca = CertificateAuthority(directory / "certs")
        certificate, key = ca.make("node", (HOST,))
        self.trust = self.context()
        settings = {
            "processes": processes,
            "shards": 2 * nodes * processes,
            "cluster_port_step": 5,
            "tls_certificate_file": str(certificate),
            "tls_key_file": str(key),
            "tls_ca_file": str(ca.file),
            **more,
        }
        super().__init__(directory, nodes, settings, is_relayed=False)

    def context(self, user: str = "") -> ssl.SSLContext:
        """For a client. With a `user`, it shows a certificate of that name."""
        context = ssl.create_default_context(cafile=self.ca.file)
        if user:
            context.load_cert_chain(*self.ca.make(user))
        return context

    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        listeners = {}
        for name, above in PORTS_ABOVE.items():
            listeners[name] = f"{HOST}:{node.amqp + above}"
            listeners[f"{name}s"] = f"{HOST}:{node.amqp + above + ABOVE}"
        super()._write(node, {**listeners, **settings})

    @contextlib.asynccontextmanager
    async def dial(self, node: Node, route: Route) -> AsyncIterator[Wire]:
        """The connection ends without a word."""
        trust = self.trust if route.is_tls else None
        if route.is_web:
            url = f"{'wss' if trust else 'ws'}://{HOST}:{route.port(node)}/ws"
            offered = [SUBPROTOCOLS[route.protocol]]
            web = await connect(
                url, ssl=trust, subprotocols=offered, proxy=None, open_timeout=None, ping_interval=None
            )
            transport, send, receive = web.transport, web.send, partial(web.recv, decode=False)
        else:
            reader, writer = await _open(route.port(node), trust, is_proxied=route.is_proxied)
            transport, send, receive = (
                writer.transport,
                partial(_send, writer),
                partial(reader.read, READ_BYTES),
            )
        try:
            yield Wire(PROXIED[1] if route.is_proxied else _own_port(transport), send, receive)
        finally:
            transport.abort()


async def _open(
    port: int, trust: ssl.SSLContext | None, *, is_proxied: bool
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    own = socket.create_connection((HOST, port), source_address=(PROXY if is_proxied else HOST, 0))
    if is_proxied:
        own.sendall(f"PROXY TCP4 {PROXIED[0]} {HOST} {PROXIED[1]} {port}\r\n".encode())
    return await asyncio.open_connection(sock=own, ssl=trust, server_hostname=HOST if trust else None)


def _own_port(transport: asyncio.BaseTransport) -> int:
    if transport.is_closing():
        raise ConnectionError("the connection has ended")
    return transport.get_extra_info("sockname")[1]


async def _send(writer: asyncio.StreamWriter, data: bytes) -> None:
    writer.write(data)
    await writer.drain()


def children(node: Node) -> list[int]:
    return list(map(int, Path(f"/proc/{node.pid}/task/{node.pid}/children").read_text().split()))


def sockets_of(pid: int) -> set[str]:
    """By inode."""
    found = set()
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            found.add(str(descriptor.readlink()))
    return {each.removeprefix("socket:[")[:-1] for each in found if each.startswith("socket:")}


def holders(node: Node) -> dict[int, str]:
    """By the port of each TCP peer, the process that has the node's end."""
    names = {inode: name for name, pid in pids_by_name(node).items() for inode in sockets_of(pid)}
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return {int(row[2].partition(":")[2], 16): names[row[9]] for row in rows if row[9] in names}


def pids_by_name(node: Node) -> dict[str, int]:
    """The processes that have opened their store, as `n1`, `n1+2` and so on."""
    found = {}
    for pid in children(node):
        with contextlib.suppress(OSError):
            stores = [
                line for line in Path(f"/proc/{pid}/maps").read_text().splitlines() if "data.mdb" in line
            ]
            for store in stores[:1]:
                number = store.partition("warren.process-")[2].partition("/")[0]
                found[f"{node.name}+{number}" if number else node.name] = pid
    return found
