"""Whether a client is on this machine, and a log of the clients that were not let in."""

import ipaddress
import logging
import time
from collections.abc import Callable

from cluster.rate_limited_log import RateLimitedLog

logger = logging.getLogger(__name__)

PERIOD_S = 60.0
NAME_CHARS_MAX = 100
PROXY_SIGNATURES = (b"PROXY ", b"\r\n\r\n\x00\r\nQUIT\n")
"""How a header of the PROXY protocol begins, in version 1 and in version 2."""
UNTRUSTED_PROXY = (
    "it sends a PROXY protocol header: if it is a proxy of yours, add its address to proxy_protocol_from"
)


def is_loopback(host: str | None) -> bool:
    """Whether an address is this machine's own, also where an IPv6 socket took an IPv4 connection."""
    try:
        address = ipaddress.ip_address(_bare(host or ""))
    except ValueError:
        return False
    return (getattr(address, "ipv4_mapped", None) or address).is_loopback


def network_of(host: str) -> str:
    """The addresses among which one machine can choose: an IPv6 network of 64 bits, or one IPv4 address."""
    try:
        address = ipaddress.ip_address(_bare(host))
    except ValueError:
        return host
    if isinstance(address, ipaddress.IPv4Address):
        return str(address)
    if address.ipv4_mapped is not None:
        return str(address.ipv4_mapped)
    return str(ipaddress.IPv6Network((address, 64), strict=False))


def _bare(host: str) -> str:
    """An IPv6 address without brackets and without the name of an interface."""
    return host.strip("[]").partition("%")[0]


class RejectionLog:
    """Rate-limited log of who was refused, and why. Args: what: is refused, in the plural."""

    def __init__(self, what: str, now_s: Callable[[], float] = time.monotonic) -> None:
        self._log = RateLimitedLog(logger, f"refused {what}", PERIOD_S, now_s)

    def log(self, who: str, reason: str) -> None:
        self._log.warn(f"refused {who}: {reason}")


class FailedLoginLog(RejectionLog):
    """Logins that were refused, and clients that did not come as far as that."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        super().__init__("logins", now_s)

    def note(self, user: str, address: str, reason: str) -> None:
        """A login was refused. Without a user, the client was refused before it named one."""
        who = f"user {user[:NAME_CHARS_MAX]!r}" if user else "a client"
        self.log(f"{who} from {address}", reason)
