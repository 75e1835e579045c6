"""Fixtures of the transport tests."""

from collections.abc import Iterator
from logging import LogRecord

import pytest

from cluster.transport import polled


def _is_ours(record: LogRecord) -> bool:
    return record.name != "asyncio"


@pytest.fixture(autouse=True)
def _mute_closed_loop_errors(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """Keep out of `caplog` that gRPC called a loop which an earlier test had closed. Asyncio logs that."""
    caplog.handler.addFilter(_is_ours)
    yield
    caplog.handler.removeFilter(_is_ours)


@pytest.fixture(params=["public", "polled"] if polled.IS_GRPCIO_SUPPORTED else ["public"])
def _each_api(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a test with each way in which the bulk lane can write."""
    if request.param == "public":
        monkeypatch.setattr(polled, "IS_GRPCIO_SUPPORTED", False)
        monkeypatch.setattr(polled, "_cygrpc", None)
