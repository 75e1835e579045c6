# cython: language_level=3
"""Both ends of the pipes to the thread that writes. The functions of the same names in aio.py specify them.

The thread never takes the GIL, and the other end never gives it up.
"""

from cpython.exc cimport PyErr_SetFromErrno
from libc.errno cimport EINTR, errno
from libc.stdint cimport int64_t, uintptr_t
from posix.unistd cimport pwrite, read, write


def serve(int requests, int results):
    cdef int64_t order[4]  # descriptor, address, length, offset
    cdef int64_t result
    with nogil:
        while True:
            result = read(requests, order, sizeof(order))
            if result < 0 and errno == EINTR:
                continue
            if result <= 0:
                break
            result = pwrite(<int>order[0], <const void *><uintptr_t>order[1], order[2], order[3])
            while result < 0 and errno == EINTR:
                result = pwrite(<int>order[0], <const void *><uintptr_t>order[1], order[2], order[3])
            if result < 0:
                result = -errno
            write(results, &result, sizeof(result))  # the pipe is empty, so this does not wait


def request(int requests, int64_t fd, uintptr_t address, int64_t length, int64_t offset):
    cdef int64_t[4] content = [fd, <int64_t>address, length, offset]
    if write(requests, content, sizeof(content)) < 0:
        PyErr_SetFromErrno(OSError)


def take_result(int results):
    cdef int64_t result = 0
    if read(results, &result, sizeof(result)) < 0:
        PyErr_SetFromErrno(OSError)
    return result
