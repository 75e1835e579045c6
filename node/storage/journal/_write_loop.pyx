# cython: language_level=3
"""The loop of the thread that writes, which never takes the GIL. `serve` in aio.py specifies it."""

from libc.errno cimport EINTR, errno
from libc.stdint cimport int64_t, uintptr_t
from posix.unistd cimport pwrite, read, write


def serve(int requests, int results):
    cdef int64_t request[4]  # descriptor, address, length, offset
    cdef int64_t result
    with nogil:
        while True:
            result = read(requests, request, sizeof(request))
            if result < 0 and errno == EINTR:
                continue
            if result <= 0:
                break
            result = pwrite(<int>request[0], <const void *><uintptr_t>request[1], request[2], request[3])
            while result < 0 and errno == EINTR:
                result = pwrite(<int>request[0], <const void *><uintptr_t>request[1], request[2], request[3])
            if result < 0:
                result = -errno
            write(results, &result, sizeof(result))  # the pipe is empty, so this does not wait
