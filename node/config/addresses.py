"""The addresses in the settings: where a node listens, and where it finds the others."""

import ipaddress
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple, cast

NAME_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")
"""The name of a node or of a cluster."""
Network = ipaddress.IPv4Network | ipaddress.IPv6Network


class Address(NamedTuple):
    """A host and a port to listen on or to connect to."""

    host: str
    port: int

    def __str__(self) -> str:
        """Format as the user writes it, with brackets around an IPv6 address."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_wildcard(self) -> bool:
        """Whether a listener at this address accepts connections on all interfaces."""
        try:
            return ipaddress.ip_address(self.host).is_unspecified
        except ValueError:
            return False

    def may_collide(self, other: Address) -> bool:
        """Whether two listeners may need the same socket. A name may stand for any address."""
        if self.port != other.port:
            return False
        try:
            is_same_host = ipaddress.ip_address(self.host) == ipaddress.ip_address(other.host)
        except ValueError:
            return True
        return is_same_host or self.is_wildcard or other.is_wildcard


class ListenAddresses(tuple[Address, ...]):
    """The addresses, at least one, at which a node serves one protocol. It names the first one to its tools."""

    __slots__ = ()

    def __str__(self) -> str:
        return ",".join(map(str, self))

    @property
    def host(self) -> str:
        return self[0].host

    @property
    def port(self) -> int:
        return self[0].port


class Member(NamedTuple):
    """One node of the cluster as the configuration lists it."""

    name: str
    address: Address


def parse_address(value: object) -> Address:
    """Read `host:port`, `[v6]:port` or a bare port (on 127.0.0.1). Raises ValueError with the reason."""
    if isinstance(value, Address):
        return value
    text = str(value).strip()
    host, colon, port = text.rpartition(":")
    if not colon:
        host = "127.0.0.1"
    host = host.removeprefix("[").removesuffix("]")
    if not host or not port.isascii() or not port.isdigit() or not 0 < int(port) < 65536:
        raise ValueError(f"{text!r} is not host:port")
    return Address(host, int(port))


def parse_addresses(value: object) -> tuple[Address, ...]:
    """Read `host:port,host:port`, or a list of such items. Raises ValueError with the reason."""
    items = value if isinstance(value, list | tuple) else str(value).split(",")
    return tuple(dict.fromkeys(parse_address(item) for item in items if str(item).strip()))


def parse_listen_addresses(value: object) -> ListenAddresses:
    """As `parse_addresses`, but without those that a wildcard on the same port covers. Raises ValueError."""
    addresses = (value,) if isinstance(value, Address) else parse_addresses(value)
    if not addresses:
        raise ValueError(f"{value!r} is not host:port")
    wildcards = {each.port: each for each in reversed(addresses) if each.is_wildcard}
    return ListenAddresses(dict.fromkeys(wildcards.get(each.port, each) for each in addresses))


def parse_networks(value: object) -> tuple[Network, ...]:
    """Read `10.0.0.0/8,::1`, or a list of such items. Raises ValueError with the reason."""
    items = value if isinstance(value, list | tuple) else str(value).split(",")
    return tuple(_parse_network(text) for item in items if (text := str(item).strip()))


def _parse_network(text: str) -> Network:
    try:
        return ipaddress.ip_network(text, strict=False)
    except ValueError:
        raise ValueError(f"{text!r} is not an IP address or a network such as 10.0.0.0/8") from None


def parse_peers(value: object) -> tuple[Member, ...]:
    """Read `n1=host:port,n2=host:port`, a list of such items or a table; sorted by name. Raises ValueError."""
    items: Sequence[object]
    if isinstance(value, Mapping):
        items = [f"{name}={address}" for name, address in value.items()]
    else:
        items = value.split(",") if isinstance(value, str) else cast("Sequence[object]", value)
    peers: dict[str, Member] = {}
    for item in items:
        peer = item if isinstance(item, Member) else _parse_peer(str(item))
        if peer is None:
            continue
        if peer.name in peers:
            raise ValueError(f"{peer.name!r} is listed twice")
        peers[peer.name] = peer
    return tuple(peers[name] for name in sorted(peers))


def _parse_peer(text: str) -> Member | None:
    if not text.strip():
        return None
    name, equals, address = text.partition("=")
    if not equals or not NAME_PATTERN.fullmatch(name.strip()):
        raise ValueError(f"{text.strip()!r} is not name=host:port")
    return Member(name.strip(), parse_address(address))
