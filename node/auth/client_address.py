"""Classifies a client's IP address, for users who are kept to some addresses and for limits per client."""

import ipaddress
import re
from collections.abc import Iterable
from functools import lru_cache
from typing import Final, Self

UNTRUSTED_LOOPBACK_IP: Final = "127.255.255.254"
"""A link connects from here if it dials this machine for a user who may be anywhere. So it is no local client."""
FORWARDING_PREFIXES: Final = ("x-forwarded-", "x-original-", "x-envoy-")
CLIENT_HEADERS: Final = frozenset(
    {"x-forwarded-for", "x-original-forwarded-for", "forwarded-for", "x-envoy-external-address", "x-real-ip"}
    | {
        "x-client-ip",
        "client-ip",
        "true-client-ip",
        "cf-connecting-ip",
        "fastly-client-ip",
        "x-cluster-client-ip",
    }
)
"""Each has a list of the addresses from which a request has come."""
RFC_7239_HEADERS: Final = frozenset({"forwarded", "x-forwarded"})
FORWARDING_HEADERS: Final = CLIENT_HEADERS | RFC_7239_HEADERS | {"via"}
PRIVATE_NETWORKS: Final = tuple(
    map(
        ipaddress.ip_network,
        (
            "10.0.0.0/8",
            "172.16.0.0/12",
            "192.168.0.0/16",
            "100.64.0.0/10",
            "169.254.0.0/16",
            "fc00::/7",
            "fe80::/10",
        ),
    )
)
"""Those of RFC 1918, 6598 and 4193, and the link-local ones. Python's `is_private` has other networks."""
PRIVATE_DOMAINS: Final = (".localhost", ".local", ".internal", ".home.arpa")
"""Nobody can register a name below these."""
_FOR_PARAMETER: Final = re.compile(r"(?:^|[;,])\s*for\s*=([^;,]*)", re.IGNORECASE)


HOPS_MAX: Final = 2
"""Some load balancers name themselves after their client."""
HOP_CHARS_MAX: Final = 64

type Route = tuple[str, ...]
"""The network of a socket, and then `HOPS_MAX` that proxies name, from the nearest on; "" where they name none.

Anybody can make up all but the first. So a route decides who goes first, and never who may do what.
"""


class ForwardedAddress(str):
    """The address of a socket, with the `hops` that the headers of its request name."""

    __slots__ = ("hops",)
    hops: tuple[str, ...]

    def __new__(cls, address: str, hops: Iterable[str] = ()) -> Self:
        self = super().__new__(cls, address)
        self.hops = tuple(hops)
        return self


class RelayedAddress(ForwardedAddress):
    """The address of a proxy or a browser that acts for somebody who is not known to be in a private network."""

    __slots__ = ()


def route_of(address: str) -> Route:
    hops = address.hops if isinstance(address, ForwardedAddress) else ()
    return (network_of(address), *hops, *[""] * (HOPS_MAX - len(hops)))


def hops_of(headers: Iterable[tuple[str, str]]) -> list[str]:
    """The networks that a forwarded request has come through, from the nearest on.

    One header counts, because a proxy passes on those that it does not set itself.
    """
    clients = _clients_by_header(headers)
    named = clients.get("x-forwarded-for") or clients.get("x-real-ip") or clients.get("forwarded", [])
    return [network_of(each[:HOP_CHARS_MAX]) for each in reversed(named[-HOPS_MAX:])]


@lru_cache(maxsize=256)  # each connection asks several times, and parsing is slow
def is_loopback(host: str | None) -> bool:
    """Whether an address is this machine's own, also where an IPv6 socket took an IPv4 connection."""
    if host and ":" not in host and "127." not in host:  # a fleet has more addresses than the cache
        return False
    address = _parse(host or "")
    return address is not None and address.is_loopback and str(address) != UNTRUSTED_LOOPBACK_IP


def is_private(host: str) -> bool:
    """Whether an address is this machine's own, or in one of `PRIVATE_NETWORKS`."""
    address = _parse(host)
    return address is not None and (is_loopback(host) or any(address in each for each in PRIVATE_NETWORKS))


def has_only_private_clients(headers: Iterable[tuple[str, str]]) -> bool:
    """Whether the headers of a forwarded request name its client, and no address that is not private.

    A client can add addresses, but it cannot remove the one that the proxy states.
    """
    clients = [each for named in _clients_by_header(headers).values() for each in named]
    return bool(clients) and all(map(is_private, clients))


def _clients_by_header(headers: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    clients: dict[str, list[str]] = {}
    for name, value in headers:
        if name.lower() in CLIENT_HEADERS:
            named = value.split(",")
        elif name.lower() in RFC_7239_HEADERS:
            named = _FOR_PARAMETER.findall(value)
        else:
            continue
        clients.setdefault(name.lower(), []).extend(_strip_port(each.strip(' \t"')) for each in named)
    return clients


def may_be_foreign_page(host_name: str, headers: Iterable[tuple[str, str]]) -> bool:
    """Whether a browser may send this request for a site that has pointed its name at the node (DNS rebinding).

    The origin and the referrer do not tell: a page can read without them, and libraries send an origin too. But a page
    can only change `Accept-Language`, and not remove it. Nor can it add `Sec-Fetch-Mode`, which a browser sends only
    over TLS, where the certificate proves the name, or to localhost. The `fetch` of Node.js sends both headers.
    """
    if "." not in host_name or host_name.endswith(PRIVATE_DOMAINS) or _parse(host_name) is not None:
        return False
    values = {name.lower(): value for name, value in headers}
    is_browser = "accept-language" in values or "Gecko" in values.get("user-agent", "")
    return is_browser and "sec-fetch-mode" not in values


def is_forwarding_header(name: str) -> bool:
    """Whether a header of HTTP shows that a proxy is the one who connects."""
    return name.lower() in FORWARDING_HEADERS or name.lower().startswith(FORWARDING_PREFIXES)


def network_of(host: str) -> str:
    """The addresses among which one machine can choose: an IPv6 network of 64 bits, or one IPv4 address."""
    if host.replace(".", "").isdigit():
        return host
    if (address := _parse(host)) is None:
        return host
    if isinstance(address, ipaddress.IPv4Address):
        return str(address)
    return str(ipaddress.IPv6Network((address, 64), strict=False))


def _parse(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """An address of IPv6 may have brackets and the name of an interface, or stand for one of IPv4."""
    try:
        address = ipaddress.ip_address(host.strip("[]").partition("%")[0])
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


def _strip_port(client: str) -> str:
    has_port = client.count(":") == 1 or "]:" in client
    return client.rpartition(":")[0] if has_port else client
