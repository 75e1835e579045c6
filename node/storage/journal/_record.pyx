# cython: language_level=3, boundscheck=False, wraparound=False
"""Encodes a record of the journal, and locates its rows. The functions of the same names in record.py specify it.

Nearly all writes have only entries and a hard state. Any other is left to `record.encode_write`, but for the rows of
its checkpoint, which may be hundreds of thousands.
"""

from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy

from xxhash import xxh3_64_intdigest

from node.storage.journal import record
from node.storage.lmdb import schema

cdef object xxh3 = xxh3_64_intdigest
cdef object Body = record.Body
cdef object Journaled = record.Journaled
cdef object RowLocation = record.RowLocation
cdef object new_object = object.__new__
cdef object new_tuple = tuple.__new__
cdef uint32_t MAGIC = int.from_bytes(record.MAGIC), NO_VALUE = record.NO_VALUE
cdef uint8_t ENTRIES = record.ENTRIES, HARD = record.HARD, HARD_KIND = schema.HARD
cdef Py_ssize_t HEADER_BYTES = record.HEADER_BYTES, ENTRY_HEAD_BYTES = schema.ENTRY_HEAD_BYTES


cdef enum:
    SHORT_BYTES_MAX = 512
    JOINED_BYTES_MAX = 16384


cdef struct Joined:
    uint8_t content[JOINED_BYTES_MAX]
    Py_ssize_t size


cdef struct Packed:  # a few numbers, big-endian
    uint8_t content[32]
    int size


cdef inline void put(Packed* packed, uint64_t value, int size) noexcept:
    cdef int at
    for at in range(size):
        packed.content[packed.size + at] = value >> 8 * (size - 1 - at) & 0xFF
    packed.size += size


cdef inline bytes take(Packed* packed):
    cdef int size = packed.size
    packed.size = 0
    return PyBytes_FromStringAndSize(<char*>packed.content, size)


cdef inline uint32_t checksum(part, uint32_t before) except? 0:
    return <uint32_t>(<uint64_t>xxh3(part, before))


def encode(writes):
    cdef list meta = [], rows = []
    cdef Py_ssize_t rows_bytes = 0
    cdef bint has_install = False
    for write in writes:
        if is_plain(write):
            rows_bytes += encode_plain(write, meta, rows)
        else:
            rows_bytes += record.encode_write(write, meta, rows, _encode_rows)
            has_install |= write.install is not None
    if has_install:
        return record.body_of(meta, rows, rows_bytes)
    cdef bytes joined = b"".join(meta)
    body = new_object(Body)
    body.meta, body.meta_bytes = [joined] if meta else [], len(joined)
    body.rows, body.length = rows, HEADER_BYTES + len(joined) + rows_bytes
    return body


def _encode_rows(rows, list meta):
    """Short rows are joined here. A long value stays a part of its own, so that it is not copied twice."""
    cdef Joined joined
    joined.size = 0
    add_length(&joined, <object>len(rows), meta)
    for key, value in rows:
        add_blob(&joined, key, meta)
        if value is None:
            add_length(&joined, NO_VALUE, meta)
        else:
            add_blob(&joined, value, meta)
    end_part(&joined, meta)


cdef int add_blob(Joined* joined, data, list meta) except -1:
    cdef Py_ssize_t size = len(data)
    add_length(joined, <object>size, meta)  # the conversion checks the range
    if type(data) is bytes and size <= SHORT_BYTES_MAX:
        memcpy(joined.content + joined.size, <char*>data, size)
        joined.size += size
    else:
        end_part(joined, meta)
        meta.append(data)
    return 0


cdef int add_length(Joined* joined, uint32_t length, list meta) except -1:
    """It leaves room for `SHORT_BYTES_MAX`."""
    cdef int at
    if joined.size + 4 + SHORT_BYTES_MAX > JOINED_BYTES_MAX:
        end_part(joined, meta)
    for at in range(4):
        joined.content[joined.size + at] = length >> 8 * (3 - at) & 0xFF
    joined.size += 4
    return 0


