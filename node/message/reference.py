"""The message codec in plain Python: the specification of `_codec.pyx`, and its fallback. Tests compare the two.

A record is `u32 head length | u32 body length | head | body`. Its head is `exchange | routing key | content header
payload`. Exchange and routing key (the address) are shortstrs.
"""

import re
import struct
from collections.abc import Mapping
from typing import Final

from node.errors import AmqpError
from node.message.content_header import (
    ORIGINAL,
    ORIGINAL_PRIORITY,
    QUORUM_PRIORITY_MAX,
    STATED_ZERO,
    check_header,
    find_header,
    header_fields,
    is_special,
    is_valid_header,
    priority_and_ttl,
    with_header_fields,
)
from node.message.field_types import FieldValue, Reader, Table, encode_table
from node.message.published_run import PublishedRun
from node.message.trace_context import find_traceparent

__all__ = [
    "are_records",
    "body_bytes",
    "body_sizes",
    "check_header",
    "has_header",
    "is_special",
    "match_header",
    "option_columns",
    "read_table",
    "skip",
    "split",
    "totals",
    "with_header",
    "write_table",
]

RECORD_HEAD: Final = struct.Struct(">II")
_SAMPLED_TRACEPARENT: Final = re.compile(rb".{27}([0-9a-f]{8}).{19}[13579bdf]", re.DOTALL)


def skip(data: bytes, offset: int, count: int) -> int:
    """The offset after `count` packed records. Raises ValueError if the data ends before."""
    check_range(data, offset, count)
    for _ in range(count):
        offset = record_at(data, offset)[2]
    return offset


def are_records(data: bytes, offset: int, count: int, end: int) -> bool:
    """Whether `data[offset:end]` has exactly `count` packed records, all well-formed, and nothing else."""
    try:
        check_range(data, offset, count)
        for _ in range(count):
            start, body, offset = record_at(data, offset)
            if check_header(data[address_end(data, start, body) : body]) != offset - body:
                return False
    except ValueError, AmqpError:
        return False
    return offset == end


def totals(runs: list[PublishedRun]) -> tuple[int, int, int]:
    """How many messages the runs have, the bytes of their records, and the flags that any of them has."""
    total_count = total_bytes = flags = 0
    for args, count, packed in runs:
        total_count += count
        total_bytes += len(packed)
        flags |= args[-1]
    return total_count, total_bytes, flags


def split(pieces: list[bytes]) -> list[bytes]:
    """The single records in pieces that have whole ones. Raises ValueError if a piece ends within a record."""
    records = []
    for data in pieces:
        offset = 0
        while offset < len(data):
            start, offset = offset, record_at(data, offset)[2]
            records.append(data[start:offset])
    return records


def option_columns(
    pieces: list[bytes], priority_max: int, sampled_below: int = 0, *, for_quorum: bool = False
) -> tuple[list[int], list[int], dict[int, bool]] | None:
    """The priority, up to `priority_max`, and the time to live of each record; see `priority_and_ttl`.

    A record without a priority has `ORIGINAL_PRIORITY` if it has the header ORIGINAL, and else 0.
    `for_quorum`: the levels of quorum queues are told apart too. Their default is 0, unless other queues need it.
    A column is empty if no record has such a value.

    The third item has the numbers of the records to trace. False: it has the header x-trace. True: it has only a
    sampled traceparent, and the last 32 bits of its trace id are below `sampled_below`.

    None: all three are empty. Raises ValueError if a record is malformed.
    """
    priorities, ttls_ms, traced = [], [], {}
    for number, record in enumerate(split(pieces)):
        start, body, _ = record_at(record, 0)
        header = record[address_end(record, start, body) : body]
        if not is_valid_header(header):
            raise ValueError("malformed content header")
        priority, ttl_ms = priority_and_ttl(
            header, ORIGINAL_PRIORITY if priority_max and find_header(header, ORIGINAL) else -1
        )
        if priority < 0 or (priority == ORIGINAL_PRIORITY and not priority_max):
            priorities.append(0)
        elif for_quorum:
            priorities.append(min(priority, max(priority_max, QUORUM_PRIORITY_MAX)) or STATED_ZERO)
        else:
            priorities.append(min(priority, priority_max))
        ttls_ms.append(ttl_ms)
        if find_header(header, b"x-trace"):
            traced[number] = False
        elif sampled_below and (sampled := _SAMPLED_TRACEPARENT.fullmatch(find_traceparent(header))):
            traced |= {number: True} if int(sampled[1], 16) < sampled_below else {}
    columns = priorities if any(priorities) else [], ttls_ms if max(ttls_ms, default=-1) >= 0 else [], traced
    return columns if any(columns) else None


def body_sizes(data: bytes, offset: int, count: int) -> list[int]:
    """The bytes of the body of each of `count` records. Raises ValueError if the data ends before."""
    check_range(data, offset, count)
    sizes = []
    for _ in range(count):
        _, body, offset = record_at(data, offset)
        sizes.append(offset - body)
    return sizes


