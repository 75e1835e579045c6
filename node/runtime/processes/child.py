"""One process as its supervisor sees it: starting it, its reports, and when it may start again."""

import ctypes
import os
import signal
import socket
import subprocess
import sys
from dataclasses import dataclass, field
from functools import partial

from cluster.backoff import Backoff
from cluster.roster import member_name
from node.config.settings import Config
from node.runtime.processes.channel import ORDERS_FD_VARIABLE, Orders, Report, make_channel

PR_SET_PDEATHSIG = 1
RESTARTS_MAX = 4
"""Of a process that keeps ending; then the node stops. The first restart comes at once."""
BACKOFF_MS_MIN = 1_000
BACKOFF_MS_MAX = 4_000
STABLE_S = 60.0
"""A process that has run for so long has its backoff reset."""


def die_with_parent(parent: int, number: signal.Signals) -> None:
    """Have the kernel send this process a signal when its parent dies, even by SIGKILL."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, number, 0, 0, 0)
    if os.getppid() != parent:
        os._exit(1)


@dataclass(slots=True)
class Child:
    """Args:
    last_report_s: when it last reported; None while it starts.
    start_due_s: it does not start earlier.
    """

    config: Config
    number: int
    process: subprocess.Popen[bytes] | None = None
    channel: socket.socket | None = None
    report: Report = field(default_factory=Report)
    last_report_s: float | None = None
    start_due_s: float = 0.0
    _child_end_socket: socket.socket | None = (
        None  # stays open, or `channel` would be readable while the process exits
    )
    _started_s: float = 0.0
    _restarts: int = 0
    _backoff: Backoff = field(default_factory=lambda: Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX))

    @property
    def name(self) -> str:
        return member_name(self.config.name, self.number)

    def start(self, lock: int, inbox: int, inboxes: dict[int, int], presence: int, now_s: float) -> None:
        """Run the command of this process again, with orders. Raises OSError."""
        self.channel, self._child_end_socket = make_channel()
        channel = self._child_end_socket.fileno()
        orders = Orders(self.config, self.number, channel, lock, inbox, inboxes, presence).write()
        try:
            self.process = subprocess.Popen(  # noqa: S603 - the very same command
                [sys.executable, *sys.orig_argv[1:]],
                stdin=subprocess.DEVNULL,
                env=os.environ | {ORDERS_FD_VARIABLE: str(orders)},
                pass_fds=(orders, channel, lock, presence, inbox, *inboxes.values()),
                # Safe between fork and exec: it needs no lock that the only other thread, the log's, can hold.
                preexec_fn=partial(die_with_parent, os.getpid(), signal.SIGKILL),  # noqa: PLW1509
            )
        finally:
            os.close(orders)
        self.report, self._started_s = Report(), now_s

    def send_signal(self, number: signal.Signals) -> None:
        if self.process is not None:
            self.process.send_signal(number)

    def reap(self) -> int | None:
        """The exit code, once, if the process has ended. It is negative for a signal."""
        if self.process is None or (code := self.process.poll()) is None:
            return None
        assert self.channel is not None and self._child_end_socket is not None
        self.channel.close()
        self._child_end_socket.close()
        self.process, self.channel, self.last_report_s = None, None, None
        self.report = Report("has ended", is_done=True)
        return code

    def back_off(self, now_s: float) -> bool:
        """Set the time of the next start. False: it has ended too often."""
        if now_s - self._started_s >= STABLE_S:
            self._restarts = 0
            self._backoff.reset()
        if self._restarts == RESTARTS_MAX:
            return False
        self.start_due_s = now_s + self._backoff.grow() / 1000 if self._restarts else now_s
        self._restarts += 1
        return True
