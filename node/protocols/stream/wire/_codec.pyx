# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True, auto_pickle=False
"""The compiled hot path of the stream protocol. `reference.py` specifies it, and `messages.py` converts rare shapes."""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport int8_t, uint8_t
from libc.string cimport memchr, memcpy, strlen

from node.limits import STREAM_FILTER_BYTES_MAX
from node.protocols.amqp10.wire import encoded, field_values, layout, to_record
from node.protocols.stream.wire import entries
from node.protocols.stream.wire.messages import message_at

cdef extern from "Python.h":
    bint Py_ISALNUM(uint8_t letter)
    uint8_t Py_TOLOWER(uint8_t letter)

include "../../../message/_stored_form.pxi"
include "../../amqp10/wire/_encoded.pxi"
include "../../amqp10/wire/_to_record.pxi"
include "../../amqp10/wire/_from_record.pxi"

cdef enum:
    PUBLISH = 2
    ENTRIES_AT = 13
    ID_BYTES = 8
    NO_FILTER = 0xFFFF

cdef int64_t RUN_BYTES_MAX = entries.RUN_BYTES_MAX
cdef int64_t FILTER_BYTES_MAX = STREAM_FILTER_BYTES_MAX

cdef struct Entry:
    const uint8_t* packed_id
    Span filter_value
    Span message

# The ids of a burst so far
cdef struct Ids:
    bint has_any
    uint64_t last


cdef inline Span span_of(bytes data) except *:
    cdef int64_t size = len(data)  # raises for None
    return span(<const uint8_t*> PyBytes_AS_STRING(data), size)


@cython.final
cdef class Packer:
    """The compiled `Target`. It appends records to `out`."""

    cdef object target
    cdef bytes args, user
    cdef Span route, verified_user
    cdef int64_t message_bytes_max
    cdef Buffer out, mapped

    def __cinit__(self, target):
        self.target, self.args, self.user = target, target.args, target.user
        self.route, self.verified_user = span_of(self.args), span_of(self.user)
        if not self.route.size:
            raise ValueError("a destination without flags")
        self.route.size -= 1
        self.message_bytes_max = target.message_bytes_max
        self.out, self.mapped = Buffer(), Buffer()

    cdef int add(self, Span message, Span filter_value) except -1:
        cdef Published published
        cdef Span body = plain_body(message)
        cdef int64_t start = self.out.size
        cdef bytes rare
        published.message = message
        if body.at != NULL and filter_value.at == NULL:
            self.begin(body)
            self.out.put(b"\x00\x00", 2)
        elif write_properties(self.mapped, &published):
            body = published.sections.body
            self.begin(body)
            self.put_properties(
                span(self.mapped.data, self.mapped.size), published.sections.header != NULL_VALUE, filter_value,
                message, body,
            )
        elif not read_layout(message, &published.sections, None):
            body = message
            self.begin(body)
            self.put_properties(span(b"\x00\x00", 2), False, filter_value, message, body)
        else:
            rare = self.target.record_of(
                message.at[:message.size], None if filter_value.at == NULL else filter_value.at[:filter_value.size]
            )
            return self.out.put(rare, len(rare))
        put32(self.out.data + start, self.out.size - start - 8)
        return self.out.put(body.at, body.size)

    cdef inline int begin(self, Span body) except -1:
        """A record up to its properties. The length of its head is still to be set."""
        put32(self.out.take(8) + 4, body.size)
        self.out.put(self.route.at, self.route.size)
        put32(self.out.take(4), 0x003C0000)
        put64(self.out.take(8), body.size)
        return 0

    cdef int put_properties(self, Span mapped, bint has_header, Span filter_value, Span message, Span body) except -1:
        """Copy what `write_properties` has made of a message, in the verbatim form."""
        cdef int number, flag, flags = get16(mapped.at)
        cdef int64_t start = self.out.size
        cdef Span each = span(mapped.at + 2, 0)
        self.out.take(2)
        for number in range(BASIC_COUNT):
            flag = 0x8000 >> number
            each = span(each.at + each.size, 0)
            if flags & flag:
                each.size = property_bytes(number, each.at)
            if number == BASIC_HEADERS:
                flags |= flag
                put_headers(self.out, each, filter_value, message, body)
            elif number == BASIC_DELIVERY_MODE and not has_header:
                flags &= ~flag
            elif number == BASIC_USER_ID and each.size and not are_equal(span(each.at + 1, each.size - 1), self.verified_user):
                flags &= ~flag
            else:
                self.out.put(each.at, each.size)
        self.out.data[start], self.out.data[start + 1] = <uint8_t> (flags >> 8), <uint8_t> flags
        return 0


