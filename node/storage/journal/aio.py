"""Asynchronous file writes, one at a time, by a thread of their own.

The event loop must go on while a disk does not, so it makes no system call on the file. Linux AIO would not do:
io_submit(2) waits for a frozen file system, and for the file system's own journal. A thread in Python costs two
hand-overs of the GIL for each write, so its loop is compiled, and takes requests and gives results through pipes.
"""

import contextlib
import ctypes
import mmap
import os
import select
import struct
import threading

HUGE_PAGE_BYTES = 2 << 20
_REQUEST = struct.Struct("=qQqq")  # descriptor, address, length, offset
_RESULT = struct.Struct("=q")  # bytes that were written, or the negated errno
# PyDLL keeps the GIL during a call. A call that released it would have to wait for it afterwards.
_write = ctypes.PyDLL(None, use_errno=True).write
_write.argtypes, _write.restype = (ctypes.c_int, ctypes.c_char_p, ctypes.c_size_t), ctypes.c_ssize_t


def serve(requests: int, results: int) -> None:
    """Carry out the requests from one pipe until it is closed, and put the result of each into the other."""
    while order := os.read(requests, _REQUEST.size):
        fd, address, length, offset = _REQUEST.unpack(order)
        try:
            result = os.pwrite(fd, (ctypes.c_char * length).from_address(address), offset)
        except OSError as error:
            result = -(error.errno or 0)
        os.write(results, _RESULT.pack(result))


def request(requests: int, fd: int, address: int, length: int, offset: int) -> None:
    """Have `serve` write. Raises OSError."""
    if _write(requests, _REQUEST.pack(fd, address, length, offset), _REQUEST.size) != _REQUEST.size:
        raise _os_error(ctypes.get_errno())


def take_result(results: int) -> int:
    """The next result of `serve`. Raises OSError if there is none yet."""
    return int(_RESULT.unpack(os.read(results, _RESULT.size))[0])


try:
    from node.storage.journal._write_loop import request as _request
    from node.storage.journal._write_loop import serve as _serve
    from node.storage.journal._write_loop import take_result as _take_result
except ImportError:  # installed without a compiler
    _serve, _request, _take_result = serve, request, take_result


class AlignedBuffer:
    """`count` bytes of page-aligned memory, as O_DIRECT needs it.

    It is in huge pages where the kernel has some. A disk takes a limited number of scattered pieces in one request, and
    each costs time, so a large write from small pages is slower.
    """

    __slots__ = ("address", "view")

    def __init__(self, count: int) -> None:
        pages = mmap.mmap(-1, count + HUGE_PAGE_BYTES, mmap.MAP_PRIVATE)
        address = ctypes.addressof(ctypes.c_char.from_buffer(pages))
        start = -address % HUGE_PAGE_BYTES
        with contextlib.suppress(AttributeError, OSError):  # not every kernel has them
            pages.madvise(mmap.MADV_HUGEPAGE, start, count)
        self.view = memoryview(pages)[start : start + count]
        self.address = address + start


class AsyncWrite:
    """At most one write is in flight; `fileno` becomes readable when it has ended."""

    def __init__(self) -> None:
        requests, self._request_fd = os.pipe()
        self._result_fd, results = os.pipe()
        os.set_blocking(self._result_fd, False)
        self._thread_pipe_fds = (requests, results)
        self._thread = threading.Thread(
            target=_serve, args=self._thread_pipe_fds, name="wal-writer", daemon=True
        )
        self._thread.start()

    def close(self) -> None:
        """Wait for the write in flight, and end the thread. Only then may the file be closed."""
        if not self._thread.is_alive():
            return
        os.close(self._request_fd)
        self._thread.join()
        for fd in (self._result_fd, *self._thread_pipe_fds):
            os.close(fd)

    def fileno(self) -> int:
        return self._result_fd

    def begin(self, fd: int, memory: AlignedBuffer, start: int, end: int, offset: int) -> None:
        """Begin to write `memory[start:end]` to the file at the offset.

        The memory must not change until the write has ended.

        Raises:
            OSError: the write could not begin.
        """
        self._memory = memory  # the thread has only its address
        _request(self._request_fd, fd, memory.address + start, end - start, offset)

    def wait(self) -> None:
        """Wait until `fileno` is readable."""
        ended = select.poll()
        ended.register(self._result_fd, select.POLLIN)
        ended.poll()

    def end(self) -> int:
        """Return how many bytes were written. Call this when `fileno` is readable.

        Raises:
            OSError: the write failed.
        """
        result: int = _take_result(self._result_fd)
        del self._memory
        if result < 0:
            raise _os_error(-result)
        return result


def _os_error(number: int) -> OSError:
    return OSError(number, os.strerror(number))
