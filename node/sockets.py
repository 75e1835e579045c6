"""The listening sockets of a node, bound before anything else starts."""

import errno
import socket
from typing import Any

from node.addresses import Address
from node.startup import StartupError, describe


def listen(address: Address, purpose: str) -> list[socket.socket]:
    """Take a port for a server that will listen on it later. Claiming all ports first keeps a node from half starting.

    There is a socket for each address of the host: `localhost` leads some clients to ::1 first. Until the server
    listens, callers are refused: a client then tries another node instead of waiting for this one.

    Args:
        address: where.
        purpose: `amqp`, `http` ...: the setting that the message names.

    Raises:
        StartupError: the port is in use, or the host is not ours.
    """
    sockets: list[socket.socket] = []
    missing: OSError | None = None
    try:
        found = socket.getaddrinfo(
            address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
        for family, _, _, _, target in dict.fromkeys(found):
            try:
                sockets.append(_bound(family, target))
            except OSError as error:
                # A name may have an IPv6 address on a machine that has none.
                if error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                    raise
                missing = error
        if not sockets and missing is not None:
            raise missing
    except OSError as error:
        for opened in sockets:
            opened.close()
        raise StartupError(f"cannot listen on {address} ({purpose}): {describe(error)}") from error
    return sockets


def _bound(family: int, target: tuple[Any, ...]) -> socket.socket:
    server = socket.socket(family, socket.SOCK_STREAM)
    try:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server.bind(target)
    except OSError:
        server.close()
        raise
    server.setblocking(False)
    return server
