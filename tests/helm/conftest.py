"""What the tests of the chart share."""

from collections.abc import Iterator

import pytest

from tests.helm.api_server import ApiServer


@pytest.fixture
def server() -> Iterator[ApiServer]:
    with ApiServer() as server:
        yield server
