"""Ports of this machine that no other test takes."""

import atexit
import socket

RESERVED_MAX = 32
_reserved: list[socket.socket] = []


@atexit.register
def _release_ports(keep: int = 0) -> None:
    while len(_reserved) > keep:
        _reserved.pop(0).close()


def free_ports(count: int) -> list[int]:
    """They stay bound, so the kernel gives them to no other test. A server can listen on them all the same."""
    _release_ports(keep=RESERVED_MAX)
    sockets = [socket.socket() for _ in range(count)]
    for sock in sockets:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind(("127.0.0.1", 0))
    _reserved.extend(sockets)
    return [int(sock.getsockname()[1]) for sock in sockets]
