# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
"""The compiled codec of records, content headers and field tables. `reference.py` specifies it."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.unicode cimport PyUnicode_DecodeUTF8
from libc.stdint cimport int16_t, int32_t, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memchr, memcpy

from node.message import field_types
from node.message.content_header import ORIGINAL, ORIGINAL_PRIORITY, QUORUM_PRIORITY_MAX, STATED_ZERO, header_fault

include "_stored_form.pxi"


def skip(bytes data not None, int64_t offset, int64_t count):
    """The offset after `count` packed records; ValueError if the data ends before."""
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(data)
    cdef int64_t size = PyBytes_GET_SIZE(data)
    cdef int64_t number, end
    if offset < 0 or offset > size or count < 0:
        raise ValueError(f"offset {offset}, count {count} in {size} bytes")
    for number in range(count):
        end = record_end(raw, size, offset)
        if end < 0:
            raise ValueError(f"record at {offset} ends beyond the data of {size} bytes")
        offset = end
    return offset


def are_records(bytes data not None, int64_t offset, int64_t count, int64_t end):
    """Whether a part of the data is this many packed records; see reference.are_records."""
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(data)
    cdef int64_t size = PyBytes_GET_SIZE(data)
    cdef int64_t number, following, head_bytes, address_bytes
    if offset < 0 or offset > size or count < 0:
        return False
    for number in range(count):
        following = record_end(raw, size, offset)
        if following < 0:
            return False
        head_bytes = get32(raw + offset)
        address_bytes = address_size(raw + offset + 8, head_bytes)
        if address_bytes < 0:
            return False
        if header_kind(raw + offset + 8 + address_bytes, head_bytes - address_bytes) == MALFORMED:
            return False
        if get64(raw + offset + 8 + address_bytes + 4) != get32(raw + offset + 4):
            return False
        offset = following
    return offset == end


def totals(list runs not None):
    """Messages, bytes and flags of published runs; see reference.totals."""
    cdef int64_t count, total_count = 0, total_bytes = 0
    cdef uint8_t flags = 0
    cdef bytes args, packed
    for args, count, packed in runs:
        total_count += count
        total_bytes += len(packed)
        if args:
            flags |= args[len(args) - 1]
    return total_count, total_bytes, flags


def check_header(bytes payload not None):
    """The body size that a content header announces; see reference.check_header."""
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(payload)
    if header_kind(raw, PyBytes_GET_SIZE(payload)) == MALFORMED:
        raise header_fault(payload)
    return get64(raw + 4)


def is_special(bytes payload not None):
    """Whether a valid content header has directives; see reference.is_special."""
    return header_kind(<const uint8_t*> PyBytes_AS_STRING(payload), PyBytes_GET_SIZE(payload)) == SPECIAL


def split(list pieces not None):
    """The single records in some pieces; see reference.split."""
    cdef list records = []
    cdef bytes data
    cdef const uint8_t* raw
    cdef int64_t offset, end
    for data in pieces:
        offset = 0
        while offset < len(data):
            raw = <const uint8_t*> PyBytes_AS_STRING(data)
            end = record_end(raw, PyBytes_GET_SIZE(data), offset)
            if end < 0:
                raise ValueError(f"record at {offset} ends beyond the data of {len(data)} bytes")
            records.append(PyBytes_FromStringAndSize(<const char*> raw + offset, end - offset))
            offset = end
    return records


def option_columns(list pieces not None, uint8_t priority_max, int64_t sampled_below=0, bint for_quorum=False):
    """The priority and the time to live of each record, and those to trace; see reference.option_columns."""
    cdef list priorities = None, ttls_ms = None
    cdef dict traced = None
    cdef int tracing
    cdef bytes data
    cdef const uint8_t* raw
    cdef int64_t offset, end, head_bytes, address_bytes, ttl_ms, count = 0
    cdef int priority
    for data in pieces:
        offset = 0
        while offset < len(data):
            raw = <const uint8_t*> PyBytes_AS_STRING(data)
            end = record_end(raw, PyBytes_GET_SIZE(data), offset)
            if end < 0:
                raise ValueError(f"record at {offset} ends beyond the data of {len(data)} bytes")
            head_bytes = get32(raw + offset)
            address_bytes = address_size(raw + offset + 8, head_bytes)
            if address_bytes < 0 or header_kind(raw + offset + 8 + address_bytes, head_bytes - address_bytes) == MALFORMED:
                raise ValueError("malformed content header")
            priority = -1
            if priority_max and has_original(raw, offset):
                priority = ORIGINAL_PRIORITY
            ttl_ms = priority_and_ttl(raw + offset + 8 + address_bytes, &priority)
            if priority < 0:
                priority = 0
            elif not for_quorum:
                priority = min(priority, priority_max)
            elif priority == ORIGINAL_PRIORITY and not priority_max:
                priority = 0
            else:
                priority = min(priority, max(priority_max, QUORUM_PRIORITY_MAX)) or STATED_ZERO
            if priority and priorities is None:
                priorities = [0] * count
            if priorities is not None:
                priorities.append(priority)
            if ttl_ms >= 0 and ttls_ms is None:
                ttls_ms = [-1] * count
            if ttls_ms is not None:
                ttls_ms.append(ttl_ms)
            tracing = tracing_of(raw + offset + 8 + address_bytes, sampled_below)
            if tracing != UNTRACED:
                traced = {} if traced is None else traced
                traced[count] = tracing == SAMPLED
            count += 1
            offset = end
    if priorities is None and ttls_ms is None and traced is None:
        return None
    return priorities or [], ttls_ms or [], traced or {}


cdef enum:
    UNTRACED = 0
    ASKED = 1
    SAMPLED = 2
    TRACEPARENT_BYTES = 55


cdef inline int tracing_of(const uint8_t* header, int64_t sampled_below) noexcept nogil:
    """What the headers of a valid content header ask for; see trace_context.py."""
    cdef int64_t pos = HEADER_BYTES_MIN, end
    cdef const uint8_t* plain = NULL
    cdef const uint8_t* prefixed = NULL
    cdef const uint8_t* original = NULL
    cdef const uint8_t* text
    if not header[12] & 0x20:
        return UNTRACED
    if header[12] & 0x80:
        pos += 1 + header[pos]
    if header[12] & 0x40:
        pos += 1 + header[pos]
    end = pos + 4 + <int64_t> get32(header + pos)
    pos += 4
    while pos < end:
        if header[pos] == 7 and memcmp(header + pos + 1, b"x-trace", 7) == 0:
            return ASKED
        if sampled_below:
            if header[pos] == 11 and memcmp(header + pos + 1, b"traceparent", 11) == 0:
                plain = header + pos + 12
            elif header[pos] == 17 and memcmp(header + pos + 1, b"x-opt-traceparent", 17) == 0:
                prefixed = header + pos + 18
            elif header[pos] == 8 and memcmp(header + pos + 1, b"x-amqp10", 8) == 0:
                original = header + pos + 9
        pos = skip_value(header, pos + 1 + header[pos], end, 1)
    if plain != NULL or prefixed != NULL:
        text = traceparent_in_header(plain if plain != NULL else prefixed)
    elif original != NULL:
        text = traceparent_in_original(original)
    else:
        return UNTRACED
    return SAMPLED if text != NULL and is_sampled(text, sampled_below) else UNTRACED


cdef inline const uint8_t* traceparent_in_header(const uint8_t* tagged) noexcept nogil:
    """The text of a valid tagged value, if it has the right length."""
    if tagged[0] in b"Sx" and get32(tagged + 1) == TRACEPARENT_BYTES:
        return tagged + 5
    return NULL


cdef const uint8_t* traceparent_in_original(const uint8_t* tagged) noexcept nogil:
    """The first text of the right length that follows the key, in a valid tagged value with sections of AMQP 1.0."""
    if tagged[0] not in b"Sx":
        return NULL
    cdef const uint8_t* at = tagged + 5
    cdef const uint8_t* end = at + get32(tagged + 1)
    while True:
        at = <const uint8_t*> memchr(at, 11, end - at)
        if at == NULL or end - at < 14 + TRACEPARENT_BYTES:
            return NULL
        if memcmp(at + 1, b"traceparent", 11) == 0:
            if at[12] in (0xA0, 0xA1, 0xA3) and at[13] == TRACEPARENT_BYTES:
                return at + 14
            if at[12] in (0xB0, 0xB1, 0xB3) and get32(at + 13) == TRACEPARENT_BYTES:
                if end - at >= 17 + TRACEPARENT_BYTES:
                    return at + 17
        at += 1


cdef bint is_sampled(const uint8_t* text, int64_t below) noexcept nogil:
    """Whether a traceparent has the flag "sampled", and a trace id that ends in a lower number."""
    cdef int64_t number = 0
    cdef int at
    for at in range(27, 35):
        if hex_digit(text[at]) < 0:
            return False
        number = 16 * number + hex_digit(text[at])
    return number < below and hex_digit(text[54]) >= 0 and hex_digit(text[54]) & 1


cdef inline int hex_digit(uint8_t digit) noexcept nogil:
    return digit - 48 if c"0" <= digit <= c"9" else digit - 87 if c"a" <= digit <= c"f" else -1


cdef int64_t priority_and_ttl(const uint8_t* header, int* priority) noexcept nogil:
    """Set the priority if a valid content header has one, and return its expiration; see content_header.py."""
    cdef uint32_t flags = get16(header + 12), flag = 0x8000
    cdef const uint8_t* at = header + HEADER_BYTES_MIN
    while flag > 0x0100:
        if flags & flag:
            if flag == 0x0800:
                priority[0] = at[0]
            at += 4 + <int64_t> get32(at) if flag == 0x2000 else 1 if flag & 0x1800 else 1 + at[0]
        flag >>= 1
    return expiration_ms(at + 1, at + 1 + at[0]) if flags & 0x0100 else -1


cdef int64_t expiration_ms(const uint8_t* at, const uint8_t* end) noexcept nogil:
    cdef int64_t ttl_ms = 0
    if at < end and (at[0] == c"+" or at[0] == c"-"):
        at += 1
    if at == end:
        return -1
    while at < end:
        if not c"0" <= at[0] <= c"9" or ttl_ms >= 100000000000000000LL:
            return -1
        ttl_ms = 10 * ttl_ms + (at[0] - 48)
        at += 1
    return ttl_ms


def body_sizes(bytes data not None, int64_t offset, int64_t count):
    """The bytes of the body of each record; see reference.body_sizes."""
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(data)
    cdef int64_t end = skip(data, offset, count)
    cdef list sizes = []
    while offset < end:
        sizes.append(get32(raw + offset + 4))
        offset = record_end(raw, end, offset)
    return sizes


def body_bytes(bytes data not None, int64_t offset, int64_t count):
    """The bytes of all bodies together; see reference.body_bytes."""
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(data)
    cdef int64_t size = PyBytes_GET_SIZE(data)
    cdef int64_t number, end, total = 0
    if offset < 0 or offset > size or count < 0:
        raise ValueError(f"offset {offset}, count {count} in {size} bytes")
    for number in range(count):
        end = record_end(raw, size, offset)
        if end < 0:
            raise ValueError(f"record at {offset} ends beyond the data of {size} bytes")
        total += get32(raw + offset + 4)
        offset = end
    return total


# Single headers, without decoding the others.

cdef struct Headers:  # offsets in the data
    int64_t header  # of the content header
    int64_t table  # of the property `headers`, or where it would be
    int64_t fields
    int64_t end  # of the table
    int64_t body


cdef bint find_headers(const uint8_t* raw, int64_t offset, Headers* at) noexcept nogil:
    """Fill `at` for a record that lies within the data. False: its head is malformed."""
    cdef int64_t head_bytes = get32(raw + offset)
    cdef int64_t address_bytes = address_size(raw + offset + 8, head_bytes)
    if address_bytes < 0 or header_kind(raw + offset + 8 + address_bytes, head_bytes - address_bytes) == MALFORMED:
        return False
    at.header = offset + 8 + address_bytes
    at.body = offset + 8 + head_bytes
    at.table = at.header + HEADER_BYTES_MIN
    if raw[at.header + 12] & 0x80:
        at.table += 1 + raw[at.table]
    if raw[at.header + 12] & 0x40:
        at.table += 1 + raw[at.table]
    at.fields = at.end = at.table
    if raw[at.header + 12] & 0x20:
        at.fields += 4
        at.end = at.fields + get32(raw + at.table)
    return True


cdef inline bint is_named(const uint8_t* field, bytes name) noexcept:
    return field[0] == PyBytes_GET_SIZE(name) and memcmp(field + 1, PyBytes_AS_STRING(name), field[0]) == 0


cdef bint has_original(const uint8_t* raw, int64_t offset) except -1:
    cdef Headers at
    if not find_headers(raw, offset, &at):
        return False
    cdef int64_t pos = at.fields
    while pos < at.end and not is_named(raw + pos, ORIGINAL):
        pos = skip_value(raw, pos + 1 + raw[pos], at.end, 1)
    return pos < at.end


cdef inline uint8_t* append(uint8_t* to, const uint8_t* source, int64_t size) noexcept nogil:
    memcpy(to, source, size)
    return to + size


def with_header(
    bytes data not None, int64_t offset, int64_t count, bytes name not None, value,
    *, uint64_t step=0, int64_t header_bytes_max=0,
):
    """The records with a new value in one header; see reference.with_header."""
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(data)
    cdef uint8_t name_bytes = <object> len(name)
    cdef int64_t end = skip(data, offset, count), field_bytes = name_bytes + 10
    cdef int64_t size = end - offset + count * field_bytes, pos = offset, following, field_end, header_bytes
    cdef int64_t spare_bytes, number = 0
    cdef bytes original = ORIGINAL, tagged = None
    cdef list values = value if type(value) is list else None
    cdef uint64_t integer = value if values is None else 0
    cdef Headers at
    if values is not None:
        if len(values) != count:
            raise ValueError(f"{len(values)} values for {count} records")
        for tagged in values:
            size += len(tagged) - 9 if tagged else -field_bytes
    while pos < end:  # the size is exact unless a header is replaced or left out, so nothing is copied twice
        if find_headers(raw, pos, &at) and at.fields == at.table:
            size += 4
        pos = record_end(raw, end, pos)
    cdef bytes out = PyBytes_FromStringAndSize(NULL, size)
    cdef uint8_t* to = <uint8_t*> PyBytes_AS_STRING(out)
    cdef uint8_t* record
    cdef uint8_t* fields
    while offset < end:
        following = record_end(raw, end, offset)
        if values is not None:
            tagged = values[number]
            field_bytes = 1 + name_bytes + len(tagged)
        if (values is None or tagged) and find_headers(raw, offset, &at):
            record = to
            to = fields = append(to, raw + offset, at.table - offset) + 4
            pos, spare_bytes = at.fields, 0
            while pos < at.end:
                field_end = skip_value(raw, pos + 1 + raw[pos], at.end, 1)
                if not is_named(raw + pos, name):
                    to = append(to, raw + pos, field_end - pos)
                    if is_named(raw + pos, original):
                        spare_bytes += field_end - pos
                pos = field_end
            header_bytes = (to - record) - (at.header - offset) + (at.body - at.end)
            if not at.body - at.header <= header_bytes_max + spare_bytes < header_bytes + field_bytes:
                to[0] = name_bytes
                to = append(to + 1, <const uint8_t*> PyBytes_AS_STRING(name), name_bytes)
                if values is None:
                    to[0] = c"l"
                    put64(to + 1, integer)
                    to += 9
                else:
                    to = append(to, <const uint8_t*> PyBytes_AS_STRING(tagged), PyBytes_GET_SIZE(tagged))
                record[at.header - offset + 12] |= 0x20
            if record[at.header - offset + 12] & 0x20:
                put32(fields - 4, <uint32_t> (to - fields))
            else:
                to -= 4
            put32(record, <uint32_t> ((to - record) - 8 + (at.body - at.end)))
            offset = at.end
        to = append(to, raw + offset, following - offset)
        offset = following
        integer += step
        number += 1
    return out[: to - <uint8_t*> PyBytes_AS_STRING(out)]


def has_header(bytes data not None, int64_t offset, int64_t count, bytes name not None):
    """Whether one of the records has a header; see reference.has_header."""
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(data)
    cdef int64_t size = PyBytes_GET_SIZE(data), number, end, pos
    cdef bint is_found = False
    cdef Headers at
    if offset < 0 or offset > size or count < 0:
        raise ValueError(f"offset {offset}, count {count} in {size} bytes")
    for number in range(count):
        end = record_end(raw, size, offset)
        if end < 0:
            raise ValueError(f"record at {offset} ends beyond the data of {size} bytes")
        if not is_found and find_headers(raw, offset, &at):
            pos = at.fields
            while pos < at.end and not is_named(raw + pos, name):
                pos = skip_value(raw, pos + 1 + raw[pos], at.end, 1)
            is_found = pos < at.end
        offset = end
    return is_found


def match_header(bytes data not None, int64_t offset, int64_t count, bytes name not None, frozenset values not None):
    """For each record, whether a header has one of these strings; see reference.match_header."""
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(data)
    cdef int64_t end = skip(data, offset, count), number, pos, value
    cdef bytearray matches = bytearray(count)
    cdef Headers at
    for number in range(count):
        text = None
        if find_headers(raw, offset, &at):
            pos = at.fields
            while pos < at.end:
                value = pos + 1 + raw[pos]
                if raw[value] == c"S" and is_named(raw + pos, name):
                    text = PyBytes_FromStringAndSize(<const char*> raw + value + 5, get32(raw + value + 1))
                pos = skip_value(raw, value, at.end, 1)
        matches[number] = text in values
        offset = record_end(raw, end, offset)
    return bytes(matches)


def header_values(bytes data not None, int64_t offset, int64_t count, bytes name not None):
    """For each record, the tagged value of a header; see reference.header_values."""
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(data)
    cdef int64_t end = skip(data, offset, count), number, field, pos, value
    cdef list values = [b""] * count
    cdef Headers at
    for number in range(count):
        if find_headers(raw, offset, &at):
            pos = at.fields
            while pos < at.end:
                field, value = pos, pos + 1 + raw[pos]
                pos = skip_value(raw, value, at.end, 1)
                if is_named(raw + field, name):
                    values[number] = PyBytes_FromStringAndSize(<const char*> raw + value, pos - value)
        offset = record_end(raw, end, offset)
    return values


# Field tables. A frame holds up to 131,000 values, and Python takes a microsecond for each.
# What is malformed goes to `field_types`, so that the errors and their texts exist once.

cdef object Byte = field_types.Byte, UnsignedByte = field_types.UnsignedByte
cdef object Short = field_types.Short, UnsignedShort = field_types.UnsignedShort
cdef object UnsignedInt = field_types.UnsignedInt, Long = field_types.Long, Timestamp = field_types.Timestamp
cdef object Float = field_types.Float, Decimal = field_types.Decimal, LongstrBytes = field_types.LongstrBytes
cdef tuple BYTES = tuple([Byte(octet - 256 if octet > 127 else octet) for octet in range(256)])
cdef tuple UNSIGNED_BYTES = tuple([UnsignedByte(octet) for octet in range(256)])
cdef object new_tuple = tuple.__new__


def read_table(bytes data not None, int64_t offset, str text_errors not None):
    """The field table at `offset`, and the offset after it; see reference.read_table."""
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(data)
    cdef int64_t pos = offset
    cdef bytes errors = text_errors.encode()
    if offset >= 0 and skip_nested(raw, offset, PyBytes_GET_SIZE(data), True, 1) >= 0:
        try:
            table = table_at(raw, &pos, errors)
            return table, pos
        except UnicodeDecodeError:
            pass
    reader = field_types.Reader(data, offset, text_errors=text_errors)
    return reader.table(), reader.offset


cdef dict table_at(const uint8_t* data, int64_t* pos, const char* errors):
    """Decode a table that `skip_nested` has measured, and move `pos` past it."""
    cdef int64_t end = pos[0] + 4 + <int64_t> get32(data + pos[0])
    cdef dict table = {}
    pos[0] += 4
    while pos[0] < end:
        name = PyUnicode_DecodeUTF8(<const char*> data + pos[0] + 1, data[pos[0]], errors)
        pos[0] += 1 + data[pos[0]]
        table[name] = value_at(data, pos, errors)
    return table


cdef object value_at(const uint8_t* data, int64_t* pos, const char* errors):
    """Decode a measured value with its tag, and move `pos` past it."""
    cdef uint8_t tag = data[pos[0]]
    cdef const uint8_t* at = data + pos[0] + 1
    cdef int64_t end
    cdef uint32_t bits32
    cdef uint64_t bits64
    cdef float single
    cdef double number
    cdef list array
    if tag == c"F":
        pos[0] += 1
        return table_at(data, pos, errors)
    if tag == c"A":
        end = pos[0] + 5 + <int64_t> get32(at)
        pos[0] += 5
        array = []
        while pos[0] < end:
            array.append(value_at(data, pos, errors))
        return array
    pos[0] = skip_value(data, pos[0], 9223372036854775807, 1)
    if tag == c"S":
        try:
            return PyUnicode_DecodeUTF8(<const char*> at + 4, get32(at), NULL)
        except UnicodeDecodeError:
            return LongstrBytes(PyBytes_FromStringAndSize(<const char*> at + 4, get32(at)))
    if tag == c"x":
        return PyBytes_FromStringAndSize(<const char*> at + 4, get32(at))
    if tag == c"V":
        return None
    if tag == c"t":
        return at[0] != 0
    if tag == c"b":
        return BYTES[at[0]]
    if tag == c"B":
        return UNSIGNED_BYTES[at[0]]
    if tag == c"s":
        return Short(<int16_t> get16(at))
    if tag == c"u":
        return UnsignedShort(get16(at))
    if tag == c"I":
        return <int32_t> get32(at)
    if tag == c"i":
        return UnsignedInt(get32(at))
    if tag == c"T":
        return Timestamp(get64(at))
    if tag == c"D":
        return new_tuple(Decimal, (at[0], get32(at + 1)))
    if tag == c"f":
        bits32 = get32(at)
        memcpy(&single, &bits32, 4)
        return Float(single)
    bits64 = get64(at)
    if tag == c"d":
        memcpy(&number, &bits64, 8)
        return number
    return Long(<int64_t> bits64)


def write_table(table):
    """Encode a field table with its length; see reference.write_table."""
    cdef bytearray out = bytearray()
    try:
        put_table(out, table, 1)
    except (OverflowError, TypeError):
        return field_types.encode_table(table)
    return bytes(out)


cdef extern from "Python.h":
    int PyByteArray_Resize(object, Py_ssize_t) except -1
    char* PyByteArray_AS_STRING(object)


cdef inline uint8_t* grow(bytearray out, Py_ssize_t count) except NULL:
    """Make `out` longer; return where the new bytes begin. The pointer is valid until the next call."""
    cdef Py_ssize_t size = len(out)
    PyByteArray_Resize(out, size + count)
    return <uint8_t*> PyByteArray_AS_STRING(out) + size


cdef inline int put_bytes(bytearray out, bytes data) except -1:
    memcpy(grow(out, PyBytes_GET_SIZE(data)), PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))
    return 0


cdef inline int put_tagged(bytearray out, uint8_t tag, uint64_t bits, int count) except -1:
    """Append a tag, and the lowest `count` bytes of a number."""
    cdef uint8_t* to = grow(out, 1 + count)
    to[0] = tag
    while count:
        to[count] = <uint8_t> bits
        bits >>= 8
        count -= 1
    return 0


cdef inline int put_length(bytearray out, Py_ssize_t start) except -1:
    """Fill in the four bytes before `start` with the length of all from there on."""
    put32(<uint8_t*> PyByteArray_AS_STRING(out) + start - 4, <uint32_t> (len(out) - start))
    return 0


cdef int put_table(bytearray out, table, int depth) except -1:
    cdef bytes encoded
    grow(out, 4)
    cdef Py_ssize_t start = len(out)
    for name, value in table.items():
        encoded = name.encode("utf-8", "surrogateescape")
        if PyBytes_GET_SIZE(encoded) > 255:
            raise OverflowError
        put_tagged(out, <uint8_t> PyBytes_GET_SIZE(encoded), 0, 0)
        put_bytes(out, encoded)
        put_value(out, value, depth)
    return put_length(out, start)


cdef int put_value(bytearray out, value, int depth) except -1:
    """Append a value of a type that the decoder makes. `field_types` encodes or refuses all others."""
    cdef object kind = type(value)
    cdef bytes encoded
    cdef Py_ssize_t start
    cdef int64_t integer
    cdef uint32_t bits32
    cdef uint64_t bits64
    cdef double number
    cdef float single
    if value is None:
        return put_tagged(out, c"V", 0, 0)
    if kind is bool:
        return put_tagged(out, c"t", value is True, 1)
    if kind is str or kind is bytes or kind is LongstrBytes:
        encoded = value.encode("utf-8", "surrogateescape") if kind is str else bytes(value)
        put_tagged(out, c"x" if kind is bytes else c"S", <uint32_t> PyBytes_GET_SIZE(encoded), 4)
        return put_bytes(out, encoded)
    if kind is Timestamp:
        return put_tagged(out, c"T", <uint64_t> value, 8)
    if kind is float or kind is Float:
        number = value
        if kind is float:
            memcpy(&bits64, &number, 8)
            return put_tagged(out, c"d", bits64, 8)
        if -3.4e38 <= number <= 3.4e38:
            single = <float> number
            memcpy(&bits32, &single, 4)
            return put_tagged(out, c"f", bits32, 4)
    elif kind is Decimal:
        return put_tagged(out, c"D", <uint64_t> <uint8_t> value[0] << 32 | <uint32_t> value[1], 5)
    elif kind is dict and depth < _table_depth_max:
        put_tagged(out, c"F", 0, 0)
        return put_table(out, value, depth + 1)
    elif kind is list and depth < _table_depth_max:
        put_tagged(out, c"A", 0, 4)
        start = len(out)
        for item in <list> value:
            put_value(out, item, depth + 1)
        return put_length(out, start)
    elif isinstance(value, int):
        integer = value
        if kind is int and integer == <int32_t> integer:
            return put_tagged(out, c"I", integer, 4)
        if kind is int or kind is Long:
            return put_tagged(out, c"l", integer, 8)
        if kind is Byte and -128 <= integer < 128:
            return put_tagged(out, c"b", integer, 1)
        if kind is UnsignedByte and integer == <uint8_t> integer:
            return put_tagged(out, c"B", integer, 1)
        if kind is Short and integer == <int16_t> integer:
            return put_tagged(out, c"s", integer, 2)
        if kind is UnsignedShort and integer == <uint16_t> integer:
            return put_tagged(out, c"u", integer, 2)
        if kind is UnsignedInt and integer == <uint32_t> integer:
            return put_tagged(out, c"i", integer, 4)
    return put_bytes(out, field_types.encode_value(value))
