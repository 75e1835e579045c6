"""An application that keeps running on RabbitMQ keeps running on Warren. Run the test with `-s` to see each scene."""

from collections.abc import Callable
from contextlib import AbstractContextManager

import pytest

from integration.differential.careless.stage import ENDED, play, rabbitmq, warren


@pytest.mark.long
@pytest.mark.parametrize("broker", [warren, rabbitmq])
def test_careful_application_ends_beside_careless_ones(
    broker: Callable[[], AbstractContextManager[int]],
) -> None:
    """The run on RabbitMQ shows that no scene asks more of Warren than RabbitMQ does."""
    with broker() as port:
        outcomes = play(port)
    assert outcomes
    assert {scene: outcome for scene, outcome in outcomes.items() if outcome != ENDED} == {}
