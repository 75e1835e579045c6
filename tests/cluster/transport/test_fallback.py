"""A transport without one of its tunings says why, and what to do."""

import pytest

from cluster.transport import EVENT_ENGINE_OFF_FLAGS
from cluster.transport.fallback import TUNED_GRPCIO_RELEASE, describe_fallback
from cluster.transport.polled import TESTED_RELEASES
from tests.cluster.transport.ends import ROOT


def test_the_locked_grpcio_has_both_tunings() -> None:
    """Otherwise `make lock` would make every link dearer unnoticed. polled.py says what to do."""
    assert f"\ngrpcio=={TUNED_GRPCIO_RELEASE} " in (ROOT / "requirements.lock").read_text()
    assert TUNED_GRPCIO_RELEASE in TESTED_RELEASES
    assert describe_fallback(TUNED_GRPCIO_RELEASE, experiments=f"other,{EVENT_ENGINE_OFF_FLAGS}") == ""


@pytest.mark.parametrize("release", ["1.63.0", "1.85.6", "1.86.1", "2.0.0rc1"])
def test_another_release_is_named_with_the_cure(release: str) -> None:
    text = describe_fallback(release, experiments=EVENT_ENGINE_OFF_FLAGS)
    assert text.startswith(f"grpcio {release} ")
    assert f"pip install grpcio=={TUNED_GRPCIO_RELEASE}" in text


@pytest.mark.parametrize("experiments", ["", "-event_engine_client"])
def test_an_operators_variable_is_named(experiments: str) -> None:
    assert describe_fallback(TUNED_GRPCIO_RELEASE, experiments=experiments).startswith("GRPC_EXPERIMENTS ")
