"""A log whose stream stops taking lines."""

import io
import logging
import threading

import pytest

from node.system import log_writer
from node.system.log_writer import LogWriter


class Stalled(io.StringIO):
    def __init__(self) -> None:
        super().__init__()
        self.goes_on = threading.Event()

    def write(self, text: str) -> int:
        assert self.goes_on.wait(60)
        return super().write(text)


def test_stalled_stream_holds_up_no_caller_and_learns_what_it_has_missed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(log_writer, "BACKLOG_BYTES_MAX", 15)
    monkeypatch.setattr(log_writer, "FLUSH_S_MAX", 60)
    stream = Stalled()
    writer = LogWriter(stream)
    for number in range(10):
        writer.handle(logging.makeLogRecord({"msg": f"line {number}"}))
    assert stream.getvalue() == ""
    stream.goes_on.set()
    writer.flush()
    missing = "7 lines are missing here: stderr did not take them in time"
    assert stream.getvalue().splitlines() == ["line 0", "line 1", "line 2", missing]
