"""The listening sockets of a node, bound before anything else starts, and what the kernel holds for a client."""

import errno
import fcntl
import logging
import select
import socket
import sys
import termios
from collections.abc import Iterable
from contextlib import ExitStack
from itertools import combinations
from typing import Any

from node.config.addresses import Address, ListenAddresses
from node.fatal_errors import describe
from node.net.buffers.kernel import begin_small
from node.storage.data_directory import StartupError

logger = logging.getLogger(__name__)

_WILDCARD_ADDRESSES: dict[int, str] = {socket.AF_INET: "0.0.0.0", socket.AF_INET6: "::"}  # noqa: S104 - only if a setting says so
_SIOCOUTQNSD = 0x894B
_BindAddress = tuple[int, tuple[Any, ...]]


def listen(where: Address | ListenAddresses, purpose: str, *, is_shared: bool = False) -> list[socket.socket]:
    """Bind a port for a server that will listen on it later. Claiming all ports first keeps a node from half starting.

    There is a socket for each address of the host: `localhost` leads some clients to ::1 first. Until the server
    listens, callers are refused: a client then tries another node instead of waiting for this one.

    `0.0.0.0` and `[::]` both mean every address, of IPv4 and of IPv6, as they do for gRPC. Each family has a socket of
    its own, so that no IPv4 client appears with a mapped address such as `::ffff:10.0.0.9`.

    Args:
        purpose: `amqp`, `http` ...: the setting that the message names.
        is_shared: the other processes of this node listen on the port too.

    Raises:
        StartupError: the port is in use, or the host is not ours.
    """
    sockets: list[socket.socket] = []
    with ExitStack() as opened:
        for address in [where] if isinstance(where, Address) else where:
            for bound in _bind_address(address, purpose, is_shared=is_shared):
                # A name and an IP address may mean the same. Both can be bound, but only one could listen.
                if any(each.getsockname() == bound.getsockname() for each in sockets):
                    bound.close()
                else:
                    sockets.append(opened.enter_context(bound))
        opened.pop_all()
    return sockets


def _bind_address(address: Address, purpose: str, *, is_shared: bool) -> list[socket.socket]:
    named = resolve(address, purpose)
    sockets: list[socket.socket] = []
    missing: OSError | None = None
    try:
        for family, target in named + _other_family_wildcard(named):
            try:
                sockets.append(_bind_socket(family, target, is_shared=is_shared))
            except OSError as error:
                if error.errno in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                    missing = error  # a name may have an IPv6 address on a machine that has none
                elif sockets and (family, target) not in named and family == socket.AF_INET6:
                    # Such as a relay from IPv6 to this port.
                    logger.warning(
                        "cannot also listen on %s (%s): %s", Address(*target), purpose, describe(error)
                    )
                else:
                    raise
        if not sockets and missing is not None:
            raise missing
    except OSError as error:
        for opened in sockets:
            opened.close()
        raise StartupError(f"cannot listen on {address} ({purpose}): {describe(error)}") from error
    return sockets


def check_distinct(listeners: Iterable[tuple[str, Address]]) -> None:
    """Raise StartupError if two settings need the same socket. Both could be bound, and one would fail to listen."""
    resolved = [(setting, address, resolve(address, setting)) for setting, address in listeners]
    for (setting, one, own), (other_setting, other, others) in combinations(resolved, 2):
        is_same_host = one.is_wildcard or other.is_wildcard or not set(own).isdisjoint(others)
        if setting != other_setting and one.port == other.port and is_same_host:
            raise StartupError(f"{setting} and {other_setting} have the same port, {one.port}: change one")


def resolve(address: Address, purpose: str) -> list[_BindAddress]:
    """What `listen` would bind. Raises StartupError."""
    try:
        infos = socket.getaddrinfo(
            address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
    except OSError as error:
        raise StartupError(f"cannot listen on {address} ({purpose}): {describe(error)}") from error
    except UnicodeError:
        raise StartupError(f"cannot listen on {address} ({purpose}): that is no name of a host") from None
    return list(dict.fromkeys([(family, target) for family, *_, target in infos]))


def _other_family_wildcard(named: list[_BindAddress]) -> list[_BindAddress]:
    """If a host means every address of one family: every address of the other one."""
    family, (host, port, *_) = named[0]
    if len(named) > 1 or host != _WILDCARD_ADDRESSES.get(family):
        return []
    return [
        (other, (everywhere, port)) for other, everywhere in _WILDCARD_ADDRESSES.items() if other != family
    ]


def _bind_socket(family: int, target: tuple[Any, ...], *, is_shared: bool) -> socket.socket:
    server = socket.socket(family, socket.SOCK_STREAM)
    try:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, is_shared)
        if target[0] == _WILDCARD_ADDRESSES[socket.AF_INET6]:
            server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        begin_small(server)
        server.bind(target)
    except OSError:
        server.close()
        raise
    server.setblocking(False)
    return server


def unsent_bytes(descriptor: int) -> int:
    """What the kernel has taken for a TCP socket and not sent yet. 0 if it does not tell: only Linux does."""
    return _queued_bytes(descriptor, _SIOCOUTQNSD)


def unread_bytes(descriptor: int) -> int:
    """What the kernel has received for a socket, and the node has not read yet."""
    return _queued_bytes(descriptor, termios.FIONREAD)


def has_peer_closed(descriptor: int) -> bool:
    """Whether the other end has closed or reset a socket, even behind bytes that are unread."""
    poll = select.poll()
    poll.register(descriptor, select.POLLRDHUP)
    return bool(poll.poll(0))


def _queued_bytes(descriptor: int, request: int) -> int:
    if descriptor < 0:
        return 0
    try:
        return int.from_bytes(fcntl.ioctl(descriptor, request, bytes(4)), sys.byteorder)
    except OSError:
        return 0
