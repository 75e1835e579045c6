"""Reads the ordering keys of messages. The machine keeps only their hashes; keys with the same hash count as one."""

from collections.abc import Sequence
from zlib import crc32

from node.broker.queue_arguments import BY_HEADER, BY_ROUTING_KEY
from node.broker.queues.commands.framing import HEAD
from node.broker.queues.commands.hollow import kept_parts
from node.broker.queues.commands.publishing import enqueue_layout
from node.broker.queues.state.parked_loops import loops
from node.broker.queues.state.runs import COUNT, FIRST, Run
from node.message import codec
from node.message.content_header import find_app_id
from node.message.reference import RECORD_HEAD

_STRING_TAGS, _SIGNED_TAGS, _UNSIGNED_TAGS = b"Sx", b"bsIlL", b"Bui"


def read_keys(order_by: str, data: bytes, command_offset: int, first: int, count: int) -> list[bytes]:
    """The keys of `count` messages of an enqueue command. A missing key is the empty one."""
    offset, total = enqueue_layout(data, command_offset)
    end = command_offset + HEAD.size + HEAD.unpack_from(data, command_offset)[1]
    if not codec.are_records(data, offset, total, end):  # `apply` must not raise
        return [b""] * count
    offset, is_routing_key = codec.skip(data, offset, first), order_by == BY_ROUTING_KEY
    if order_by.startswith(BY_HEADER):
        name = order_by.removeprefix(BY_HEADER).encode("utf-8", "surrogateescape")
        values = codec.header_values(data, offset, count, name)
        return [each[5:] if not each or each[0] in _STRING_TAGS else _as_key(each) for each in values]
    keys = []
    for _ in range(count):
        head_bytes, body_bytes = RECORD_HEAD.unpack_from(data, offset)
        start = offset + RECORD_HEAD.size
        key_at = start + 1 + data[start]
        header_at = key_at + 1 + data[key_at]
        if is_routing_key:
            keys.append(data[key_at + 1 : header_at])
        else:
            keys.append(find_app_id(data[header_at : start + head_bytes]))
        offset = start + head_bytes + body_bytes
    return keys


def _as_key(tagged: bytes) -> bytes:
    """Clients choose the width of an integer themselves, so it counts as its digits."""
    if tagged[0] in _SIGNED_TAGS or tagged[0] in _UNSIGNED_TAGS:
        return b"%d" % int.from_bytes(tagged[1:], signed=tagged[0] in _SIGNED_TAGS)
    return tagged[1:]


def read_hashes(order_by: str, data: bytes, command_offset: int, first: int, count: int) -> list[int]:
    return list(map(crc32, read_keys(order_by, data, command_offset, first, count)))


def read_all_hashes(order_by: str, data: bytes, command_offset: int) -> list[int]:
    """Of a stored command, by record. Messages that a hollow entry lacks get 0. It is never empty."""
    hashes: list[int] = []
    for first, found in kept_parts(data, command_offset):
        hashes += [0] * (first - len(hashes)) + read_hashes(order_by, *found)
    return hashes or [0]


def by_key(runs: list[Run], hashes: Sequence[int], base: int) -> list[Run]:
    """Cut runs into parts of one key, and record it in their traits. `hashes` begin with the record `base`."""
    parts: list[Run] = []
    for run in runs:
        parts += loops.cut_by_key(run, list(hashes[run[FIRST] - base : run[FIRST] - base + run[COUNT]]))
    return parts
