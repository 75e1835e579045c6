"""How Linux is told the size of a socket's buffers, and asked what they hold. Sizes include the kernel's overhead.

Left alone, the kernel grows a receive buffer up to net.ipv4.tcp_rmem, and never shrinks it. SO_RCVBUF locks a size,
but only up to net.core.rmem_max, by default too little for a distant client. SO_RCVLOWAT grows a buffer beyond that,
while SO_BUF_LOCK has lifted the lock. Linux has that option since 5.14, and gVisor lacks it.

A send buffer is left to the kernel, and TCP_NOTSENT_LOWAT bounds the part that is not sent yet. The rest is on its way,
and the peer's kernel takes it even if its program has stalled.

A socket may have closed at any time, so no function here raises.
"""

import socket
import struct
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

BASE_BYTES: Final = 16 << 10
"""Each buffer begins with this size. It takes a handshake, and some packets of any network card."""
KERNEL_DEFAULT_BYTES: Final = 128 << 10
"""With this size a receive buffer would begin, by the default of net.ipv4.tcp_rmem."""
SEND_BYTES_MAX: Final = 4 << 20
"""The default of net.ipv4.tcp_wmem, which bounds a send buffer too."""
PACKET_BYTES_MAX: Final = 68 << 10
"""The kernel joins the packets of a network card, up to this size."""
_RECEIVE_BYTES_DEFAULT_MAX: Final = 6 << 20
_SO_MEMINFO, _SO_BUF_LOCK, _RECEIVE_LOCK = 55, 72, 2  # asm-generic/socket.h, linux/socket.h
_TCP_NOTSENT_LOWAT: Final = 25  # linux/tcp.h; a Python that was built for an old glibc lacks the name
_MEMINFO: Final = struct.Struct("I12xII")  # rmem_alloc, fwd_alloc, wmem_queued
_TCP_INFO: Final = struct.Struct("148xI")  # tcpi_min_rtt, in microseconds
_CLOSED: Final = (OSError, ValueError)
"""uvloop raises the second for a socket that it has closed."""
_NO_LINGER: Final = struct.pack("ii", 1, 0)


class SocketMemory(NamedTuple):
    """The bytes that the kernel charges for a socket."""

    received: int = 0
    sending: int = 0


class Limits(NamedTuple):
    """What this kernel allows for receive buffers.

    Args:
        settable_bytes_max: with SO_RCVBUF.
        bytes_max: in any way.
    """

    can_unlock: bool
    settable_bytes_max: int
    bytes_max: int


@cache
def limits() -> Limits:
    """The first call takes a file descriptor, so `listen` makes it."""
    bytes_max, can_unlock = _RECEIVE_BYTES_DEFAULT_MAX, False
    with suppress(OSError):
        bytes_max = int(Path("/proc/sys/net/ipv4/tcp_rmem").read_text().split()[-1])
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, bytes_max // 2)
        with suppress(OSError):
            can_unlock = probe.getsockopt(socket.SOL_SOCKET, _SO_BUF_LOCK) == _RECEIVE_LOCK
        return Limits(can_unlock, receive_size(probe), bytes_max)


def begin_small(unconnected: socket.socket) -> None:
    """Make a socket, or those that it will accept, promise only a small window in the handshake.

    The lock is lifted, because the handshake of a locked socket rules out large windows for good.
    """
    if limits().can_unlock:
        unconnected.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BASE_BYTES // 2)
        unconnected.setsockopt(socket.SOL_SOCKET, _SO_BUF_LOCK, 0)


def receive_size(own: socket.socket) -> int:
    try:
        return own.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF)
    except _CLOSED:
        return BASE_BYTES


def lock_receive_size(own: socket.socket, size_bytes: int) -> int:
    """Returns the size that the kernel has taken. A full buffer drops what arrives, so TCP sends that again."""
    allowed = limits()
    with suppress(*_CLOSED):
        is_settable = size_bytes <= allowed.settable_bytes_max or not allowed.can_unlock
        if is_settable or size_bytes < receive_size(own):
            own.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size_bytes // 2)  # the kernel doubles it
        if not is_settable:
            _grow_by_low_water_mark(own, size_bytes)
        own.setsockopt(socket.IPPROTO_TCP, socket.TCP_WINDOW_CLAMP, size_bytes)
    return receive_size(own)


def _grow_by_low_water_mark(own: socket.socket, size_bytes: int) -> None:
    """The kernel makes room for the mark and its overhead. It estimates that, so a first step finds the factor."""
    own.setsockopt(socket.SOL_SOCKET, _SO_BUF_LOCK, 0)
    mark_bytes = size_bytes // 2
    own.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, mark_bytes)
    own.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, mark_bytes * size_bytes // receive_size(own))
    own.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 1)
    own.setsockopt(socket.SOL_SOCKET, _SO_BUF_LOCK, _RECEIVE_LOCK)


def limit_unsent(own: socket.socket, size_bytes: int) -> None:
    """The kernel still fills its last packet, with up to 64 KiB. The socket is writable below half of the size."""
    with suppress(*_CLOSED):
        own.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, size_bytes)


def discard_on_close(own: socket.socket) -> None:
    """Otherwise the kernel keeps the output of a closed socket, and charges it, while the peer does not read."""
    with suppress(*_CLOSED):
        own.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)


def held(own: socket.socket) -> SocketMemory:
    try:
        received, spare, sending = _MEMINFO.unpack(
            own.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, _MEMINFO.size)
        )
    except (*_CLOSED, struct.error):
        return SocketMemory()
    return SocketMemory(received and received + spare, sending)


def round_trip_s(own: socket.socket) -> float:
    """The shortest of the last minutes, so delayed acks and queues do not count. 0: the kernel does not tell."""
    try:
        (round_trip_us,) = _TCP_INFO.unpack(
            own.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        )
    except (*_CLOSED, struct.error):
        return 0.0
    return float(round_trip_us) / 1e6
