"""What a queue remembers of a publish with an x-dedup-id, so that it drops resends and nothing else (ADR 87).

A consumer that publishes a message again copies its id too. So each delivery of such a message has a stamp, which names
the stored message. A publish that brings a stamp along is a *copy*. It is a new message, and only its own resends are
duplicates. Any other publish is known by its id alone, unless a framework has marked it as a later step of its task.
"""

import hashlib
import struct
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Final
from zlib import crc32

from node.message import codec
from node.message.content_header import DEDUP_ID_HEADER, ORIGINAL, STAMP_HEADER
from node.message.field_types import FieldValue, Reader, Table
from node.message.records import Record
from node.message.republish import PER_DELIVERY_HEADERS

Address = tuple[bytes, bytes]
"""An exchange and a routing key."""

PLACE_BYTES: Final = 8
ATTEMPT_COUNTERS: Final = {
    "retries": "task",  # Celery
    "_retries": "task_name",  # Taskiq
    "X-Taskiq-requeue": "task_name",
    "MT-Redelivery-Count": "MT-Redelivery-Count",  # MassTransit
}
"""These frameworks can build the headers of a retry from the body, which has no stamp. With each counter stands the
header that shows the framework, because an application's own `retries` may count its resends."""

_PER_ATTEMPT_HEADERS: Final = frozenset(
    (
        *PER_DELIVERY_HEADERS,
        ORIGINAL.decode(),
        "x-stream-offset",
        *("x-shovelled", "x-opt-shovelled-by", "x-opt-shovel-type", "x-opt-shovel-name"),
        *("traceparent", "tracestate", "x-opt-traceparent"),
        *("spring_listener_return_correlation", "spring_returned_message_correlation"),
        *("x-dotnet-pub-seq-no", "NServiceBus.Transport.RabbitMQ.ConfirmationId"),
    )
)
"""These can differ between a copy and its resend. A missing name costs a duplicate, and never a message."""
_compared_properties: Final = attrgetter(
    "content_type",
    "content_encoding",
    "correlation_id",
    "reply_to",
    "type",
    "app_id",
    "priority",
    "expiration",
)
"""Not `message_id` and `timestamp`, which JMS, aio-pika and others set anew for each attempt."""
_STAMP_FIELD: Final = b"S" + struct.pack(">I", 8 + 2 * PLACE_BYTES) + b"%08x%016x"
_ADDRESS_MARK: Final = b"@"
"""A link adds two digests to a stamp, each after this mark: of the copy's original address, and of its new one."""
_PLACE_MASK: Final = (1 << 8 * PLACE_BYTES) - 1
_ID_NAME, _STAMP_NAME = DEDUP_ID_HEADER.decode(), STAMP_HEADER.decode()


def id_of(value: FieldValue) -> bytes:
    """An x-dedup-id: text, bytes, or the digits of an integer. Empty for any other value, which RabbitMQ accepts."""
    if isinstance(value, str):
        return value.encode("utf-8", "surrogateescape")
    if isinstance(value, int) and not isinstance(value, bool):
        return b"%d" % value
    return bytes(value) if isinstance(value, bytes) else b""


def with_stamps(data: bytes, offset: int, places: Sequence[int], header_bytes_max: int) -> bytes:
    """A record for each of the places, with a stamp if it has an id. `header_bytes_max`: see `codec.with_header`.

    A stamp is ASCII text, which every client can copy: a checksum of the id, and the place.
    """
    tagged_ids = codec.header_values(data, offset, len(places), DEDUP_ID_HEADER)
    ids = [each and (each[5:] if each[0] in b"Sx" else id_of(Reader(each).value())) for each in tagged_ids]
    stamps = [
        each and _STAMP_FIELD % (crc32(each), place & _PLACE_MASK)
        for each, place in zip(ids, places, strict=True)
    ]
    return codec.with_header(
        data, offset, len(places), STAMP_HEADER, stamps, header_bytes_max=header_bytes_max
    )


def is_copy(headers: Table) -> bool:
    """Whether they have the stamp of their id. A consumer that gives its message another id makes a new start."""
    if _STAMP_NAME not in headers:
        return False
    return id_of(headers[_STAMP_NAME]).startswith(b"%08x" % crc32(id_of(headers.get(_ID_NAME))))


