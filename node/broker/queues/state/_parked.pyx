# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""`parked_reference.py`, compiled. It has the contracts. Here, many records move a segment only once."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBUF_WRITABLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.long cimport PyLong_AsUnsignedLongLongMask as low_bits
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint64_t
from libc.string cimport memchr, memcpy, memmove

import heapq

from node.broker.queues.state import parked_reference, runs as run_fields

cdef object heappop = heapq.heappop, heappush = heapq.heappush, new_tuple = tuple.__new__
cdef object Block = parked_reference.Block, BUSY_SHIFT = parked_reference.BUSY_SHIFT
cdef uint64_t KEY_MASK = parked_reference.ROUND - 1, PRIORITY_MASK = run_fields.PRIORITY_MASK
cdef int KEY_SHIFT = run_fields.KEY_SHIFT

cdef enum:  # of a block of runs; see columns.py
    FIELDS = 9
    SLOTS_MAX = 256
    WIDTHS_AT = 5
    LOWS_AT = WIDTHS_AT + FIELDS
    COLUMNS_AT = LOWS_AT + 16 * FIELDS

ctypedef struct Segment:
    uint64_t *keys
    uint16_t *slots
    Py_ssize_t count


cdef inline uint64_t big_endian(const uint8_t *at, int width) noexcept:
    cdef uint64_t value = 0
    cdef int each
    for each in range(width):
        value = value << 8 | at[each]
    return value


cdef inline void put_big_endian(uint8_t *at, uint64_t value, int width) noexcept:
    cdef int each
    for each in range(width):
        at[each] = <uint8_t>(value >> 8 * (width - 1 - each))


def cut_by_key(tuple run not None, list keys not None):
    cdef int64_t first, start = 0, at
    cdef uint64_t priority
    cdef list parts = []
    index, offset, first, _, returns, failures, (priority, expires_at, size) = run
    for at in range(1, len(keys) + 1):
        if at == len(keys) or <uint64_t>keys[at] != <uint64_t>keys[start]:
            traits = (<uint64_t>keys[start] << KEY_SHIFT | priority & PRIORITY_MASK, expires_at, size)
            parts.append((index, offset, first + start, at - start, returns, failures, traits))
            start = at
    return parts


def take_runs(blocks, dict tail not None, list positions not None, int64_t size):
    cdef Py_ssize_t start = 0, stop
    cdef int64_t number
    cdef list taken = []
    while start < len(positions):
        number, stop = <int64_t>positions[start] // size, start + 1
        while stop < len(positions) and <int64_t>positions[stop] // size == number:
            stop += 1
        wanted = [<int64_t>position % size for position in positions[start:stop]]
        start, block = stop, blocks.get(number)
        if block is None:
            taken += [tail.pop(slot) for slot in wanted]
        elif (rest := take_slots(<bytes?>block[0], <bytes?>block[1], wanted, taken))[1]:
            blocks[number] = new_tuple(Block, rest)
        else:
            del blocks[number]
    return taken


cdef tuple take_slots(bytes runs, bytes slots, list wanted, list taken):
    """Add the runs in some ascending slots to `taken`. Returns the block without them."""
    cdef const uint8_t *block = runs
    cdef const uint8_t *first_slot = slots
    cdef const uint8_t *column
    cdef Py_ssize_t count = len(slots), gone = len(wanted), record_bytes = 0, at = 0, each, field, width
    cdef Py_ssize_t places[SLOTS_MAX + 1]
    cdef uint64_t values[FIELDS]
    for field in range(FIELDS if len(runs) >= COLUMNS_AT else 0):
        record_bytes += block[WIDTHS_AT + field]
    if len(runs) != COLUMNS_AT + count * record_bytes or count > SLOTS_MAX:
        raise ValueError("the runs of a block do not fit its slots")
    for each in range(gone):
        column = <const uint8_t *>memchr(first_slot + at, <uint8_t>wanted[each], count - at)
        if column == NULL:
            raise ValueError("the block has no such run")
        places[each] = at = column - first_slot
        column = block + COLUMNS_AT
        for field in range(FIELDS):
            width = block[WIDTHS_AT + field]
            values[field] = big_endian(block + LOWS_AT + 8 * field, 8) + big_endian(column + at * width, width)
            column += count * width
        traits = (values[6], values[7], values[8])
        taken.append((values[0], values[1], values[2], values[3], values[4], values[5], traits))
        at += 1
    places[gone] = count
    rest = PyBytes_FromStringAndSize(NULL, len(runs) - gone * record_bytes)
    rest_slots = PyBytes_FromStringAndSize(NULL, count - gone)
    copy_others(<uint8_t *>PyBytes_AS_STRING(rest_slots), first_slot, 1, places, gone)
    cdef uint8_t *to = <uint8_t *>PyBytes_AS_STRING(rest)
    memcpy(to, block, COLUMNS_AT)
    to[2], to[3] = (count - gone) >> 8, (count - gone) & 0xFF
    to, column = to + COLUMNS_AT, block + COLUMNS_AT
    for field in range(FIELDS):
        width = block[WIDTHS_AT + field]
        copy_others(to, column, width, places, gone)
        to, column = to + (count - gone) * width, column + count * width
    return rest, rest_slots


cdef void copy_others(uint8_t *to, const uint8_t *column, int width, Py_ssize_t *places, Py_ssize_t gone) noexcept:
    cdef Py_ssize_t each, start = 0
    for each in range(gone + 1 if width else 0):
        memcpy(to + (start - each) * width, column + start * width, (places[each] - start) * width)
        start = places[each] + 1


