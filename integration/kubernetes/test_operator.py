"""The image under the objects, probes, stop hook and commands of RabbitMQ's cluster operator."""

import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.operated_cluster import OperatedCluster
from integration.kubernetes.operator_objects import HEADLESS_SERVICE, NAME, STATEFUL_SET
from integration.kubernetes.scenes import create_tls_secret, restarts

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


@pytest.fixture
def operated(kubernetes: Kubernetes) -> Iterator[OperatedCluster]:
    cluster = OperatedCluster(kubernetes, f"test-{uuid.uuid4().hex[:8]}")
    yield cluster
    cluster.kubectl("delete", "statefulsets", "--all")
    cluster.kubectl("delete", "pods", "--all", "--grace-period=1", "--wait=false")


def assert_is_one_cluster(operated: OperatedCluster, size: int) -> None:
    first, *others = operated.memberships()
    assert (len(first), others) == (size, [first] * (size - 1))
    assert [restarts(pod) for pod in operated.pods().values()] == [0] * size
    assert operated.get("events", fieldSelector="reason=FailedPreStopHook")["items"] == []


def lose_disk(operated: OperatedCluster, number: int) -> None:
    pod = f"{STATEFUL_SET}-{number}"
    volume = operated.volume(f"persistence-{pod}")
    operated.kubectl("delete", "pvc", f"persistence-{pod}", "--wait=false")
    operated.delete_pods(pod)
    operated.reconcile()
    assert operated.volume(f"persistence-{pod}") != volume


def test_cluster_is_changed_grown_and_repaired_without_a_loss(operated: OperatedCluster) -> None:
    operated.apply(replicas=3)
    operated.reconcile()
    assert_is_one_cluster(operated, 3)
    with operated.traffic("operator") as figures:
        operated.apply(config="management.tcp.port = 15672\nlisteners.tcp.default = 5672\nheartbeat = 17")
        operated.reconcile()
        operated.apply(plugins=("rabbitmq_mqtt",))
        operated.reconcile()
        for number in range(3):
            operated.run(number, "rabbitmq-diagnostics check_port_listener 1883")
        operated.apply(replicas=5)
        operated.reconcile()
        lose_disk(operated, 0)
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert_is_one_cluster(operated, 5)


def test_one_node_with_only_tls_grows_to_three(operated: OperatedCluster, tmp_path: Path) -> None:
    namespace = operated.namespace
    hosts = f"*.{HEADLESS_SERVICE}.{namespace}.svc", f"{NAME}.{namespace}.svc"
    create_tls_secret(operated, "tls", hosts, tmp_path)
    operated.apply(replicas=1, is_tls_only=True)
    operated.reconcile()
    with operated.traffic("operator-tls") as figures:
        operated.apply(replicas=3)
        operated.reconcile()
        operated.delete_pods(f"{STATEFUL_SET}-0")
        operated.reconcile()
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert_is_one_cluster(operated, 3)
    address = operated.pods()[f"{STATEFUL_SET}-0"]["status"]["podIP"]
    sandbox = operated.kubernetes.sandbox
    assert "warren_" in sandbox.run("curl", "--silent", "--insecure", f"https://{address}:15691/metrics")
    for port in (5672, 15672, 15692):
        assert "refused" in sandbox.attempt("bash", "-c", f": </dev/tcp/{address}/{port}").stderr
