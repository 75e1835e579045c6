"""The `Dialer` of a node.

Invariant: the address that `link_targets` has allowed is the one that is dialled. No name is resolved a second time.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from cluster.pacer import Pacer
from cluster.transport.resolver import Resolver, is_ip_address
from node.auth.client_address import UNTRUSTED_LOOPBACK_IP
from node.config.link_targets import LinkTargets, effective_address
from node.links.interfaces import Receiver, Socket
from node.links.uri import Uri
from node.net.buffers.budget import SocketBudget
from node.net.buffers.kernel import begin_small
from node.net.outbound.local_socket import LocalSocket
from node.net.outbound.reasons import DialError, reason_of
from node.net.outbound.remote_socket import RemoteSocket
from node.net.outbound.tls_options import ClientTls, client_tls

STEP_TIMEOUT_S: Final = 10.0
"""For each of DNS, TCP and TLS. It is less than a link waits for its login, so that the reason names the step."""


class NetworkDialer:
    """`accept` makes the node's side of an internal connection, for a `Uri.protocol`."""

    def __init__(
        self,
        targets: LinkTargets,
        accept: Callable[[str], asyncio.Protocol],
        pacer: Pacer,
        buffers: SocketBudget,
    ) -> None:
        self._pacer = pacer
        self._buffers = buffers
        self._allowed_targets = targets
        self._accept_local = accept
        self._sockets: set[RemoteSocket] = set()
        self._dns_lookups: dict[str, tuple[Resolver, asyncio.Event]] = {}  # those that run, by host

    def dial(self, uri: Uri, receiver: Receiver) -> Socket:
        if uri.is_local:
            return LocalSocket(self._accept_local(uri.protocol), receiver, self._pacer)
        return RemoteSocket(partial(self._connect, uri), receiver, self._sockets, self._pacer, self._buffers)

    def close(self) -> None:
        """Abort the remote connections. The local ones end with the listener."""
        for each in list(self._sockets):
            each.abort()

    async def _connect(self, uri: Uri, protocol: asyncio.Protocol) -> None:
        addresses = await self._allowed_addresses(uri)
        tls = await asyncio.to_thread(client_tls, uri) if uri.has_tls else None
        await _attach_transport(await _connect_first_reachable(addresses, uri), protocol, tls)

    async def _allowed_addresses(self, uri: Uri) -> list[str]:
        if refusal := self._allowed_targets.refusal(uri.host, uri.port):
            raise DialError(refusal)
        addresses = [uri.host] if is_ip_address(uri.host) else await self._resolve(uri.host)
        refusals = {
            each: self._allowed_targets.refusal(uri.host, uri.port, each, is_outsider=uri.is_outsider)
            for each in addresses
        }
        if all(refusals.values()):
            raise DialError(refusals[addresses[0]])
        return [each for each in addresses if not refusals[each]]

    async def _resolve(self, host: str) -> list[str]:
        if host not in self._dns_lookups:
            resolver = Resolver(host, partial(self._on_dns_answer, host))
            resolver.refresh()
            self._dns_lookups[host] = (resolver, asyncio.Event())
        resolver, answered = self._dns_lookups[host]
        try:
            async with asyncio.timeout(STEP_TIMEOUT_S):
                await answered.wait()
        except TimeoutError:
            raise DialError(f"DNS has not answered in {STEP_TIMEOUT_S:.0f} s") from None
        if not resolver.addresses:
            raise DialError(
                "DNS knows no such host" if resolver.is_absent else f"DNS has failed: {resolver.error}"
            )
        return resolver.addresses

    def _on_dns_answer(self, host: str) -> None:
        _, answered = self._dns_lookups.pop(host)
        answered.set()


async def _connect_first_reachable(addresses: Sequence[str], uri: Uri) -> socket.socket:
    reasons = []
    for address in addresses:
        try:
            async with asyncio.timeout(STEP_TIMEOUT_S / len(addresses)):
                return await (_open_as_nonlocal if uri.is_outsider else _open)(address, uri.port)
        except DialError as error:
            reasons.append(str(error))
        except TimeoutError:
            reasons.append("no answer in time: check the host, and the firewalls on the way")
        except OSError as error:
            reasons.append(reason_of(error))
    raise DialError("; ".join(dict.fromkeys(reasons)))


async def _open_as_nonlocal(address: str, port: int) -> socket.socket:
    """A loopback address in `link_targets` does not make an outsider a local client, who could log in as guest.

    Raises DialError for the loopback of IPv6, which has no second address.
    """
    reached = effective_address(address)
    if not reached.is_loopback:
        return await _open(address, port)
    if reached.version == 6:
        raise DialError("only an administrator's link may connect to ::1: use 127.0.0.1")
    return await _open(str(reached), port, UNTRUSTED_LOOPBACK_IP)


async def _open(address: str, port: int, source: str = "") -> socket.socket:
    opened = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    try:
        if source:
            opened.bind((source, 0))
        opened.setblocking(False)
        begin_small(opened)
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)  # for a URI with heartbeat=0
        await asyncio.get_running_loop().sock_connect(opened, (address, port))
    except BaseException:
        opened.close()
        raise
    return opened


async def _attach_transport(opened: socket.socket, protocol: asyncio.Protocol, tls: ClientTls | None) -> None:
    context, name = tls or (None, None)
    try:
        async with asyncio.timeout(STEP_TIMEOUT_S):
            await asyncio.get_running_loop().create_connection(
                lambda: protocol, sock=opened, ssl=context, server_hostname=name
            )
    except OSError as error:
        is_clear = tls is None or isinstance(error, ssl.SSLCertVerificationError)
        advice = (
            "" if is_clear else ": check that the port has TLS, and whether it needs a client certificate"
        )
        raise DialError(reason_of(error) + advice) from None
