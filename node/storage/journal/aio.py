"""Asynchronous file writes with Linux AIO (io_submit(2)), one at a time.

A thread that writes would cost two hand-overs of the GIL for each write. The kernel's own queue costs none. The
libraries for this queue take `bytes`, but O_DIRECT needs memory that begins at a page. So this module makes the four
system calls itself. If the kernel or a sandbox forbids them, the write is made at once, and the caller waits.
"""

import ctypes
import logging
import mmap
import os
import platform
import select
import struct

_logger = logging.getLogger(__name__)

# setup, destroy, getevents, submit: asm/unistd_64.h of x86, asm-generic/unistd.h of the others.
_GENERIC = (0, 1, 4, 2)
_CALLS = {"x86_64": (206, 207, 208, 209), "aarch64": _GENERIC, "riscv64": _GENERIC, "loongarch64": _GENERIC}
# linux/aio_abi.h, struct iocb: data, key, rw_flags, opcode, priority, fd, buffer, count, offset, reserved, flags,
# resfd; struct io_event: data, iocb, result, result2.
_IOCB = struct.Struct("<QIiHhIQQqQII")
_EVENT = struct.Struct("<QQqq")
_PWRITE = 1  # IOCB_CMD_PWRITE
_RESFD = 1  # IOCB_FLAG_RESFD
_ONE = ctypes.c_long(1)


class PageMemory:
    """`count` bytes of page-aligned memory, as O_DIRECT needs it."""

    __slots__ = ("address", "view")

    def __init__(self, count: int) -> None:
        pages = mmap.mmap(-1, count)
        self.view = memoryview(pages)
        self.address = ctypes.addressof(ctypes.c_char.from_buffer(pages))


class AsyncWrite:
    """At most one write is in flight; `fileno` becomes readable when it has ended."""

    def __init__(self) -> None:
        self._resfd = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        self._result = 0
        # PyDLL keeps the GIL during a call. A call that released it would have to wait for it afterwards.
        self._call = ctypes.PyDLL(None, use_errno=True).syscall
        self._call.restype = ctypes.c_long
        self._context = ctypes.c_ulong(0)
        self._is_set_up = False  # set up when first needed, because it takes 10 ms to destroy
        is_64_bit = ctypes.sizeof(ctypes.c_void_p) == 8
        # None: not known for this machine, or refused by the kernel.
        self._calls = _CALLS.get(platform.machine()) if is_64_bit else None
        self._iocb, self._event = bytearray(_IOCB.size), bytearray(_EVENT.size)
        self._iocbs = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(self._iocb)))
        self._events = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(self._event)))

    def close(self) -> None:
        """No write may be in flight."""
        if self._calls and self._context.value:
            self._syscall(self._calls[1], self._context)
        os.close(self._resfd)

    def fileno(self) -> int:
        return self._resfd

    def begin(self, fd: int, memory: PageMemory, start: int, end: int, offset: int) -> None:
        """Begin to write `memory[start:end]` to the file at the offset.

        The memory must not change until the write has ended.

        Raises:
            OSError: the write could not begin.
        """
        if not self._is_set_up:
            self._set_up()
        if self._calls is None:
            self._result = os.pwrite(fd, memory.view[start:end], offset)
            os.eventfd_write(self._resfd, 1)
            return
        where = (fd, memory.address + start, end - start, offset)
        _IOCB.pack_into(self._iocb, 0, 0, 0, 0, _PWRITE, 0, *where, 0, _RESFD, self._resfd)
        if self._syscall(self._calls[3], self._context, _ONE, ctypes.byref(self._iocbs)) != 1:
            raise _os_error(ctypes.get_errno())

    def wait(self) -> None:
        """Wait until `fileno` is readable."""
        ended = select.poll()
        ended.register(self._resfd, select.POLLIN)
        ended.poll()

    def end(self) -> int:
        """Return how many bytes were written. Call this when `fileno` is readable.

        Raises:
            OSError: the write failed.
        """
        os.eventfd_read(self._resfd)
        if self._calls is None:
            return self._result
        if self._syscall(self._calls[2], self._context, _ONE, _ONE, self._events, None) != 1:
            raise _os_error(ctypes.get_errno())
        _, _, result, _ = _EVENT.unpack(self._event)
        if result < 0:
            raise _os_error(-result)
        return int(result)

    def _set_up(self) -> None:
        self._is_set_up = True
        reason = "unknown on this machine"
        if self._calls:
            if self._syscall(self._calls[0], _ONE, ctypes.byref(self._context)) == 0:
                return
            reason = os.strerror(ctypes.get_errno())
        self._calls = None
        _logger.warning(
            "no asynchronous IO here (io_setup: %s): the node waits for each write to its disk", reason
        )

    def _syscall(self, number: int, *args: object) -> int:
        return int(self._call(ctypes.c_long(number), *args))


def _os_error(number: int) -> OSError:
    return OSError(number, os.strerror(number))
