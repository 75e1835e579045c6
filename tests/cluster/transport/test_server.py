"""What the gRPC server leaves in the log."""

import importlib

import pytest
from grpc._cython import cygrpc


@pytest.mark.parametrize(("error", "lines"), [(cygrpc.ExecuteBatchError(), 0), (KeyError(), 1)])
def test_call_that_ends_before_its_status_is_no_error(
    caplog: pytest.LogCaptureFixture, error: Exception, lines: int
) -> None:
    """The race is inside gRPC and cannot be staged, so its own logger gets its own exception."""
    importlib.import_module("cluster.transport.server")
    vars(cygrpc)["_LOGGER"].error("raised by a servicer method", exc_info=error)
    assert len(caplog.records) == lines
