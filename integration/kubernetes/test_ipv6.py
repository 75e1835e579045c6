"""The chart with its default values, on a Kubernetes that has only IPv6."""

from collections.abc import Iterator

import pytest

from integration.kubernetes import network
from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.release import PODS, Release
from integration.kubernetes.scenes import running_or_exit

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def kubernetes() -> Iterator[Kubernetes]:
    with running_or_exit(network.IPV6) as running:
        yield running


def test_chart_works_on_ipv6_alone(release: Release) -> None:
    assert [[":" in each["ip"] for each in pod["status"]["podIPs"]] for pod in release.pods().values()] == [
        [True]
    ] * 3
    with release.traffic("ipv6") as figures:
        assert "one message" in release.helm("test", "--logs")
        release.delete_pods(PODS[0])
        release.wait_healthy()
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
