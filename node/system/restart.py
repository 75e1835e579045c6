"""Starts the program again within its process, unless it was told to stop."""

import logging
import os
import sys
import threading

_forbidden = threading.Event()


def forbid_restart() -> None:
    """Call this at a signal to stop. The next program would not know of it, and would run on."""
    _forbidden.set()


def restart() -> None:
    """Re-execute this program. It returns only after `forbid_restart`: the next start then does what is left."""
    if not _forbidden.is_set():
        logging.shutdown()
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 - the very same command
