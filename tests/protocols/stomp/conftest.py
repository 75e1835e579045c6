"""The simulated nodes of the contract suite."""

import pytest

from tests.contract.conftest import broker, start  # noqa: F401
from tests.contract.driver import Dialect
from tests.contract.drivers.stomp import DIALECTS


@pytest.fixture
def dialect() -> Dialect:
    return DIALECTS[0]
