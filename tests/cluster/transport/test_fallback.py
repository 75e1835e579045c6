"""A node warns of a variable that undoes the transport's tuning, and of no release of grpcio."""

import pytest

from cluster.transport import EVENT_ENGINE_OFF_FLAGS
from cluster.transport.fallback import describe_fallback


@pytest.mark.parametrize("experiments", ["", "-event_engine_client"])
def test_an_operators_variable_is_named(experiments: str) -> None:
    assert describe_fallback(experiments, engine_can_be_off=True).startswith("GRPC_EXPERIMENTS ")


def test_further_experiments_do_no_harm() -> None:
    assert describe_fallback(f"other,{EVENT_ENGINE_OFF_FLAGS}", engine_can_be_off=True) == ""


def test_a_grpcio_without_the_switch_gets_no_warning() -> None:
    """A plain `pip install` brings such a release."""
    assert describe_fallback("", engine_can_be_off=False) == ""
