"""Whether somebody listens at an IP address. A node asks this before it connects to a peer.

gRPC tells a refusal from silence only in the text of an error.
"""

import asyncio
import enum
import errno

CONNECT_TIMEOUT_MS = 2_000
"""For the probe, and for the hello. With longer round trips a cluster is of no use."""

_NO_SUCH_NETWORK = frozenset({errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL, errno.ENETUNREACH})


class ProbeResult(enum.Enum):
    """What a probe found. `UNUSABLE`: this machine has no way to such an address, as to IPv6 if it has only IPv4."""

    OPEN = enum.auto()
    REFUSED = enum.auto()
    SILENT = enum.auto()
    UNUSABLE = enum.auto()


async def probe_port(address: str, port: int) -> ProbeResult:
    """Try to connect to an IP address."""
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_MS / 1000):
            _, writer = await asyncio.open_connection(address, port)
    except ConnectionRefusedError:
        return ProbeResult.REFUSED
    except OSError as error:
        return ProbeResult.UNUSABLE if error.errno in _NO_SUCH_NETWORK else ProbeResult.SILENT
    ends = [writer.get_extra_info(name) for name in ("sockname", "peername")]
    writer.transport.abort()
    # The kernel may give the port, if nobody listens on it, to the very socket that connects. The socket then meets
    # itself.
    return ProbeResult.REFUSED if ends[0] == ends[1] else ProbeResult.OPEN