cdef inline Span plain_body(Span message) noexcept:
    """The content of a message that is one data section in the shortest encoding."""
    if message.size >= 5 and get32(message.at) == 0x005375A0 and message.at[4] == message.size - 5:
        return span(message.at + 5, message.size - 5)
    if message.size > 8 + 0xFF and get32(message.at) == 0x005375B0 and get32(message.at + 4) == message.size - 8:
        return span(message.at + 8, message.size - 8)
    return NO_SPAN


cdef inline int64_t property_bytes(int number, const uint8_t* at) noexcept:
    if number == BASIC_HEADERS:
        return 4 + <int64_t> get32(at)
    if number == BASIC_DELIVERY_MODE or number == BASIC_PRIORITY:
        return 1
    return 8 if number == BASIC_TIMESTAMP else 1 + at[0]


cdef int put_headers(Buffer out, Span table, Span filter_value, Span message, Span body) except -1:
    """The fields of a table that may be absent, the filter value, and all of the message around its body."""
    cdef int64_t end, pos = 4, start = out.size
    cdef Span name
    out.take(4)
    while pos < table.size:
        name = span(table.at + pos + 1, table.at[pos])
        end = skip_value(table.at, pos + 1 + name.size, table.size, 1)
        if end < 0:
            raise AssertionError("the mapping has written a malformed table")
        if not equals(name, b"x-amqp10") and (filter_value.at == NULL or not equals(name, b"x-stream-filter-value")):
            out.put(table.at + pos, end - pos)
        pos = end
    if filter_value.at != NULL:
        out.put(b"\x15x-stream-filter-value", 22)
        put_longstr(out, c"S", filter_value)
    out.put(b"\x08x-amqp10", 9)
    out.number(c"x", message.size - body.size, 4)
    out.put(message.at, body.at - message.at)
    out.put(body.at + body.size, message.at + message.size - body.at - body.size)
    put32(out.data + start, out.size - start - 4)
    return 0


def pack_frames(bytes data not None, int64_t offset, int64_t frame_max, target):
    cdef Span whole = span_of(data), frame
    cdef Packer packer = Packer(target)
    cdef Buffer out = packer.out, ids = Buffer(), full
    cdef int version, publisher_id = target.publisher_id
    cdef bint is_named = target.is_named
    cdef int64_t pos, start, more, count = 0
    cdef Ids seen = Ids(False, 0)
    cdef Entry entry
    cdef list runs = []
    if offset < 0:
        raise ValueError(f"offset {offset}")
    while whole.size - offset >= ENTRIES_AT:
        frame = span(whole.at + offset, 4 + <int64_t> get32(whole.at + offset))
        version = get16(frame.at + 6)
        if get16(frame.at + 4) != PUBLISH or not 1 <= version <= 2 or frame.at[8] != publisher_id:
            break
        if frame.size - 4 > frame_max or frame.size > whole.size - offset:
            break
        if not is_usual(frame, version, packer.message_bytes_max, &seen if is_named else NULL):
            break
        pos = ENTRIES_AT
        while pos < frame.size:
            pos = read_entry(frame, pos, version, &entry)
            ids.put(entry.packed_id, ID_BYTES)
            start = out.size
            packer.add(entry.message, entry.filter_value)
            if count and out.size > RUN_BYTES_MAX:
                full, out = out, Buffer()
                packer.out = out
                out.put(full.data + start, full.size - start)
                full.size = start
                runs.append((packer.args, count, full.finish()))
                count = 0
            if not count:  # the first record shows by about how much the rest will grow
                more = (whole.size - offset - pos) // (ID_BYTES + 4 + entry.message.size)
                out.reserve(out.size + min(out.size * more, RUN_BYTES_MAX))
            count += 1
        offset += frame.size
    if count:
        runs.append((packer.args, count, out.finish()))
    return runs, ids.copy(), offset


