# cython: language_level=3, cdivision=True
"""The compiled loop of weighted rendezvous hashing. `consistent_hash.py`: `_score` is the rule that it serves.

A key must keep its queue on every platform, but logarithms differ in their last bits. So the loop does not repeat the
rule's arithmetic. It encloses the reciprocal of each score in an interval that is far wider than any rounding, and
names a winner only if its interval overlaps no other.
"""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_GET_SIZE
from libc.math cimport INFINITY, fmin, log
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcpy

# The logarithms lie between -45 and 0. Rounding moves them by less than 1e-13, here and in the rule.
cdef double MARGIN = 1e-11

cdef struct Entry:
    uint64_t salt
    double weight


def find_clear_winner(uint64_t seed, bytearray table not None):
    """The position of the entry with the highest score. -1: there is none, or another score is too close to tell.

    `table` has a salt and a weight for each binding, as `struct.pack("=Qd")` writes them.
    """
    cdef const char* entries = PyByteArray_AS_STRING(table)
    cdef Py_ssize_t at, best = -1
    cdef double best_low = INFINITY, best_high = INFINITY, others_low = INFINITY, distance, low, high
    cdef uint64_t mixed
    cdef Entry entry
    for at in range(PyByteArray_GET_SIZE(table) // <Py_ssize_t> sizeof(Entry)):
        memcpy(&entry, entries + at * sizeof(Entry), sizeof(Entry))
        mixed = seed ^ entry.salt
        mixed = (mixed ^ mixed >> 30) * 0xBF58476D1CE4E5B9ULL
        mixed = (mixed ^ mixed >> 27) * 0x94D049BB133111EBULL
        mixed ^= mixed >> 31
        # 1 - x is at most -log(x), which rules out nearly all entries without a logarithm.
        if <double> <int64_t> (~mixed >> 1) * 2.0**-63 - MARGIN > best_high * entry.weight:
            continue
        distance = -log((<double> mixed + 1) * 2.0**-64)
        low, high = (distance - MARGIN) / entry.weight, (distance + MARGIN) / entry.weight
        if high < best_high:
            others_low = fmin(others_low, best_low)
            best, best_low, best_high = at, low, high
        else:
            others_low = fmin(others_low, low)
    return best if best_high < others_low else -1
