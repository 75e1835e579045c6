"""The id by which release 1.2 knew a publish with an x-dedup-id.

Queues may still remember such ids in data of that release, so no byte of them can change. Mostly it was
the x-dedup-id itself, but copies and the later steps of some frameworks had digests.
"""

import hashlib
from operator import attrgetter
from typing import Final

from node.message.field_types import Table
from node.message.identity import COMPARED_PROPERTIES, Address, id_of, stamp_and_address
from node.message.identity import PER_ATTEMPT_HEADERS as IGNORED_HEADERS
from node.message.properties import decode_header

_SIGNS_BY_COUNTER: Final = {
    "retries": "task",
    "_retries": "task_name",
    "X-Taskiq-requeue": "task_name",
    "MT-Redelivery-Count": "MT-Redelivery-Count",
}
_SIGNS: Final = frozenset(_SIGNS_BY_COUNTER.values())
_UNMAPPED_FIELDS: Final = 4
_AMQP10_NULL: Final = b"\x40"
_compared_properties: Final = attrgetter(*COMPARED_PROPERTIES)


def former_id(dedup_id: bytes, headers: Table) -> bytes:
    """Of a publish that is no copy."""
    if _SIGNS.isdisjoint(headers):
        return dedup_id
    marks = [
        (name, count)
        for name, sign in _SIGNS_BY_COUNTER.items()
        if name in headers and sign in headers and (count := id_of(headers[name])) not in (b"", b"0")
    ]
    if "task" in headers:
        if (task := id_of(headers["task"])).startswith(b"celery."):
            marks.append(("task", task))
        if member := id_of(headers.get("group_index")):
            marks.append(("group_index", member))
    return _digest((dedup_id, marks)) if marks else dedup_id


def former_id_of_copy(address: Address, header: bytes, unmapped: list[bytes], body: bytes) -> bytes:
    """The arguments are those of `content_of`."""
    properties = decode_header(header)[1]
    headers = properties.headers or {}
    kept = {name: value for name, value in headers.items() if name not in IGNORED_HEADERS}
    fields = unmapped[:_UNMAPPED_FIELDS]
    if fields.count(_AMQP10_NULL) == _UNMAPPED_FIELDS:
        fields = []
    head = (*stamp_and_address(headers, address), _compared_properties(properties), fields, _plain(kept))
    return _digest(head, body)


def _plain(value: object) -> object:
    """Sorted, and of built-in types alone, so that the `repr` of no class of ours reaches the digest."""
    if isinstance(value, dict):
        return [(name, _plain(value[name])) for name in sorted(value)]
    if isinstance(value, (list, tuple)):
        return tuple(map(_plain, value))
    if isinstance(value, int) and not isinstance(value, bool):
        return int(value)
    if isinstance(value, float):
        return float(value)
    return bytes(value) if isinstance(value, bytes) else value


def _digest(head: object, body: bytes = b"") -> bytes:
    digest = hashlib.sha256(ascii(head).encode())
    digest.update(body)
    return digest.digest()