def body_bytes(data: bytes, offset: int, count: int) -> int:
    """The sum of `body_sizes`."""
    return sum(body_sizes(data, offset, count))


def with_header(
    data: bytes,
    offset: int,
    count: int,
    name: bytes,
    value: int | list[bytes],
    *,
    step: int = 0,
    header_bytes_max: int = 0,
) -> bytes:
    """`count` records whose header `name` is a long integer: `value` in the first, and `step` more in each next one.
    Or `value` has a tagged value for each record, which is empty if that record is to stay as it is.

    It replaces all headers of that name. It is left out where only it would make the content header longer than
    `header_bytes_max`. The header ORIGINAL does not count, since a frame that is too large goes without it.
    A record with a malformed head stays as it is. Raises ValueError if the data ends before.
    """
    records = split([data[offset : skip(data, offset, count)]])
    if isinstance(value, int):
        value = [b"l" + (value + number * step).to_bytes(8, "big") for number in range(count)]
    for number, (record, tagged) in enumerate(zip(records, value, strict=True)):
        if tagged and (header := _valid_header(record)):
            start, body, end = record_at(record, 0)
            others = [field for field in header_fields(header) if field[0] != name]
            changed = with_header_fields(header, [*others, (name, tagged)])
            spare_bytes = sum([1 + len(key) + len(each) for key, each in others if key == ORIGINAL])
            if len(header) <= header_bytes_max + spare_bytes < len(changed):
                changed = with_header_fields(header, others) if header_fields(header) else header
            head = record[start : body - len(header)] + changed
            records[number] = RECORD_HEAD.pack(len(head), end - body) + head + record[body:]
    return b"".join(records)


def has_header(data: bytes, offset: int, count: int, name: bytes) -> bool:
    """Whether one of `count` records has a header of this name. Raises ValueError if the data ends before."""
    is_possible = data.find(name, offset, skip(data, offset, count)) >= 0
    return is_possible and any(header_values(data, offset, count, name))


def match_header(data: bytes, offset: int, count: int, name: bytes, values: frozenset[bytes | None]) -> bytes:
    """A byte for each of `count` records: 1 if the string in its header `name` is among `values`, else 0.

    None stands for a record without such a string. Raises ValueError if the data ends before.
    """
    matches = []
    for record in split([data[offset : skip(data, offset, count)]]):
        fields = header_fields(header) if (header := _valid_header(record)) else []
        texts = {key: tagged[5:] for key, tagged in fields if tagged.startswith(b"S")}
        matches.append(texts.get(name) in values)
    return bytes(matches)


def header_values(data: bytes, offset: int, count: int, name: bytes) -> list[bytes]:
    """`find_header` for each of `count` records. Raises ValueError if the data ends before."""
    headers = map(_valid_header, split([data[offset : skip(data, offset, count)]]))
    return [find_header(header, name) if header else b"" for header in headers]


def _valid_header(record: bytes) -> bytes | None:
    start, body, _ = record_at(record, 0)
    try:
        header = record[address_end(record, start, body) : body]
    except ValueError:
        return None
    return header if is_valid_header(header) else None


def read_table(data: bytes, offset: int, text_errors: str) -> tuple[Table, int]:
    """The field table at `offset`, and the offset after it. Raises 501 or 502. Args: text_errors: see `Reader`."""
    reader = Reader(data, offset, text_errors=text_errors)
    return reader.table(), reader.offset


def write_table(table: Mapping[str, FieldValue]) -> bytes:
    """Encode a field table with its length, in the order of the dict. Raises ValueError if AMQP has no such value."""
    return encode_table(table)


def check_range(data: bytes, offset: int, count: int) -> None:
    if not 0 <= offset <= len(data) or count < 0:
        msg = f"offset {offset}, count {count} in {len(data)} bytes"
        raise ValueError(msg)


def record_at(data: bytes, offset: int) -> tuple[int, int, int]:
    """The offsets of head, body and end of the record at `offset`. Raises ValueError if the data ends before."""
    if len(data) - offset >= RECORD_HEAD.size:
        head_bytes, body_bytes = RECORD_HEAD.unpack_from(data, offset)
        start = offset + RECORD_HEAD.size
        end = start + head_bytes + body_bytes
        if end <= len(data):
            return start, start + head_bytes, end
    msg = f"record at {offset} ends beyond the data of {len(data)} bytes"
    raise ValueError(msg)


def address_end(data: bytes, start: int, end: int) -> int:
    """The offset of the content header in a head, after exchange and routing key. Raises ValueError beyond the head."""
    pos = start
    for _ in range(2):
        if pos < end:
            pos += 1 + data[pos]
        else:
            pos = end + 1
    if pos > end:
        msg = f"head at {start} ends before its routing key does"
        raise ValueError(msg)
    return pos
