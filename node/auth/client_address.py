"""Classifies a client's IP address, for loopback-only users and for limits per client."""

import ipaddress
from functools import lru_cache
from typing import Final

UNTRUSTED_LOOPBACK_IP: Final = "127.255.255.254"
"""A link connects from here if it dials this machine for a user who may be anywhere. So it is no local client."""
FORWARDING_PREFIXES: Final = ("x-forwarded-", "x-original-", "x-envoy-")
FORWARDING_HEADERS: Final = frozenset(
    {"forwarded", "forwarded-for", "x-forwarded", "via", "x-real-ip", "x-client-ip", "client-ip"}
    | {"true-client-ip", "cf-connecting-ip", "fastly-client-ip", "x-cluster-client-ip"}
)


@lru_cache(maxsize=256)  # each connection asks several times, and parsing is slow
def is_loopback(host: str | None) -> bool:
    """Whether an address is this machine's own, also where an IPv6 socket took an IPv4 connection."""
    if host and ":" not in host and "127." not in host:  # a fleet has more addresses than the cache
        return False
    try:
        address = ipaddress.ip_address(_strip_brackets_and_zone(host or ""))
    except ValueError:
        return False
    address = getattr(address, "ipv4_mapped", None) or address
    return address.is_loopback and str(address) != UNTRUSTED_LOOPBACK_IP


def is_forwarding_header(name: str) -> bool:
    """Whether a header of HTTP shows that a proxy is the one who connects."""
    return name.lower() in FORWARDING_HEADERS or name.lower().startswith(FORWARDING_PREFIXES)


def network_of(host: str) -> str:
    """The addresses among which one machine can choose: an IPv6 network of 64 bits, or one IPv4 address."""
    if host.replace(".", "").isdigit():
        return host
    try:
        address = ipaddress.ip_address(_strip_brackets_and_zone(host))
    except ValueError:
        return host
    if isinstance(address, ipaddress.IPv4Address):
        return str(address)
    if address.ipv4_mapped is not None:
        return str(address.ipv4_mapped)
    return str(ipaddress.IPv6Network((address, 64), strict=False))


def _strip_brackets_and_zone(host: str) -> str:
    """An IPv6 address without brackets and without the name of an interface."""
    return host.strip("[]").partition("%")[0]
