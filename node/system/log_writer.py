"""Writes the log on a thread: stderr may be a file on a stalled disk, or a pipe that nobody reads."""

import logging
import threading
from collections import deque
from typing import TextIO

WAIT_S_MAX = 0.1
"""A caller waits so long for its line. So a log that keeps up has all lines when the process is killed."""
FLUSH_S_MAX = 2.0
"""At the end of the process."""
BACKLOG_BYTES_MAX = 1 << 20
"""Lines that wait for the stream. Further ones are dropped and counted."""


class LogWriter(logging.Handler):
    """A handler that holds up its caller only once, and briefly, when the stream stops taking lines."""

    def __init__(self, stream: TextIO) -> None:
        super().__init__()
        self._stream = stream
        self._lines: deque[str] = deque()  # the first one is being written
        self._backlog_bytes = 0
        self._dropped = 0
        self._changed = threading.Condition()
        threading.Thread(target=self._run, name="log-writer", daemon=True).start()

    def emit(self, record: logging.LogRecord) -> None:
        try:
            line = self.format(record)
        except Exception:  # noqa: BLE001 - the contract of a handler
            self.handleError(record)
            return
        with self._changed:
            is_behind = bool(self._lines)
            if self._backlog_bytes > BACKLOG_BYTES_MAX or self._dropped:
                self._dropped += 1
                return
            self._append(line)
            if not is_behind:
                self._changed.wait_for(lambda: not self._lines, WAIT_S_MAX)

    def flush(self) -> None:
        with self._changed:
            self._changed.wait_for(lambda: not self._lines, FLUSH_S_MAX)

    def _append(self, line: str) -> None:
        self._lines.append(line)
        self._backlog_bytes += len(line)
        self._changed.notify_all()

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._lines)
                line = self._lines[0]
            self._write(line)
            with self._changed:
                self._backlog_bytes -= len(self._lines.popleft())
                if self._dropped and not self._lines:
                    self._append(self._dropped_lines_notice())
                self._changed.notify_all()

    def _write(self, line: str) -> None:
        try:
            self._stream.write(line + "\n")
            self._stream.flush()
        except OSError, ValueError:
            pass  # the stream is full or closed, and there is no other place to say so

    def _dropped_lines_notice(self) -> str:
        text = f"{self._dropped} lines are missing here: stderr did not take them in time"
        self._dropped = 0
        return self.format(logging.LogRecord(__name__, logging.WARNING, __file__, 0, text, None, None))
