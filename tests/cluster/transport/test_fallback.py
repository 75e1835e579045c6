"""A transport without one of its tunings says why, and what to do."""

import pytest

from cluster.transport import ENGINE_OFF
from cluster.transport.fallback import TUNED_RELEASE, describe_fallback
from cluster.transport.polled import TESTED_RELEASES
from tests.cluster.transport.test_network import ROOT


def test_the_locked_grpcio_has_both_tunings() -> None:
    """Otherwise `make lock` would make every link dearer unnoticed. polled.py says what to do."""
    assert f"\ngrpcio=={TUNED_RELEASE} " in (ROOT / "requirements.lock").read_text()
    assert TUNED_RELEASE in TESTED_RELEASES
    assert describe_fallback(TUNED_RELEASE, experiments=f"other,{ENGINE_OFF}") == ""


@pytest.mark.parametrize("release", ["1.63.0", "1.85.6", "1.86.1", "2.0.0rc1"])
def test_another_release_is_named_with_the_cure(release: str) -> None:
    text = describe_fallback(release, experiments=ENGINE_OFF)
    assert text.startswith(f"grpcio {release} ")
    assert f"pip install grpcio=={TUNED_RELEASE}" in text


@pytest.mark.parametrize("experiments", ["", "-event_engine_client"])
def test_an_operators_variable_is_named(experiments: str) -> None:
    assert describe_fallback(TUNED_RELEASE, experiments=experiments).startswith("GRPC_EXPERIMENTS ")