cdef bint is_usual(Span frame, int version, int64_t message_bytes_max, Ids* seen) noexcept:
    """Whether `pack_frames` takes the entries of a frame. With `seen`, their ids must rise."""
    cdef int64_t pos = ENTRIES_AT
    cdef Entry entry
    while pos < frame.size:
        pos = read_entry(frame, pos, version, &entry)
        if pos < 0 or entry.message.size > message_bytes_max or entry.filter_value.size > FILTER_BYTES_MAX:
            return False
        if seen != NULL:
            if seen.has_any and get64(entry.packed_id) <= seen.last:
                return False
            seen.has_any, seen.last = True, get64(entry.packed_id)
    return pos == frame.size


cdef inline int64_t read_entry(Span frame, int64_t pos, int version, Entry* entry) noexcept:
    """The offset behind a plain entry; -1 for any other, and for one that exceeds the frame."""
    cdef int64_t size
    entry.packed_id, entry.filter_value = frame.at + pos, NO_SPAN
    pos += ID_BYTES
    if version == 2:
        if frame.size - pos < 2:
            return -1
        size = get16(frame.at + pos)
        pos += 2
        if size != NO_FILTER:
            entry.filter_value = span(frame.at + pos, size)
            pos += size
    if frame.size - pos < 4:
        return -1
    entry.message = span(frame.at + pos + 4, get32(frame.at + pos))
    pos += 4 + entry.message.size
    return pos if pos <= frame.size and not entry.message.size >> 31 else -1


def pack_batch(bytes batch not None, int64_t offset, int64_t limit, bytes filter_value, target):
    cdef Span whole = span_of(batch), value = NO_SPAN
    cdef Packer packer = Packer(target)
    cdef int64_t size, count = 0
    if offset < 0:
        raise ValueError(f"offset {offset}")
    if filter_value is not None:
        value = span_of(filter_value)
    while offset < limit and whole.size - offset >= 4:
        size = get32(whole.at + offset)
        if size > whole.size - offset - 4 or size > packer.message_bytes_max:
            break
        packer.add(span(whole.at + offset + 4, size), value)
        offset += 4 + size
        count += 1
    return packer.out.copy(), count, offset


@cython.final
cdef class Records:
    """Reads records from data that is in pieces. Only a record that straddles two of them is copied."""

    cdef tuple pieces
    cdef Py_ssize_t next_piece
    cdef Span rest  # of the present piece
    cdef int64_t left_bytes  # of all pieces
    cdef Buffer joined

    def __cinit__(self, tuple pieces not None):
        self.pieces = pieces
        for piece in pieces:
            self.left_bytes += span_of_piece(piece).size

    cdef int read(self, int64_t size, Buffer into) except -1:
        """Pass so many bytes, and copy them unless `into` is None."""
        cdef int64_t part
        if not 0 <= size <= self.left_bytes:
            raise ValueError(f"{size} bytes are wanted where the data has {self.left_bytes} more")
        self.left_bytes -= size
        while True:
            part = min(size, self.rest.size)
            if into is not None:
                into.put(self.rest.at, part)
            self.rest, size = span(self.rest.at + part, self.rest.size - part), size - part
            if self.rest.size or self.next_piece == len(self.pieces):
                return 0
            self.rest = span_of_piece(self.pieces[self.next_piece])
            self.next_piece += 1

    cdef inline int take(self, Span* record) except -1:
        """The next record, which holds until the next call."""
        cdef int64_t size = record_end(self.rest.at, self.rest.size, 0)
        if size >= 0:
            record[0] = span(self.rest.at, size)
            self.rest = span(self.rest.at + size, self.rest.size - size)
            self.left_bytes -= size
            return 0
        if self.joined is None:
            self.joined = Buffer()
        self.joined.size = 0
        self.read(8, self.joined)
        size = <int64_t> get32(self.joined.data) + get32(self.joined.data + 4)
        self.joined.reserve(8 + min(size, self.left_bytes))
        self.read(size, self.joined)
        record[0] = span(self.joined.data, self.joined.size)
        return 0


