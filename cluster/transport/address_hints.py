"""Address hints: a header that gives a caller the IP addresses from which the other nodes have connected.

After all pods have restarted, DNS may know only one of them. The two others both reach that one, and the later of
them learns there where the earlier is (dialer.py). A release that does not know the header ignores it.
"""

from collections.abc import Mapping

from cluster.transport.resolver import is_ip_address

HINTS_KEY = "callers-bin"


def encode_hints(addresses: Mapping[int, str]) -> bytes:
    """The value of the header, such as `1=10.0.0.4,3=fd00::7`."""
    return ",".join([f"{node}={address}" for node, address in addresses.items()]).encode()


def decode_hints(value: bytes) -> dict[int, str]:
    """The address of each node that the header names. Anything but a number with an IP address is left out."""
    items = [item.partition("=") for item in value.decode("ascii", "replace").split(",")]
    return {
        int(node): address
        for node, _, address in items
        if node.isdigit() and len(node) < 10 and is_ip_address(address)
    }
