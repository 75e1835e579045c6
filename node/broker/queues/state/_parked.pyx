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
    cdef int64_t position
    cdef object number
    cdef list taken = []
    for position in positions:
        number = position // size
        if number not in blocks:
            taken.append(tail.pop(position % size))
            continue
        block = blocks[number]
        run, rest = take_run(<bytes?>block[0], <bytes?>block[1], position % size)
        taken.append(run)
        if rest[1]:
            blocks[number] = new_tuple(Block, rest)
        else:
            del blocks[number]
    return taken


cdef tuple take_run(bytes runs, bytes slots, uint8_t slot):
    cdef const uint8_t *block = runs
    cdef const char *first_slot = slots
    cdef Py_ssize_t count = len(slots), record_bytes = 0, at, field, width
    cdef const char *found = <const char *>memchr(first_slot, slot, count)
    cdef uint64_t values[FIELDS]
    if found == NULL or len(runs) < COLUMNS_AT:
        raise ValueError("the block has no such run")
    for field in range(FIELDS):
        record_bytes += block[WIDTHS_AT + field]
    if len(runs) != COLUMNS_AT + count * record_bytes:
        raise ValueError("the runs of a block do not fit its slots")
    at, rest = found - first_slot, PyBytes_FromStringAndSize(NULL, len(runs) - record_bytes)
    cdef uint8_t *to = <uint8_t *>PyBytes_AS_STRING(rest)
    cdef const uint8_t *column = block + COLUMNS_AT
    memcpy(to, block, COLUMNS_AT)
    for field in range(4):
        to[field] = <uint8_t>((count - 1) >> 8 * (3 - field))
    to += COLUMNS_AT
    for field in range(FIELDS):
        width = block[WIDTHS_AT + field]
        values[field] = big_endian(block + LOWS_AT + 8 * field, 8) + big_endian(column + at * width, width)
        memcpy(to, column, at * width)
        memcpy(to + at * width, column + (at + 1) * width, (count - 1 - at) * width)
        to += (count - 1) * width
        column += count * width
    run = (values[0], values[1], values[2], values[3], values[4], values[5], (values[6], values[7], values[8]))
    return run, (rest, <bytes>first_slot[:at] + <bytes>first_slot[at + 1 : count])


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
