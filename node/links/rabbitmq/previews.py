"""What AMQP 1.0 has shown of some messages of a queue, until AMQP 0-9-1 delivers them. It keeps no bodies.

Messages have no identity, so they are matched by route and body, and **twins**, which share these, by their order.
"""

from collections import Counter, defaultdict, deque
from collections.abc import Sequence
from hashlib import blake2b
from typing import Final, NamedTuple

from node.links.ends import Message
from node.links.rabbitmq.messages import EncodedMessage, keep_original
from node.message.content_header import header_fields, is_valid_header, with_header_fields
from node.message.properties import decode_header, encode_header
from node.protocols.amqp10.wire import encoded
from node.protocols.amqp10.wire.field_values import to_field

DELIVERY_COUNT_HEADERS: Final = (b"x-delivery-count", b"x-acquired-count")
"""A quorum queue adds one of these to a message that has come back."""
_PREVIEW_OVERHEAD_BYTES: Final = 1_000
"""The memory of a preview beside its original."""

_Key = tuple[bytes, bytes, bytes]


class _Preview(NamedTuple):
    original: bytes
    is_redelivered: bool
    counts: list[tuple[bytes, bytes]]


class Previews:
    def __init__(self) -> None:
        self.size_bytes = 0
        self._previews_by_key: defaultdict[_Key, deque[_Preview]] = defaultdict(deque)

    def add(self, seen: EncodedMessage) -> None:
        counts: list[tuple[bytes, bytes]] = [
            (name, tagged)
            for name in DELIVERY_COUNT_HEADERS
            if name in seen.annotations and (tagged := to_field(seen.annotations[name]))
        ]
        preview = _Preview(seen.original, not encoded.NULLABLE_BOOLEANS.get(seen.header[3]), counts)
        self._previews_by_key[_key(*seen.route(b""), seen.body)].append(preview)
        self.size_bytes += _PREVIEW_OVERHEAD_BYTES + len(seen.original)

    def forget_ambiguous(self, messages: Sequence[Message]) -> bool:
        """These are all that will come. If one of several twins is missing, nothing tells which: returns True."""
        arrived = Counter([_key(each.exchange, each.routing_key, each.body) for each in messages])
        unsure = [
            key
            for key, twins in self._previews_by_key.items()
            if 0 < arrived[key] < len(twins) and len({each.original for each in twins}) > 1
        ]
        for key in unsure:
            del self._previews_by_key[key]
        return bool(unsure)

    def complete(self, message: Message) -> bool:
        """Give a message its original, and undo the traces of its preview. False: there was none."""
        twins = self._previews_by_key.get(_key(message.exchange, message.routing_key, message.body))
        if not twins or not is_valid_header(message.header):
            return False
        preview = twins.popleft()
        fields = header_fields(message.header)
        # AMQP 1.0 shows each dead letter as redelivered. Only a quorum queue tells that its preview was the first.
        is_first_count = not preview.counts and any(name in DELIVERY_COUNT_HEADERS for name, _ in fields)
        message.is_redelivered = preview.is_redelivered and not is_first_count
        if restored := [each for each in fields if each[0] not in DELIVERY_COUNT_HEADERS] + preview.counts:
            message.header = with_header_fields(message.header, restored)
        elif fields:
            size_bytes, properties = decode_header(message.header)
            properties.headers = None
            message.header = encode_header(size_bytes, properties)
        keep_original(message, preview.original)
        return True


def _key(exchange: bytes, routing_key: bytes, body: bytes) -> _Key:
    return exchange, routing_key, blake2b(body, digest_size=16).digest()
