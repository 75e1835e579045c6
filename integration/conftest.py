"""What the tests of this directory share."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.cgroups.guest_tests import move_to_guests
from integration.harness import Cluster
from tests.own_contexts import hide_own_contexts

# It judges results, so its failures must show the values, as those of a test do.
pytest.register_assert_rewrite("integration.upgrades.rolling")

# A shell's background job ignores SIGINT, and would pass that on to the programs that tests interrupt.
signal.signal(signal.SIGINT, signal.default_int_handler)

hide_own_contexts()

TEST_S_MAX = 900
"""Each wait of a test has its own deadline and says what it missed, so this limit is only the last resort."""


@pytest.hookimpl(trylast=True)  # after `-m` and `-k` have selected
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if item.path.is_relative_to(Path(__file__).parent):
            own = item.get_closest_marker("timeout")
            if own is None or 0 < own.args[0] < TEST_S_MAX:
                item.add_marker(pytest.mark.timeout(TEST_S_MAX), append=False)
    move_to_guests(items)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes for a whole module, whose tests leave them as they were."""
    directory: Path = tmp_path_factory.mktemp("cluster")
    with Cluster(directory) as running:
        yield running
