# cython: language_level=3, boundscheck=False, wraparound=False
"""Lays a record into stamped blocks, in one pass over its bytes. `fill_reference` in blocks.py specifies it."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBUF_WRITABLE, PyBuffer_Release, PyObject_GetBuffer
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcpy, memset

from xxhash import xxh3_64_intdigest

cdef object xxh3 = xxh3_64_intdigest
cdef uint64_t FIRST = 0x55555555, LAST = 0xAAAAAAAA

cdef enum:
    BLOCK_BYTES = 4096
    SECTOR_BYTES = 512
    DATA_BYTES = 4032
    STAMP_BYTES = 8
    SEAL_BYTES = 8
    SEALED_BYTES_MAX = 256 << 10


def fill_stamped(blocks, parts, seed, uint64_t sequence, bint is_first, bint is_last):
    cdef uint64_t check = xxh3((<char *>&sequence)[:sizeof(sequence)], <uint32_t>(<uint64_t>xxh3(seed, 0)))
    cdef uint64_t inner = <uint32_t>sequence | check << 32
    cdef uint64_t first = inner ^ FIRST << 32 if is_first else inner
    cdef uint64_t last = inner ^ LAST << 32 if is_last else inner
    cdef uint64_t seal
    cdef Py_ssize_t spare
    cdef Py_buffer view
    PyObject_GetBuffer(blocks, &view, PyBUF_WRITABLE)
    try:
        if view.len == 0 or view.len % BLOCK_BYTES:
            raise ValueError("not a whole number of blocks")
        spare = _spread(<char *>view.buf, <char *>view.buf + view.len, parts, inner)
        memcpy(<char *>view.buf + SECTOR_BYTES - STAMP_BYTES, &first, STAMP_BYTES)
        memcpy(<char *>view.buf + view.len - STAMP_BYTES, &last, STAMP_BYTES)
        if is_first and is_last and spare >= SEAL_BYTES and view.len <= SEALED_BYTES_MAX:
            seal = xxh3(blocks)
            memcpy(<char *>view.buf + view.len - BLOCK_BYTES + DATA_BYTES - SEAL_BYTES, &seal, SEAL_BYTES)
    finally:
        PyBuffer_Release(&view)


cdef Py_ssize_t _spread(char *block, char *end, parts, uint64_t stamp) except -1:
    """Returns how many bytes it has filled up with zeros."""
    cdef Py_buffer view
    cdef Py_ssize_t done, count, at = 0
    for part in parts:
        PyObject_GetBuffer(part, &view, PyBUF_SIMPLE)
        done = 0
        while done < view.len and block != end:
            count = min(view.len - done, DATA_BYTES - at)
            memcpy(block + at, <char *>view.buf + done, count)
            done, at = done + count, at + count
            if at == DATA_BYTES:
                _stamp(block, stamp)
                block, at = block + BLOCK_BYTES, 0
        count = view.len - done
        PyBuffer_Release(&view)
        if count:
            raise ValueError("the parts are longer than the blocks")
    count = (end - block) // BLOCK_BYTES * DATA_BYTES - at
    while block != end:
        memset(block + at, 0, DATA_BYTES - at)
        _stamp(block, stamp)
        block, at = block + BLOCK_BYTES, 0
    return count


cdef inline void _stamp(char *block, uint64_t stamp) noexcept:
    cdef char *covered
    cdef int sector
    for sector in range(BLOCK_BYTES // SECTOR_BYTES - 1):
        covered = block + (sector + 1) * SECTOR_BYTES - STAMP_BYTES
        memcpy(block + DATA_BYTES + sector * STAMP_BYTES, covered, STAMP_BYTES)
        memcpy(covered, &stamp, STAMP_BYTES)
    memcpy(block + BLOCK_BYTES - STAMP_BYTES, &stamp, STAMP_BYTES)