def stamp_as_copy(headers: Table, passage: int) -> None:
    """For a message that may come round again without a new stamp: a dead letter, or one that a link has met before.

    `passage` tells this round from earlier ones, and is the same for each delivery of the message in this round.
    """
    if dedup_id := id_of(headers.get(_ID_NAME)):
        place = _digest((id_of(headers.get(_STAMP_NAME)), passage))[:PLACE_BYTES]
        headers[_STAMP_NAME] = f"{crc32(dedup_id):08x}{place.hex()}"


def stamp_dead_letter(headers: Table) -> None:
    """For a link. A dead letter is no resend of its message, but RabbitMQ and release 1.1 give it no stamp."""
    if "x-death" in headers and not is_copy(headers):
        stamp_as_copy(headers, 0)


def record_original_address(headers: Table, *, original: Address, new: Address) -> None:
    """For a link that gives a copy a `new` address but no new stamp.

    At the new address, queues know the copy by its original one. So two copies that differ only in their address stay
    two, and one copy that comes by several paths stays one.
    """
    if is_copy(headers):
        stamp, address = _stamp_and_address(headers, original)
        marked = _ADDRESS_MARK.join((stamp, address, _address_digest(new)))
        headers[_STAMP_NAME] = marked.decode("utf-8", "surrogateescape")


def _stamp_and_address(headers: Table, address: Address) -> tuple[bytes, bytes]:
    """A copy's stamp as it was delivered, and what stands for its address when it is published at `address`.

    A copy that is not where the last link sent it may have been published again, by a consumer that got no new stamp.
    So the present address counts beside the first one. Those in between do not, or a ring would never rest.
    """
    stamp, _, marks = id_of(headers[_STAMP_NAME]).partition(_ADDRESS_MARK)
    known, _, expected = marks.partition(_ADDRESS_MARK)
    present = _address_digest(address)
    return stamp, known if present == expected else known[: len(present)] + present


def _address_digest(address: Address) -> bytes:
    return _digest(address)[:PLACE_BYTES].hex().encode()


def id_of_step(dedup_id: bytes, headers: Table) -> bytes:
    """The id of a publish that is no copy. That of a task's first attempt is the x-dedup-id itself."""
    marks = [
        (name, count)
        for name, sign in ATTEMPT_COUNTERS.items()
        if name in headers and sign in headers and (count := id_of(headers[name])) not in (b"", b"0")
    ]
    if (
        "task" in headers
    ):  # Celery gives the headers of a group to its members, and a callback's to its own tasks
        if (task := id_of(headers["task"])).startswith(b"celery."):
            marks.append(("task", task))
        if member := id_of(headers.get("group_index")):
            marks.append(("group_index", member))
    return _digest((dedup_id, marks)) if marks else dedup_id


def id_of_copy(record: Record, unmapped_fields: Callable[[Table], object]) -> bytes:
    """A consumer can make several messages of one delivery. So their content counts too, beside the stamp.

    `unmapped_fields` finds in the headers what only the publisher's protocol can read.
    """
    properties = record.properties
    headers = properties.headers or {}
    kept = {name: value for name, value in headers.items() if name not in _PER_ATTEMPT_HEADERS}
    exchange, key = [
        name.encode("utf-8", "surrogateescape") for name in (record.exchange, record.routing_key)
    ]
    stamp, address = _stamp_and_address(headers, (exchange, key))
    fields = (_compared_properties(properties), unmapped_fields(headers))
    return _digest((stamp, address, *fields, _sorted(kept)), record.body)


def _sorted(value: object) -> object:
    """Clients in Go and Java write the fields of a table in any order."""
    if isinstance(value, dict):
        return [(name, _sorted(value[name])) for name in sorted(value)]
    return tuple(map(_sorted, value)) if isinstance(value, (list, tuple)) else value


def _digest(head: object, body: bytes = b"") -> bytes:
    """Queues store it, so a change here makes them miss the resends of what they already have."""
    digest = hashlib.sha256(ascii(head).encode())
    digest.update(body)
    return digest.digest()
