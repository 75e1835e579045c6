"""Fixtures of the transport tests."""

from collections.abc import Iterator
from logging import LogRecord

import pytest


def _is_ours(record: LogRecord) -> bool:
    return record.name != "asyncio"


@pytest.fixture(autouse=True)
def _mute_closed_loop_errors(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """Keep out of `caplog` that gRPC called a loop which an earlier test had closed. Asyncio logs that."""
    caplog.handler.addFilter(_is_ours)
    yield
    caplog.handler.removeFilter(_is_ours)