def pack_runs(list runs not None):
    cdef uint64_t values[SLOTS_MAX][FIELDS]
    cdef uint8_t block[COLUMNS_AT + 8 * FIELDS * SLOTS_MAX]
    cdef uint64_t low, high
    cdef uint64_t *row
    cdef Py_ssize_t count = len(runs), end = COLUMNS_AT, at, field, width
    if not 0 < count <= SLOTS_MAX:
        raise ValueError(f"a block cannot have {count} runs")
    for at in range(count):
        row = values[at]
        row[0], row[1], row[2], row[3], row[4], row[5], (row[6], row[7], row[8]) = runs[at]
    put_big_endian(block, count << 8 | FIELDS, WIDTHS_AT)
    for field in range(FIELDS):
        low = high = values[0][field]
        for at in range(count):
            low, high = min(low, values[at][field]), max(high, values[at][field])
        width = high > low
        while 0 < width < 8 and (high - low) >> 8 * width:
            width *= 2
        block[WIDTHS_AT + field] = width
        put_big_endian(block + LOWS_AT + 8 * field, low, 8)
        put_big_endian(block + LOWS_AT + 8 * (FIELDS + field), high, 8)
        for at in range(count):
            put_big_endian(block + end, values[at][field] - low, width)
            end += width
    return PyBytes_FromStringAndSize(<const char *>block, end)


cdef Segment segment_of(keys, slots, int flags) except *:
    """It is valid while the columns keep their lengths."""
    cdef Py_buffer view
    cdef Segment segment
    PyObject_GetBuffer(keys, &view, flags)
    segment.keys, segment.count = <uint64_t *>view.buf, view.len // 8
    PyBuffer_Release(&view)
    PyObject_GetBuffer(slots, &view, flags)
    segment.slots, segment.count = <uint16_t *>view.buf, min(segment.count, view.len // 2)
    PyBuffer_Release(&view)
    return segment


cdef inline Py_ssize_t place_of(Segment segment, Py_ssize_t high, uint64_t key, int64_t slot) noexcept:
    """Of the first record that is not before this one."""
    cdef Py_ssize_t low = 0, middle
    while low < high:
        middle = (low + high) // 2
        if segment.keys[middle] < key or (segment.keys[middle] == key and segment.slots[middle] < slot):
            low = middle + 1
        else:
            high = middle
    return low


cdef inline void move(Segment segment, Py_ssize_t start, Py_ssize_t stop, Py_ssize_t distance) noexcept:
    memmove(segment.keys + start + distance, segment.keys + start, 8 * (stop - start))
    memmove(segment.slots + start + distance, segment.slots + start, 2 * (stop - start))


def find_slot(keys, slots, uint64_t key, int64_t slot_min):
    cdef Segment segment = segment_of(keys, slots, PyBUF_SIMPLE)
    cdef Py_ssize_t at = place_of(segment, segment.count, key, slot_min)
    return <int>segment.slots[at] if at < segment.count and segment.keys[at] == key else -1


def add_records(keys, slots, list new_keys not None, int64_t first_slot):
    cdef Py_ssize_t left = len(new_keys), at, stop, number
    cdef list numbers = sorted(range(left), key=new_keys.__getitem__)
    keys.frombytes(bytes(8 * left))
    slots.frombytes(bytes(2 * left))
    cdef Segment segment = segment_of(keys, slots, PyBUF_WRITABLE)
    stop = segment.count - left
    for number in reversed(numbers):
        at = place_of(segment, stop, new_keys[number], first_slot)
        move(segment, at, stop, left)
        stop, left = at, left - 1
        segment.keys[at + left], segment.slots[at + left] = new_keys[number], first_slot + number


def remove_records(keys, slots, dict records not None):
    cdef Segment segment = segment_of(keys, slots, PyBUF_WRITABLE)
    cdef Py_ssize_t at, number
    cdef list places = [segment.count]
    for slot, key in records.items():
        at = place_of(segment, segment.count, key, slot)
        if at == segment.count or segment.slots[at] != <int64_t>slot:
            raise ValueError("the segment has no such record")
        places.append(at)
    places.sort()
    for number in range(1, len(places)):
        move(segment, <Py_ssize_t>places[number - 1] + 1, places[number], -number)
    del keys[segment.count - len(records) :], slots[segment.count - len(records) :]


def count_keys(dict busy not None, runs, int64_t sign):
    cdef int64_t count
    cdef uint64_t priority
    cdef object key
    cdef list keys = []
    for _, _, _, count, _, _, (priority, _, _) in runs:
        key = priority >> KEY_SHIFT
        keys.append(key)
        count = <int64_t>busy.get(key, 0) + sign * count
        if count:
            busy[key] = count
        else:
            del busy[key]
    return keys


def rank_keys(ranks, keys, waiting, dict busy not None, busy_max):
    cdef dict by_key, cursors
    by_key, heap, cursors = ranks
    for key in keys:
        count = busy.get(key, 0)
        if key in waiting and count < busy_max:
            last = cursors.get(count) or count << BUSY_SHIFT
            rank = last + <uint64_t>((<uint64_t>key - low_bits(last) - 1 & KEY_MASK) + 1)
            if rank != by_key.get(key):
                by_key[key] = rank
                heappush(heap, rank)
        else:
            by_key.pop(key, None)


def pop_equals(ranks, Py_ssize_t count_max, is_waiting):
    cdef dict by_key, found = {}
    cdef list heap
    cdef object key
    by_key, heap, _ = ranks
    end = (heap[0] >> BUSY_SHIFT) + 1 << BUSY_SHIFT if heap else 0
    while heap and heap[0] < end and len(found) < count_max:
        rank = heappop(heap)
        key = low_bits(rank) & KEY_MASK
        if by_key.get(key) == rank:
            del by_key[key]
            if is_waiting(key):
                found[key] = rank
    return found