cdef int end_part(Joined* joined, list meta) except -1:
    meta.append(PyBytes_FromStringAndSize(<char*>joined.content, joined.size))
    joined.size = 0
    return 0


cdef bint is_plain(write) except -1:
    return (
        write.install is None
        and write.truncate_from is None
        and write.checkpoint is None
        and write.compact_to is None
        and not (write.trims or write.replaced or write.live_rows)
    )


cdef Py_ssize_t encode_plain(write, list meta, list rows) except -1:
    cdef Packed packed
    cdef uint32_t group = write.group, length
    cdef Py_ssize_t rows_bytes = 0
    entries, state = write.entries, write.hard_state
    packed.size = 0
    put(&packed, group, 4)
    put(&packed, (ENTRIES if entries else 0) | (HARD if state is not None else 0), 1)
    if entries:
        put(&packed, entries[0][0], 8)
        put(&packed, len(entries), 4)
    meta.append(take(&packed))
    for entry in entries:
        length = add_row(group, entry, rows)
        rows_bytes += length
        put(&packed, length, 4)
        meta.append(take(&packed))
    if state is not None:
        add_hard_state(group, state, meta)
    return rows_bytes


cdef object add_row(uint32_t group, entry, list rows):
    """As `schema.encode_entry`. Returns the length of the row."""
    cdef Packed packed
    index, term, kind, ts, data = entry
    cdef uint8_t narrow_kind = kind
    packed.size = 0
    put(&packed, group, 4)
    put(&packed, index, 8)
    cdef uint32_t value = checksum(take(&packed), 0)
    put(&packed, term, 8)
    put(&packed, narrow_kind, 1)
    put(&packed, ts, 8)
    put(&packed, len(data), 8)
    head = take(&packed)
    put(&packed, checksum(data, checksum(head, value)), 4)
    rows.append(take(&packed) + head)
    rows.append(data)
    return ENTRY_HEAD_BYTES + len(data)


cdef int add_hard_state(uint32_t group, state, list meta) except -1:
    """As `schema.encode_hard_state`, behind its length."""
    cdef Packed packed
    term, vote, commit, recovering = state
    cdef uint32_t narrow_vote = vote
    packed.size = 0
    put(&packed, group, 4)
    put(&packed, HARD_KIND, 1)
    cdef uint32_t value = checksum(take(&packed), 0)
    put(&packed, term, 8)
    put(&packed, narrow_vote, 4)
    put(&packed, commit, 8)
    put(&packed, 1 if recovering else 0, 1)
    content = take(&packed)
    put(&packed, 4 + len(content), 4)
    put(&packed, checksum(content, value), 4)
    meta.append(take(&packed))
    meta.append(content)
    return 0


def header(uint64_t sequence, body, seed):
    cdef Packed packed
    if len(body.meta) != 1:
        return record.header(sequence, body, seed)
    meta = body.meta[0]
    cdef uint32_t rows_bytes = body.length - HEADER_BYTES - len(meta)
    cdef uint32_t meta_bytes = <object>len(meta)  # the conversion checks the range
    packed.size = 0
    put(&packed, MAGIC, 4)
    put(&packed, sequence, 8)
    put(&packed, meta_bytes, 4)
    put(&packed, rows_bytes, 4)
    head = take(&packed)
    put(&packed, checksum(meta, checksum(head, checksum(seed, 0))), 4)
    return head + take(&packed)


def locate(writes, segment, Py_ssize_t offset):
    cdef list located = []
    for write in writes:
        journaled = new_object(Journaled)
        journaled.write = write
        journaled.entries = locations(write.entries, segment, &offset)
        journaled.live_rows = locations(write.live_rows, segment, &offset)
        located.append(journaled)
    return located


cdef list locations(entries, segment, Py_ssize_t* offset):
    cdef list found = []
    cdef Py_ssize_t length
    for entry in entries:
        length = ENTRY_HEAD_BYTES + len(entry[4])
        found.append(new_tuple(RowLocation, (entry[0], segment, offset[0], length)))
        offset[0] += length
    return found
