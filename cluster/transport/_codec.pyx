# cython: language_level=3, boundscheck=False, wraparound=False
"""Encodes and decodes the frames in which everything has a shape (shapes.py), and runs no constructor in Python.

`codec.py` is the specification, and takes every other frame. The bytes are the same: protobuf writes the fields in the
order of their numbers, and leaves out those that are 0. Anything else is left to it, so this module refuses nothing.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.mem cimport PyMem_Free, PyMem_Malloc
from libc.stdint cimport UINT32_MAX, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy

from cluster.replication import envelope as _envelope

cdef object Envelope = _envelope.Envelope
cdef object new_object = object.__new__
cdef object new_tuple = tuple.__new__

cdef enum:  # `Kind` of shapes.py
    UINT64, UINT32, BOOL, BYTES, PACKED_UINT64, PACKED_UINT32, MESSAGES, PAYLOAD, MESSAGE

cdef enum:  # fields of proto/cluster/wire/peer.proto
    FRAME_ENVELOPE = 2, FRAME_DATA = 3
    TO_BOOT = 1, RPCS = 2, MARK = 9, CLOCK_MS = 10, PEER_MESSAGES = 11
    RPC_GROUP = 1, RPC_TERM = 2

cdef enum:
    NESTED = 2  # the wire type of a length and as many bytes
    VARINT_BYTES_MAX = 10
    FIRST_BYTES = 256


@cython.final
cdef class Field:
    cdef object name, convert
    cdef uint32_t number
    cdef int kind
    cdef Shape inner

    def __init__(self, field):
        self.name, self.number, self.kind, self.convert = field.name, field.number, field.kind, field.convert
        self.inner = field.inner and Shape(field.inner)


@cython.final
cdef class Shape:
    cdef object cls, to_tuple, from_tuple
    cdef uint32_t number
    cdef tuple fields

    def __init__(self, shape):
        self.cls, self.number, self.to_tuple, self.from_tuple = shape.cls, shape.number, shape.to_tuple, shape.from_tuple
        self.fields = tuple([Field(field) for field in shape.fields])


# -- encoding: from the end to the start, because a length stands before what it counts ------------------------------

cdef struct Out:
    uint8_t* buffer
    Py_ssize_t size
    Py_ssize_t used  # at its end


cdef inline Py_ssize_t varint_bytes(uint64_t value) noexcept:
    cdef Py_ssize_t size = 1
    while value > 0x7F:
        value >>= 7
        size += 1
    return size


cdef inline uint8_t* write_varint(uint8_t* at, uint64_t value) noexcept:
    while value > 0x7F:
        at[0] = value & 0x7F | 0x80
        value >>= 7
        at += 1
    at[0] = value
    return at + 1


cdef uint8_t* prepend(Out* out, Py_ssize_t count) except NULL:
    """Make room for so many bytes before the others."""
    cdef Py_ssize_t size = FIRST_BYTES + 2 * (out.used + count)
    cdef uint8_t* larger
    if out.used + count > out.size or out.buffer == NULL:
        larger = <uint8_t*>PyMem_Malloc(size)
        if larger == NULL:
            raise MemoryError
        if out.used:
            memcpy(larger + size - out.used, out.buffer + out.size - out.used, out.used)
        PyMem_Free(out.buffer)
        out.buffer, out.size = larger, size
    out.used += count
    return out.buffer + out.size - out.used


cdef int put_tagged(Out* out, uint32_t tag, uint64_t value) except -1:
    write_varint(write_varint(prepend(out, varint_bytes(tag) + varint_bytes(value)), tag), value)
    return 0


cdef inline int put(Out* out, uint32_t field, uint64_t value) except -1:
    return put_tagged(out, field << 3, value) if value else 0


cdef inline int enclose(Out* out, uint32_t field, Py_ssize_t end) except -1:
    """What was put since `used` was `end` is the content of this field."""
    return put_tagged(out, field << 3 | NESTED, out.used - end)


cdef int put_field(Out* out, Field field, value, list data) except -1:
    cdef Py_ssize_t end = out.used
    cdef uint64_t number
    cdef bytes content
    if field.kind == UINT64:
        put(out, field.number, value)
    elif field.kind == UINT32:
        put(out, field.number, <uint32_t>value)
    elif field.kind == BOOL:
        put(out, field.number, 1 if value else 0)
    elif field.kind == PAYLOAD:
        data.append(value if type(value) is bytes else b"".join((value,)))
    elif field.kind == MESSAGE:
        put_tuple(out, field.inner, value, data)
    elif field.kind == MESSAGES:
        for each in reversed(tuple(value)):
            put_tuple(out, field.inner, each, data)
    elif value:
        if field.kind == BYTES:
            content = b"".join((value,))
            memcpy(prepend(out, len(content)), PyBytes_AS_STRING(content), len(content))
        else:
            for each in reversed(tuple(value)):
                number = <uint32_t>each if field.kind == PACKED_UINT32 else <uint64_t>each
                write_varint(prepend(out, varint_bytes(number)), number)
        enclose(out, field.number, end)
    return 0


cdef int put_tuple(Out* out, Shape shape, values, list data) except -1:
    cdef Py_ssize_t at, end = out.used
    if shape.to_tuple is not None:
        values = shape.to_tuple(values)
    for at in reversed(range(len(shape.fields))):
        put_field(out, <Field>shape.fields[at], values[at], data)
    return enclose(out, shape.number, end)


cdef int put_rpc(Out* out, Shape shape, uint32_t group, message, list data) except -1:
    cdef Py_ssize_t end = out.used
    cdef Field field
    for field in reversed(shape.fields):
        put_field(out, field, getattr(message, field.name), data)
    enclose(out, shape.number, end)
    put(out, RPC_TERM, message.term)
    put(out, RPC_GROUP, group)
    return enclose(out, RPCS, end)


cdef bytes join(Out* head, list data):
    """`data` is in reverse order."""
    cdef Py_ssize_t size = head.used
    cdef bytes payload
    for payload in data:
        size += 1 + varint_bytes(len(payload)) + len(payload)
    cdef bytes frame = PyBytes_FromStringAndSize(NULL, size)
    cdef uint8_t* at = <uint8_t*>PyBytes_AS_STRING(frame)
    memcpy(at, head.buffer + head.size - head.used, head.used)
    at += head.used
    for payload in reversed(data):
        at = write_varint(write_varint(at, FRAME_DATA << 3 | NESTED), len(payload))
        memcpy(at, PyBytes_AS_STRING(payload), len(payload))
        at += len(payload)
    return frame


# -- decoding: a function returns None, or leaves a part of its span unread, if that is not as `encode` writes it ----

cdef struct Span:
    const uint8_t* at
    const uint8_t* end


cdef bint read_varint(Span* span, uint64_t* value) noexcept:
    cdef int count
    cdef uint64_t total = 0
    for count in range(min(span.end - span.at, VARINT_BYTES_MAX)):
        total |= <uint64_t>(span.at[count] & 0x7F) << 7 * count
        if span.at[count] < 0x80:
            if count + 1 != varint_bytes(total) or (count + 1 == VARINT_BYTES_MAX and span.at[count] != 1):
                return False
            span.at += count + 1
            value[0] = total
            return True
    return False


cdef inline bint read(Span* span, uint32_t tag, uint64_t* value) noexcept:
    cdef Span rest = span[0]
    cdef uint64_t found
    if read_varint(&rest, &found) and found == tag and read_varint(&rest, value):
        span.at = rest.at
        return True
    return False


cdef uint64_t take(Span* span, uint32_t field) noexcept:
    cdef uint64_t value = 0
    read(span, field << 3, &value)
    return value


cdef bint enter(Span* span, uint32_t field, Span* inner) noexcept:
    cdef Span rest = span[0]
    cdef uint64_t size
    if not read(&rest, field << 3 | NESTED, &size) or size > <uint64_t>(rest.end - rest.at):
        return False
    inner.at, inner.end = rest.at, rest.at + size
    span.at = inner.end
    return True


cdef Shape enter_choice(Span* span, dict shapes, Span* inner):
    """The shape of the one field that is left in the span."""
    cdef Span rest = span[0]
    cdef uint64_t tag
    cdef Shape shape = shapes.get(tag >> 3) if read_varint(&rest, &tag) else None
    return shape if shape is not None and enter(span, shape.number, inner) and span.at == span.end else None


cdef inline bytes content_of(Span* span):
    return PyBytes_FromStringAndSize(<const char*>span.at, span.end - span.at)


cdef object take_field(Span* span, Field field, Span* frame):
    cdef Span inner
    cdef uint64_t number
    if field.kind == BOOL:
        return take(span, field.number) != 0
    if field.kind == UINT64 or field.kind == UINT32:
        number = take(span, field.number)
        if field.kind == UINT32 and number > UINT32_MAX:
            return None
        if field.convert is None:
            return number
        return field.convert(number)
    if field.kind == PAYLOAD:
        return content_of(&inner) if enter(frame, FRAME_DATA, &inner) else None
    if field.kind == BYTES:
        return content_of(&inner) if enter(span, field.number, &inner) else b""
    cdef list items = []
    if field.kind == MESSAGE:
        return items[0] if take_list(span, field.inner, frame, items) and len(items) == 1 else None
    if field.kind == MESSAGES:
        return tuple(items) if take_list(span, field.inner, frame, items) else None
    if enter(span, field.number, &inner):
        while inner.at != inner.end:
            if not read_varint(&inner, &number) or (field.kind == PACKED_UINT32 and number > UINT32_MAX):
                return None
            items.append(number)
    return tuple(items)


cdef bint take_tuple(Span* span, Shape shape, Span* frame, list found) except -1:
    cdef list values = []
    cdef Field field
    for field in shape.fields:
        value = take_field(span, field, frame)
        if value is None:
            return False
        values.append(value)
    if span.at != span.end:
        return False
    item = new_tuple(shape.cls, values) if shape.from_tuple is None else shape.from_tuple(*values)
    if item is not None:
        found.append(item)
    return True


cdef bint take_list(Span* span, Shape shape, Span* frame, list found) except -1:
    cdef Span item
    while enter(span, shape.number, &item):
        if not take_tuple(&item, shape, frame, found):
            return False
    return True


cdef object take_rpc(Span* span, dict shapes, Span* frame, source, target):
    cdef Span content
    cdef Field field
    cdef uint64_t group = take(span, RPC_GROUP), term = take(span, RPC_TERM)
    cdef Shape shape = enter_choice(span, shapes, &content)
    if shape is None or group > UINT32_MAX:
        return None
    message = new_object(shape.cls)
    message.source, message.target, message.term = source, target, term
    for field in shape.fields:
        value = take_field(&content, field, frame)
        if value is None:
            return None
        setattr(message, field.name, value)
    return (group, message) if content.at == content.end else None


@cython.final
cdef class Codec:
    """Converts between envelopes and frames.

    Args:
        rpcs, peer_messages: the shapes of Raft's messages, and of the others. None stands for a class without one.
        lists: those of a batch, an expect, a health report and a beat, which have fields of their own in an envelope.
        serialize, parse: take the frames with any other content.
    """

    cdef dict rpcs, peer_messages  # by class, and by number
    cdef Shape batch, expect, report, beat
    cdef object serialize, parse

    def __init__(self, *, rpcs, peer_messages, lists, serialize, parse):
        self.rpcs, self.peer_messages = index(rpcs), index(peer_messages)
        self.batch, self.expect, self.report, self.beat = [Shape(shape) for shape in lists]
        self.serialize, self.parse = serialize, parse

    def to_bytes(self, envelope):
        return self.encode(envelope) or self.serialize(envelope)

    def from_bytes(self, bytes raw not None, sender, boot, receiver):
        return self.decode(raw, sender, boot, receiver) or self.parse(raw, sender, boot, receiver)

    cpdef bytes encode(self, envelope):
        """The frame of an envelope; None if something in it has no shape."""
        cdef Out out = Out(NULL, 0, 0)
        cdef list data = []
        try:
            return join(&out, data) if self.put_envelope(&out, envelope, data) else None
        finally:
            PyMem_Free(out.buffer)

    cdef bint put_envelope(self, Out* out, envelope, list data) except -1:
        cdef list others = envelope.peer_messages
        cdef Shape shape
        cdef Py_ssize_t end
        for shape in (self.beat, self.report):
            for item in reversed(others):
                if type(item) is shape.cls:
                    put_tuple(out, shape, item, data)
        for item in reversed(others):
            if type(item) is not self.beat.cls and type(item) is not self.report.cls:
                shape, end = self.peer_messages.get(type(item)), out.used
                if shape is None:
                    return False
                put_tuple(out, shape, item, data)
                enclose(out, PEER_MESSAGES, end)
        put(out, CLOCK_MS, envelope.clock_ms)
        put(out, MARK, envelope.mark)
        for item in reversed(<list?>envelope.expects):
            put_tuple(out, self.expect, item, data)
        for item in reversed(<list?>envelope.batches):
            put_tuple(out, self.batch, item, data)
        for group, message in reversed(<list?>envelope.messages):
            shape = self.rpcs.get(type(message))
            if shape is None:
                return False
            put_rpc(out, shape, group, message, data)
        put(out, TO_BOOT, envelope.to_boot)
        enclose(out, FRAME_ENVELOPE, 0)
        return True

    cpdef object decode(self, bytes raw, sender, boot, receiver):
        """The envelope in a frame that `encode` could have made; otherwise None. Raises what `from_tuple` does."""
        cdef Span frame, span, item, content
        cdef Shape shape
        cdef list messages = [], batches = [], expects = [], others = []
        frame.end = <const uint8_t*>PyBytes_AS_STRING(raw) + len(raw)
        frame.at = frame.end - len(raw)
        if not enter(&frame, FRAME_ENVELOPE, &span):
            return None
        envelope = new_object(Envelope)
        envelope.sender, envelope.boot, envelope.to_boot = sender, boot, take(&span, TO_BOOT)
        while enter(&span, RPCS, &item):
            message = take_rpc(&item, self.rpcs, &frame, sender, receiver)
            if message is None:
                return None
            messages.append(message)
        if not (take_list(&span, self.batch, &frame, batches) and take_list(&span, self.expect, &frame, expects)):
            return None
        envelope.mark = take(&span, MARK)
        envelope.clock_ms = take(&span, CLOCK_MS)
        while enter(&span, PEER_MESSAGES, &item):
            shape = enter_choice(&item, self.peer_messages, &content)
            if shape is None or not take_tuple(&content, shape, &frame, others):
                return None
        if not (take_list(&span, self.report, &frame, others) and take_list(&span, self.beat, &frame, others)):
            return None
        envelope.messages, envelope.batches, envelope.expects, envelope.peer_messages = messages, batches, expects, others
        return envelope if span.at == span.end and frame.at == frame.end else None


def uninitialized(Py_ssize_t size_bytes):
    """Like `bytes`, without the zeros. The caller must overwrite all of it."""
    return PyBytes_FromStringAndSize(NULL, size_bytes)


cdef dict index(shapes):
    return {key: Shape(shape) for shape in shapes if shape is not None for key in (shape.cls, shape.number)}
