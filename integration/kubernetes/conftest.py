"""One Kubernetes for each module, and the chart in it.

Where Kubernetes cannot run, the tests end with one line that says what is missing.
"""

import uuid
from collections.abc import Generator, Iterator

import pytest

from integration.kubernetes import cluster, network
from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.deployment import Deployment
from integration.kubernetes.programs import Missing
from integration.kubernetes.release import WITH_MQTT, Release


@pytest.fixture(scope="module")
def addresses() -> network.Addresses:
    return network.IPV4


@pytest.fixture(scope="module")
def kubernetes(addresses: network.Addresses) -> Iterator[Kubernetes]:
    try:
        with cluster.running(addresses) as running:
            yield running
    except Missing as error:
        pytest.exit(str(error), returncode=1)


@pytest.fixture(scope="module")
def installed(kubernetes: Kubernetes) -> Release:
    """The chart with its default values, and the ports for MQTT."""
    release = Release(kubernetes, "sales")
    release.deploy(WITH_MQTT)
    return release


@pytest.fixture
def release(installed: Release) -> Release:
    """The same, after it has recovered from the test before."""
    installed.wait_healthy()
    return installed


@pytest.fixture
def blank(kubernetes: Kubernetes) -> Iterator[Release]:
    """A namespace of the test's own, without the chart. Its pods end with the test."""
    release = Release(kubernetes, f"test-{uuid.uuid4().hex[:8]}")
    yield release
    release.kubectl("delete", "statefulsets,cronjobs", "--all")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """The report of a failure has the pods' logs, which go with the Kubernetes."""
    report = yield
    if report.failed and report.when != "teardown":
        for release in {each for each in item.funcargs.values() if isinstance(each, Deployment)}:
            report.sections.append((f"pods in {release.namespace}", release.describe()))
    return report
