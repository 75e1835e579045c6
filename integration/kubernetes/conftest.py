"""One Kubernetes for all modules that do not bring their own, and the chart in it.

Where Kubernetes cannot run, the tests end with one line that says what is missing.
"""

from collections.abc import Generator, Iterator

import pytest

from integration.kubernetes import network
from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.deployment import Deployment
from integration.kubernetes.release import WITH_MQTT, Release
from integration.kubernetes.scenes import new_release, running_or_exit


@pytest.fixture(scope="session")
def kubernetes() -> Iterator[Kubernetes]:
    with running_or_exit(network.IPV4) as running:
        yield running


@pytest.fixture(scope="module")
def installed(kubernetes: Kubernetes) -> Iterator[Release]:
    """The chart with its default values, and the ports for MQTT."""
    with new_release(kubernetes) as release:
        release.deploy(WITH_MQTT)
        yield release


@pytest.fixture
def release(installed: Release) -> Release:
    """The same, after it has recovered from the test before."""
    installed.wait_healthy()
    return installed


@pytest.fixture
def blank(kubernetes: Kubernetes) -> Iterator[Release]:
    with new_release(kubernetes) as release:
        yield release


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """The report of a failure has the pods' logs, which go with the Kubernetes."""
    report = yield
    if report.failed and report.when != "teardown":
        for release in {each for each in item.funcargs.values() if isinstance(each, Deployment)}:
            report.sections.append((f"pods in {release.namespace}", release.describe()))
    return report