cdef Span span_of_piece(piece) except *:
    """It holds for as long as the piece does, which is immutable."""
    cdef Py_buffer view
    PyObject_GetBuffer(piece, &view, PyBUF_SIMPLE)
    cdef Span whole = span(<const uint8_t*> view.buf, view.len)
    PyBuffer_Release(&view)
    return whole


def chunk_entries(data, int64_t offset, int64_t count, int64_t room, further=()):
    cdef Records records = Records((data, *further))
    cdef Buffer out = Buffer(), scratch = Buffer()
    cdef int64_t start, taken = 0
    cdef Span record
    cdef bytes rare
    if count < 0:
        raise ValueError(f"count {count}")
    records.read(offset, None)
    out.reserve(min(records.left_bytes, room, RUN_BYTES_MAX))
    while taken < count:
        records.take(&record)
        out.take(4)
        start = out.size
        if not put_message(out, scratch, record.at):
            rare = message_at(record.at[:record.size], 0)[0]
            out.size = start
            out.put(rare, len(rare))
        if out.size > room:
            out.size = start - 4
            break
        put32(out.data + start - 4, out.size - start)
        offset += record.size
        taken += 1
    return out.finish(), taken, offset


cdef inline bint put_message(Buffer out, Buffer scratch, const uint8_t* record) except -1:
    """The compiled `message_at`, for a record that `record_end` has passed. False leaves it to that."""
    cdef const uint8_t* head = record + 8
    cdef int64_t head_bytes = get32(record)
    cdef Span original, body = span(head + head_bytes, get32(record + 4))
    cdef Stored stored
    cdef Layout sections
    if head_bytes >= 2 and head[0] == 0 and head_bytes == 2 + head[1] + HEADER_BYTES_MIN:
        put_data_section(out, body)
        return True
    original = original_without_mode(head, head_bytes)
    if original.at != NULL:
        return restore_body(out, original, body)
    if not read_stored(record, &stored):
        return False
    if stored.original.at != NULL:
        read_layout(stored.original, &sections, None)
        if sections.header != NULL_VALUE:
            return restore_body(out, stored.original, stored.body)
    return write_message(out, scratch, &stored, False, 0)


cdef inline int put_data_section(Buffer out, Span body) except -1:
    """The inverse of `plain_body`."""
    cdef int64_t front_bytes = 5 if body.size <= 0xFF else 8
    cdef uint8_t* at = out.take(front_bytes + body.size)
    if body.size <= 0xFF:
        put32(at, 0x005375A0)
        at[4] = <uint8_t> body.size
    else:
        put32(at, 0x005375B0)
        put32(at + 4, body.size)
    memcpy(at + front_bytes, body.at, body.size)
    return 0


cdef inline Span original_without_mode(const uint8_t* head, int64_t head_bytes) noexcept:
    """The original of a record that has no delivery mode. Such a record is verbatim, whatever else it has."""
    cdef int64_t end, value_at, pos = address_size(head, head_bytes)
    cdef int number, flags
    cdef Span name, original = NO_SPAN
    if pos < 0 or head_bytes - pos < HEADER_BYTES_MIN:
        return NO_SPAN
    flags = get16(head + pos + 12)
    if flags & 0x8000 >> BASIC_DELIVERY_MODE or not flags & 0x8000 >> BASIC_HEADERS:
        return NO_SPAN
    pos += HEADER_BYTES_MIN
    for number in range(BASIC_HEADERS):
        if flags & 0x8000 >> number:
            pos = skip_shortstr(head, pos, head_bytes)
    if head_bytes - pos < 4 or get32(head + pos) > head_bytes - pos - 4:
        return NO_SPAN
    pos, end = pos + 4, pos + 4 + get32(head + pos)
    while pos < end:
        value_at = pos + 1 + head[pos]
        name = span(head + pos + 1, head[pos])
        pos = skip_value(head, value_at, end, 1)
        if pos < 0:
            return NO_SPAN
        if equals(name, b"x-amqp10"):  # the last one counts
            original = longstr_of(head + value_at) if head[value_at] == c"x" else NO_SPAN
    return original
