"""Classifies a client's IP address, for loopback-only users and for limits per client."""

import ipaddress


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
