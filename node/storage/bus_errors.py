"""Catches SIGBUS, by which the kernel reports that it cannot read a page of LMDB's mapped file.

The read cannot be resumed, and its thread may hold LMDB's locks. So the handler records the place, and replaces the
process. The next start reads that place with a system call, and gets an ordinary error (crash_marker.py).

Python's own handlers run only after the failed instruction, which never ends. This one is a callback of `ctypes`.
That is safe, because the signal comes from a read of the map, and never from within an allocator.
"""

import ctypes
import os
import signal
import threading
from collections.abc import Callable
from pathlib import Path

_SA_SIGINFO = 4


class _Info(ctypes.Structure):
    """The beginning of siginfo_t."""

    _fields_ = (
        ("number", ctypes.c_int),
        ("error", ctypes.c_int),
        ("code", ctypes.c_int),
        ("address", ctypes.c_size_t),
    )


class _Action(ctypes.Structure):
    """struct sigaction, as glibc and musl have it on x86-64 and on ARM."""

    _fields_ = (
        ("handler", ctypes.c_void_p),
        ("mask", ctypes.c_byte * 128),
        ("flags", ctypes.c_int),
        ("restorer", ctypes.c_void_p),
    )


class BusErrors:
    """The handler of a process."""

    def __init__(self) -> None:
        self._on_error: Callable[[Path, int], object] | None = None
        self._first = threading.Lock()  # never released: other threads that fail wait for the end
        self._callback = ctypes.CFUNCTYPE(None, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)(self._handle)

    def catch(self, on_error: Callable[[Path, int], object]) -> None:
        """`on_error` gets a file of LMDB and an offset in it. If it returns, the signal ends the process."""
        self._on_error = on_error
        self.install()

    def install(self) -> None:
        """Call this again after `faulthandler` has taken the signal."""
        if self._on_error is not None:
            _set_action(_Action(handler=ctypes.cast(self._callback, ctypes.c_void_p), flags=_SA_SIGINFO))

    def _handle(self, _number: int, pointer: int, _context: int) -> None:
        self._first.acquire()
        try:
            info = _Info.from_address(pointer)
            is_from_kernel = info.code > 0
            if is_from_kernel and self._on_error is not None and (place := _place_of(info.address)):
                signal.pthread_sigmask(signal.SIG_SETMASK, ())  # a new program would inherit the mask
                self._on_error(*place)
        finally:
            _set_action(_Action())
            os.kill(os.getpid(), signal.SIGBUS)


def _set_action(action: _Action) -> None:
    ctypes.CDLL(None).sigaction(int(signal.SIGBUS), ctypes.byref(action), None)


def _place_of(address: int) -> tuple[Path, int] | None:
    for line in os.fsdecode(Path("/proc/self/maps").read_bytes()).splitlines():
        if line.endswith(("/data.mdb", "/entries.mdb")):
            span, _, offset, _, _, name = line.split(maxsplit=5)
            start, end = (int(each, 16) for each in span.split("-"))
            if start <= address < end:
                return Path(name), int(offset, 16) + address - start
    return None


BUS_ERRORS = BusErrors()
