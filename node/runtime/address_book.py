"""Where a node reaches the other members, and which address it gives them for itself."""

import asyncio
import contextlib
import ipaddress
import socket
from collections.abc import Iterable

from cluster.roster import Member, Roster
from cluster.transport.resolver import Resolver, is_ip_address
from cluster.transport.seeds import LOOKUP_TIMEOUT_S
from node.config.addresses import Address, parse_address
from node.config.settings import Config


class AddressBook:
    """Chooses the address of each member: the first of these that it has.

    1. Its entry in this node's `peers`, which may lead through a proxy or NAT; but not an address that it has left.
    2. What it has announced in a handshake. A member that has moved cannot change the roster before it is reached.
    3. Its address in the roster.
    """

    def __init__(self, config: Config) -> None:
        self._config = config
        self._configured = {peer.name: str(peer.address) for peer in config.peers}
        self._announced: dict[
            int, tuple[str, str]
        ] = {}  # node -> (its address in the roster then, the new one)

    def announce(self, roster: Roster, node: int, address: str) -> None:
        if address and node in roster.members:
            self._announced[node] = (roster.members[node].profile.address, address)

    def peers(self, roster: Roster, own: int) -> dict[int, Address]:
        """The other members whose addresses are known."""
        self._announced = {node: each for node, each in self._announced.items() if node in roster.members}
        addresses = {}
        for node, member in roster.members.items():
            if node != own:
                with contextlib.suppress(ValueError):
                    addresses[node] = parse_address(self._dial_address_of(roster, member))
        return addresses

    def seeds(self, roster: Roster | None = None) -> list[Address]:
        """The configured addresses, but for the peers that a roster accounts for."""
        peers = [peer for peer in self._config.peers if roster is None or roster.named(peer.name) is None]
        return [*[peer.address for peer in peers], *self._config.seeds]

    def _dial_address_of(self, roster: Roster, member: Member) -> str:
        listed = member.profile.address
        replaced, announced = self._announced.get(member.id, ("", ""))
        current = announced if announced and replaced == listed else listed
        # A profile without a store is not the member's own word, but comes from somebody's `peers`.
        left = (*member.former_addresses, listed) if member.profile.store else ()
        has_predecessor = any(tombstone.name == member.name for tombstone in roster.tombstones)
        configured = self._configured.get(member.name)
        return current if configured is None or configured in left or has_predecessor else configured


def route_hint_hosts(roster: Roster, hosts: Iterable[str]) -> list[str]:
    """Of the hosts in a roster. That a single node has used loopback does not say where others would reach it."""
    return [host for host in hosts if not (roster.is_one_node and is_loopback(host))]


async def advertised_address(config: Config, others: Iterable[str]) -> Address:
    """The address at which the other nodes reach this one. `others` are hosts of theirs, the most telling first."""
    in_peers = next((peer.address for peer in config.peers if peer.name == config.name), None)
    address = config.advertise or in_peers or config.cluster
    if not address.is_wildcard:
        return address
    routed = next(filter(None, map(source_ip, filter(is_ip_address, others))), "")
    return Address(routed or await _own_host(), address.port)


def source_ip(target: str) -> str:
    """The IP address from which this machine would connect to another; empty without a route. Nothing is sent."""
    family = socket.AF_INET6 if ":" in target else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((target, 9))
            return str(probe.getsockname()[0])
    except OSError:
        return ""


def is_loopback(host: str) -> bool:
    return host == "localhost" or (is_ip_address(host) and ipaddress.ip_address(host).is_loopback)


async def _own_host() -> str:
    """The IP address of the host name, which in a container only the container itself may know; else the name."""
    name, resolved = socket.gethostname(), asyncio.Event()
    resolver = Resolver(name, resolved.set)
    resolver.refresh()
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(resolved.wait(), LOOKUP_TIMEOUT_S)
    usable = [
        ip for ip in resolver.addresses if not is_loopback(ip) and not ipaddress.ip_address(ip).is_link_local
    ]
    return usable[0] if usable else name
