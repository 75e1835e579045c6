"""Keeps the signals that mean nothing to a node from ending it in silence, which is their default."""

import faulthandler
import signal
from typing import Final

IGNORED: Final = (
    signal.SIGHUP,
    signal.SIGUSR1,
    signal.SIGUSR2,
    signal.SIGALRM,
    signal.SIGVTALRM,
    signal.SIGPROF,
    signal.SIGIO,
    signal.SIGPWR,
    signal.SIGSTKFLT,
    *range(signal.SIGRTMIN, signal.SIGRTMAX + 1),
)
"""Hooks for logs and certificates send the first three. A node has no log file, and watches its certificates itself."""
TRACED: Final = (signal.SIGQUIT, signal.SIGXCPU)
"""They are meant to end a process at once. It first writes where each of its threads is."""
_STDERR: Final = 2


def disarm_signals() -> None:
    """Call this first. An ignored signal stays so in a child and after `exec`, so no restart has a gap."""
    for number in IGNORED:
        if signal.getsignal(number) is signal.SIG_DFL:  # a profiler may have a handler
            signal.signal(number, signal.SIG_IGN)
    for number in TRACED:
        faulthandler.register(number, _STDERR, all_threads=True, chain=True)
