"""Encodes messages for a client that has asked for something of its own: topic aliases, or small packets."""

from collections.abc import Sequence
from typing import Final

from node.protocols.mqtt.message import Header
from node.protocols.mqtt.wire.publishes import Variant, template, with_packet_ids

ALIASED_TOPIC_SIZE_MAX: Final = 256
"""Characters in a topic that gets an alias. The connection keeps it for as long as it lasts."""
_ALIAS_OVERHEAD_BYTES_MAX: Final = 5
"""What an alias adds to a packet: its property, and a byte in each of two lengths."""


class Aliases:
    """The topic aliases toward one client. The first topics get one, and keep it."""

    __slots__ = ("_by_topic", "_count_max")

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._by_topic: dict[str, int] = {}

    def assign(self, topic: str) -> tuple[int, bool]:
        """The alias of a topic or 0, and whether the client knows it already."""
        alias = self._by_topic.get(topic)
        if alias is not None:
            return alias, True
        if len(self._by_topic) == self._count_max or len(topic) > ALIASED_TOPIC_SIZE_MAX:
            return 0, False
        alias = self._by_topic[topic] = len(self._by_topic) + 1
        return alias, False


def encode_publishes(
    header: Header,
    payloads: Sequence[bytes],
    packet_ids: Sequence[int],
    variant: Variant,
    *,
    largest_bytes: int,
    packet_bytes_max: int,
    aliases: Aliases | None,
) -> tuple[bytes, Sequence[int]]:
    """The packets that the client can take, and the packet ids of the others: 0 for each at QoS 0.

    Args:
        largest_bytes: of these packets, without an alias.
    """
    if largest_bytes > packet_bytes_max:
        fitting, skipped = [], []
        for payload, packet_id in zip(
            payloads, packet_ids if variant[1] else [0] * len(payloads), strict=True
        ):
            packet = _encode(header, (payload,), (packet_id,), variant, 0)
            if len(packet) <= packet_bytes_max:
                fitting.append(packet)
            else:
                skipped.append(packet_id)
        return b"".join(fitting), skipped
    has_space = largest_bytes + _ALIAS_OVERHEAD_BYTES_MAX <= packet_bytes_max
    alias, is_known = aliases.assign(header.topic) if aliases and payloads and has_space else (0, False)
    if not alias:
        return _encode(header, payloads, packet_ids, variant, 0), ()
    nameless = Header("", properties=header.properties)
    if is_known:
        return _encode(nameless, payloads, packet_ids, variant, alias), ()
    first = _encode(header, payloads[:1], packet_ids[:1], variant, alias)
    return first + _encode(nameless, payloads[1:], packet_ids[1:], variant, alias), ()


def _encode(
    header: Header, payloads: Sequence[bytes], packet_ids: Sequence[int], variant: Variant, alias: int
) -> bytes:
    pieces = template(header, payloads, variant, alias)[0]
    return with_packet_ids(pieces, packet_ids) if variant[1] else pieces[0]
