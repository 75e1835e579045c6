"""A TCP probe of a peer's port, before connecting: gRPC tells a refusal from silence only in the text of an error."""

import asyncio
import enum
import errno

CONNECT_TIMEOUT_MS = 2_000
"""For the probe, and for the connection of gRPC. With longer round trips a cluster is of no use."""

_NO_SUCH_NETWORK = frozenset({errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL, errno.ENETUNREACH})


class ProbeResult(enum.Enum):
    """`UNUSABLE`: this machine has no route to such an address, as to IPv6 if it has only IPv4."""

    OPEN = enum.auto()
    REFUSED = enum.auto()
    SILENT = enum.auto()
    UNUSABLE = enum.auto()


async def probe_port(address: str, port: int) -> ProbeResult:
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_MS / 1000):
            _, writer = await asyncio.open_connection(address, port)
    except ConnectionRefusedError:
        return ProbeResult.REFUSED
    except OSError as error:
        return ProbeResult.UNUSABLE if error.errno in _NO_SUCH_NETWORK else ProbeResult.SILENT
    ends = [writer.get_extra_info(name) for name in ("sockname", "peername")]
    writer.transport.abort()
    # TCP self-connect: if nobody listens on the port, the kernel may assign it to the connecting socket.
    return ProbeResult.REFUSED if ends[0] == ends[1] else ProbeResult.OPEN
