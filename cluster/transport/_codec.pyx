# cython: language_level=3, boundscheck=False, wraparound=False
"""Encodes and decodes the frames of a round of consensus: those with only appends, their replies, and batches.

`codec.py` is the specification, and takes every frame for which a function here returns None. The bytes are the same:
protobuf writes the fields in the order of their numbers, and leaves out those that are 0. Anything else is left to it,
so this module refuses nothing. The numbers are those of proto/cluster/wire/peer.proto.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.mem cimport PyMem_Free, PyMem_Malloc
from libc.stdint cimport UINT32_MAX, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy

from cluster.raft import rpc
from cluster.replication import envelope as _envelope
from cluster import types

cdef object AppendEntries = rpc.AppendEntries
cdef object AppendReply = rpc.AppendReply
cdef object Batch = _envelope.Batch
cdef object Envelope = _envelope.Envelope
cdef object Entry = types.Entry

cdef enum:
    NESTED = 2  # the wire type of a length and as many bytes
    VARINT_BYTES_MAX = 10
    ITEM_BYTES_MAX = 128  # of the envelope's own fields, or of a message, entry or batch without what it contains


# -- encoding: from the end to the start, because a length stands before what it counts ------------------------------

cdef inline Py_ssize_t varint_bytes(uint64_t value) noexcept:
    cdef Py_ssize_t size = 1
    while value > 0x7F:
        value >>= 7
        size += 1
    return size


cdef inline uint8_t* prepend(uint8_t* at, uint8_t tag, uint64_t value) noexcept:
    cdef uint8_t* start = at - 1 - varint_bytes(value)
    start[0] = tag
    at = start + 1
    while value > 0x7F:
        at[0] = value & 0x7F | 0x80
        value >>= 7
        at += 1
    at[0] = value
    return start


cdef inline uint8_t* put(uint8_t* at, uint8_t field, uint64_t value) noexcept:
    return prepend(at, field << 3, value) if value else at


cdef inline uint8_t* enclose(uint8_t* at, uint8_t field, uint8_t* end) noexcept:
    return prepend(at, field << 3 | NESTED, end - at)


cdef uint8_t* put_append(uint8_t* at, message, tuple entries) except NULL:
    cdef uint8_t* end = at
    cdef uint8_t* entry_end
    at = put(put(at, 6, message.commit_offer), 5, message.quiet)
    for entry in reversed(entries):
        entry_end = at
        at = put(put(put(put(at, 4, entry[3]), 3, <uint32_t>entry[2]), 2, entry[1]), 1, entry[0])
        at = enclose(at, 4, entry_end)
    at = put(put(put(at, 3, message.leader_commit), 2, message.prev_log_term), 1, message.prev_log_index)
    return enclose(at, 3, end)


cdef uint8_t* put_reply(uint8_t* at, message) except NULL:
    cdef uint8_t* end = at
    at = put(put(put(at, 7, message.takes_offers), 6, message.recovering), 5, message.lazy)
    at = put(put(put(put(at, 4, message.hint_term), 3, message.hint_index), 2, message.rejected), 1, message.index)
    return enclose(at, 4, end)


cdef uint8_t* put_envelope(uint8_t* at, envelope, list messages, list batches) except NULL:
    cdef uint8_t* end = at
    cdef uint8_t* item_end
    at = put(put(at, 10, envelope.clock_ms), 9, envelope.mark)
    for batch in reversed(batches):
        item_end = at
        at = enclose(put(put(put(at, 4, batch[3]), 3, batch[2]), 1, <uint32_t>batch[0]), 3, item_end)
    for group, message in reversed(messages):
        item_end = at
        if type(message) is AppendEntries:
            at = put_append(at, message, message.entries)
        else:
            at = put_reply(at, message)
        at = enclose(put(put(at, 2, message.term), 1, <uint32_t>group), 2, item_end)
    return enclose(put(at, 1, envelope.to_boot), 2, end)


cdef bytes join(const uint8_t* head, Py_ssize_t head_bytes, list data):
    cdef Py_ssize_t size = head_bytes
    cdef bytes payload
    for payload in data:
        size += 1 + varint_bytes(len(payload)) + len(payload)
    cdef bytes frame = PyBytes_FromStringAndSize(NULL, size)
    cdef uint8_t* at = <uint8_t*>PyBytes_AS_STRING(frame) + size
    for payload in reversed(data):
        at -= len(payload)
        memcpy(at, PyBytes_AS_STRING(payload), len(payload))
        at = prepend(at, 3 << 3 | NESTED, len(payload))
    memcpy(at - head_bytes, head, head_bytes)
    return frame


def encode(envelope):
    """The frame of an envelope; None if it has other content."""
    if envelope.expects or envelope.peer_messages:
        return None
    cdef list messages = envelope.messages, batches = envelope.batches, data = []
    for _, message in messages:
        if type(message) is AppendEntries:
            for entry in <tuple?>message.entries:
                data.append(entry[4])
        elif type(message) is not AppendReply:
            return None
    for batch in batches:
        data.append(batch[1])
    cdef Py_ssize_t size = ITEM_BYTES_MAX * (1 + len(messages) + len(data))
    cdef uint8_t* buffer = <uint8_t*>PyMem_Malloc(size)
    cdef uint8_t* start
    if buffer == NULL:
        raise MemoryError
    try:
        start = put_envelope(buffer + size, envelope, messages, batches)
        return join(start, buffer + size - start, data)
    finally:
        PyMem_Free(buffer)


# -- decoding: a field that is not as `encode` writes it stays unread, so that its span never comes to its end -------

cdef struct Span:
    const uint8_t* at
    const uint8_t* end


cdef inline bint read(Span* span, uint8_t tag, uint64_t* value) noexcept:
    cdef int count
    value[0] = 0
    if span.at == span.end or span.at[0] != tag:
        return False
    cdef uint64_t total = 0
    for count in range(1, min(span.end - span.at, VARINT_BYTES_MAX + 1)):
        total |= <uint64_t>(span.at[count] & 0x7F) << 7 * (count - 1)
        if span.at[count] < 0x80:
            if count != varint_bytes(total) or (count == VARINT_BYTES_MAX and span.at[count] != 1):
                return False
            span.at += count + 1
            value[0] = total
            return True
    return False


cdef inline uint64_t take(Span* span, uint8_t field) noexcept:
    cdef uint64_t value
    read(span, field << 3, &value)
    return value


cdef inline bint enter(Span* span, uint8_t field, Span* inner) noexcept:
    cdef Span rest = span[0]
    cdef uint64_t size
    if not read(&rest, field << 3 | NESTED, &size) or size > <uint64_t>(rest.end - rest.at):
        return False
    inner.at, inner.end = rest.at, rest.at + size
    span.at = inner.end
    return True


cdef inline object take_payload(Span* frame):
    cdef Span data
    return PyBytes_FromStringAndSize(<const char*>data.at, data.end - data.at) if enter(frame, 3, &data) else None


cdef object take_append(Span* span, Span* frame, source, target, term):
    cdef Span inner
    cdef list entries = []
    previous, previous_term, commit = take(span, 1), take(span, 2), take(span, 3)
    while enter(span, 4, &inner):
        index, entry_term, kind, ts = take(&inner, 1), take(&inner, 2), take(&inner, 3), take(&inner, 4)
        payload = take_payload(frame)
        if inner.at != inner.end or kind > UINT32_MAX or payload is None:
            return None
        entries.append(Entry(index, entry_term, kind, ts, payload))
    quiet, offer = take(span, 5) != 0, take(span, 6)
    return AppendEntries(source, target, term, previous, previous_term, commit, tuple(entries), quiet, offer)


cdef object take_reply(Span* span, source, target, term):
    index, rejected, hint_index, hint_term = take(span, 1), take(span, 2) != 0, take(span, 3), take(span, 4)
    lazy, recovering, takes_offers = take(span, 5) != 0, take(span, 6) != 0, take(span, 7) != 0
    return AppendReply(source, target, term, index, rejected, hint_index, hint_term, lazy, recovering, takes_offers)


def decode(bytes raw not None, sender, boot, receiver):
    """The envelope in a frame that `encode` could have made; otherwise None."""
    cdef Span frame, span, item, content
    cdef list messages = [], batches = []
    frame.at = <const uint8_t*>PyBytes_AS_STRING(raw)
    frame.end = frame.at + len(raw)
    if not enter(&frame, 2, &span):
        return None
    to_boot = take(&span, 1)
    while enter(&span, 2, &item):
        group, term = take(&item, 1), take(&item, 2)
        if enter(&item, 3, &content):
            message = take_append(&content, &frame, sender, receiver, term)
        elif enter(&item, 4, &content):
            message = take_reply(&content, sender, receiver, term)
        else:
            return None
        if message is None or content.at != content.end or item.at != item.end or group > UINT32_MAX:
            return None
        messages.append((group, message))
    while enter(&span, 3, &item):
        group, pending_from, is_background = take(&item, 1), take(&item, 3), take(&item, 4) != 0
        payload = take_payload(&frame)
        if item.at != item.end or group > UINT32_MAX or payload is None:
            return None
        batches.append(Batch(group, payload, pending_from, is_background))
    mark, clock_ms = take(&span, 9), take(&span, 10)
    if span.at != span.end or frame.at != frame.end:
        return None
    return Envelope(sender, boot, to_boot, messages, batches, [], [], mark, clock_ms)
