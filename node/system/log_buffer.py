"""The newest lines of this node's log, in memory, for people who cannot read where the node writes it."""

import logging
import sys
from collections import deque
from logging.handlers import QueueHandler
from queue import SimpleQueue
from typing import Any, Final, NamedTuple

from node.system.logs import LEVELS, area_of

LINES_MAX: Final = 2000
BYTES_MAX: Final = 1 << 20
"""So much memory all texts together may take."""
TEXT_MAX: Final = 2000
"""Letters of one line. The log itself has the others, too."""


class LogQuery(NamedTuple):
    """Which lines somebody wants to read.

    Args:
        most: only so many, the newest ones.
        level: the lowest one.
        area: of the log; "": all.
        text: is in the line, in capitals or not.
    """

    most: int
    level: str = LEVELS[0]
    area: str = ""
    text: str = ""


class LogBuffer(QueueHandler):
    """Takes each line that the log gets, and forgets the oldest ones. Any thread may write."""

    def __init__(self) -> None:
        self._lines: deque[dict[str, Any]] = deque()
        self._bytes = 0
        self._count = 0  # of all lines so far
        super().__init__(SimpleQueue())  # which `enqueue` does not use
        self.setFormatter(_Text())

    def enqueue(self, record: logging.LogRecord) -> None:
        """Keep a line, whose text is complete."""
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

    def find(self, wanted: LogQuery) -> list[dict[str, Any]]:
        """The newest lines that match, the newest first."""
        levels, text = (*LEVELS[LEVELS.index(wanted.level) :], "critical"), wanted.text.lower()
        found: list[dict[str, Any]] = []
        for line in reversed(self._lines.copy()):
            if len(found) == wanted.most:
                break
            is_of_area = wanted.area in ("", line["area"])
            if is_of_area and line["level"] in levels and text in line["message"].lower():
                found.append(line)
        return found


def install_log_buffer() -> LogBuffer:
    """Keep what this process writes to its log from now on."""
    lines = LogBuffer()
    logging.getLogger().addHandler(lines)
    return lines


class _Text(logging.Formatter):
    """The text of a line. Of a fault it has only the kind: its own text comes from anywhere, and may be secret."""

    def format(self, record: logging.LogRecord) -> str:
        text = record.getMessage()
        if record.exc_info and record.exc_info[0] is not None:
            text = f"{text} ({record.exc_info[0].__name__}: the log of the node has more)"
        return text[:TEXT_MAX]
