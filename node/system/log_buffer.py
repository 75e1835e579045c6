"""The newest lines of this node's log, in memory, for operators without access to its stderr."""

import logging
import sys
from collections import deque
from logging.handlers import QueueHandler
from queue import SimpleQueue
from traceback import walk_tb
from typing import Any, Final, NamedTuple

from node.system.logs import LEVELS, area_of

LINES_MAX: Final = 2000
BYTES_MAX: Final = 1 << 20
"""Memory for all texts together."""
LINE_CHARS_MAX: Final = 2000
"""Characters of one line. Only the copy in the buffer is truncated."""
TRACEBACKS_MAX: Final = 20
FRAMES_MAX: Final = 40
"""The innermost ones of an exception."""
CAUSES_MAX: Final = 5


class LogQuery(NamedTuple):
    """A filter for the buffer.

    Args:
        limit: only so many lines, the newest ones.
        level: the lowest one.
        area: "" for all.
        text: a substring, case-insensitive.
    """

    limit: int
    level: str = LEVELS[0]
    area: str = ""
    text: str = ""


class LogBuffer(QueueHandler):
    """A ring buffer of log lines. Any thread may write."""

    def __init__(self) -> None:
        self._lines: deque[dict[str, Any]] = deque()
        self._tracebacks: dict[tuple[str, ...], dict[str, Any]] = {}  # the newest last
        self._bytes = 0
        self._count = 0  # of all lines so far
        super().__init__(SimpleQueue())  # which `enqueue` does not use
        self.setFormatter(_RedactingFormatter())

    def prepare(self, record: logging.LogRecord) -> Any:
        if record.exc_info and record.exc_info[1] is not None:
            frames = _frames_of(record.exc_info[1])
            count = self._tracebacks.pop(frames, {}).get("count", 0) + 1
            self._tracebacks[frames] = {
                "last_ms": int(record.created * 1000),
                "count": count,
                "frames": frames,
            }
            if len(self._tracebacks) > TRACEBACKS_MAX:
                del self._tracebacks[next(iter(self._tracebacks))]
        return super().prepare(record)

    def enqueue(self, record: logging.LogRecord) -> None:
        text = record.getMessage()
        self._count += 1
        self._bytes += sys.getsizeof(text)
        self._lines.append(
            {
                "number": self._count,
                "at_ms": int(record.created * 1000),
                "level": record.levelname.lower(),
                "area": area_of(record.name),
                "message": text,
            }
        )
        while len(self._lines) > LINES_MAX or self._bytes > BYTES_MAX:
            self._bytes -= sys.getsizeof(self._lines.popleft()["message"])

    def find(self, query: LogQuery) -> list[dict[str, Any]]:
        """The newest lines that match, the newest first."""
        levels, text = (*LEVELS[LEVELS.index(query.level) :], "critical"), query.text.lower()
        matches: list[dict[str, Any]] = []
        for line in reversed(self._lines.copy()):
            if len(matches) == query.limit:
                break
            is_of_area = query.area in ("", line["area"])
            if is_of_area and line["level"] in levels and text in line["message"].lower():
                matches.append(line)
        return matches

    def tracebacks(self) -> list[dict[str, Any]]:
        """Each of the newest ones once, with how often and when it was last logged."""
        return list(self._tracebacks.copy().values())


def install_log_buffer() -> LogBuffer:
    """Keep what this process writes to its log from now on."""
    lines = LogBuffer()
    logging.getLogger().addHandler(lines)
    return lines


def _frames_of(error: BaseException) -> tuple[str, ...]:
    """The places and the type of each cause, and then its own. It has no message, which may contain secrets."""
    lines: list[str] = []
    for _ in range(CAUSES_MAX):
        places = [
            f"{frame.f_code.co_filename}, line {line}, in {frame.f_code.co_qualname}"
            for frame, line in walk_tb(error.__traceback__)
        ]
        lines[:0] = [*places[-FRAMES_MAX:], type(error).__name__]
        if (cause := error.__cause__ or error.__context__) is None:
            break
        error = cause
    return tuple(lines)


class _RedactingFormatter(logging.Formatter):
    """The text of a line. Of an exception it has only the type, because the message may contain secrets."""

    def format(self, record: logging.LogRecord) -> str:
        text = record.getMessage()
        if record.exc_info and record.exc_info[0] is not None:
            text = f"{text} ({record.exc_info[0].__name__}: the log of the node has more)"
        return text[:LINE_CHARS_MAX]
