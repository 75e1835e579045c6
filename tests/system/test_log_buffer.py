"""The lines of the log that a node buffers."""

import logging
import sys
from collections.abc import Iterator

import pytest

from node.system import log_buffer
from node.system.log_buffer import BYTES_MAX, LINE_CHARS_MAX, LINES_MAX, LogBuffer, LogQuery


@pytest.fixture
def lines() -> Iterator[LogBuffer]:
    """Those of this test."""
    kept = log_buffer.install_log_buffer()
    logging.getLogger("node").setLevel("INFO")
    yield kept
    logging.getLogger().removeHandler(kept)
    logging.getLogger("node").setLevel("NOTSET")


def texts(lines: LogBuffer, **filters: str) -> list[str]:
    return [line["message"] for line in lines.find(LogQuery(LINES_MAX, **filters))]


def test_line_has_its_area_and_its_level(lines: LogBuffer) -> None:
    logging.getLogger("node.auth.failed_logins").warning("refused %r", "anna")
    (line,) = lines.find(LogQuery(1))
    assert line.pop("at_ms") > 1_700_000_000_000
    assert line == {"number": 1, "level": "warning", "area": "logins", "message": "refused 'anna'"}


def test_lines_are_found_by_level_area_and_text(lines: LogBuffer) -> None:
    logging.getLogger("node.auth.failed_logins").warning("refused Anna")
    logging.getLogger("node.net.tls").info("new certificate for anna")
    logging.getLogger("node.net.tls").critical("no certificate")
    assert texts(lines) == ["no certificate", "new certificate for anna", "refused Anna"]
    assert texts(lines, level="warning") == ["no certificate", "refused Anna"]
    assert texts(lines, area="tls", text="ANNA") == ["new certificate for anna"]
    assert len(lines.find(LogQuery(2))) == 2


def test_oldest_lines_are_evicted(lines: LogBuffer) -> None:
    """By their number, and by the memory that they take. A single one is cut."""
    logger = logging.getLogger("node.app")
    for number in range(LINES_MAX + 1):
        logger.info("%d", number)
    assert (texts(lines)[0], texts(lines)[-1], len(texts(lines))) == (str(LINES_MAX), "1", LINES_MAX)
    for _ in range(LINES_MAX):
        logger.info(2 * LINE_CHARS_MAX * "a")
    assert BYTES_MAX * 0.99 < sum(map(sys.getsizeof, texts(lines))) <= BYTES_MAX


def test_exception_message_is_not_buffered(lines: LogBuffer) -> None:
    """It may be anything, also a secret. Its type is enough to find it in the log."""
    try:
        raise ValueError("password: secret")
    except ValueError:
        logging.getLogger("node.app").exception("it failed")
    assert texts(lines) == ["it failed (ValueError: the log of the node has more)"]
