"""A simulated cluster for each test."""

import pytest

from tests.protocols.mqtt.session.fleet import Fleet


@pytest.fixture
def fleet() -> Fleet:
    return Fleet()
