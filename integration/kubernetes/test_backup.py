"""The chart's backup, and its restore into a new release. test_operations.py waits for the schedule."""

import pytest

from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.release import PODS, Release
from integration.kubernetes.scenes import SMALL, back_up, create_claim, scale
from tests.backup import s3_server

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

MESSAGES = [f"order-{number}" for number in range(3)]


@pytest.fixture
def s3(kubernetes: Kubernetes) -> dict[str, str]:
    """The variables that lead to a MinIO in the sandbox."""
    minio = s3_server.find() or pytest.skip(s3_server.ABSENT)
    directory, address = kubernetes.sandbox.directory / "s3", f"{kubernetes.addresses.hub}:9000"
    (directory / s3_server.BUCKET).mkdir(parents=True)
    settings = (
        "MINIO_ROOT_USER=warren",
        "MINIO_ROOT_PASSWORD=of-a-test",
        "MINIO_UPDATE=off",
        "MINIO_BROWSER=off",
    )
    kubernetes.sandbox.start("minio", "env", *settings, minio, "server", "--address", address, directory)
    probe = ("curl", "--fail", f"http://{address}/minio/health/cluster")
    kubernetes.wait_until("MinIO answers", lambda: kubernetes.sandbox.attempt(*probe).returncode == 0)
    return {
        "AWS_ENDPOINT_URL": f"http://{address}",
        "AWS_ACCESS_KEY_ID": "warren",
        "AWS_SECRET_ACCESS_KEY": "of-a-test",
    }


def back_up_and_destroy(release: Release, place: str) -> str:
    """Fill a cluster, back it up, and delete all else. Returns the values with the administrator's password."""
    release.deploy(SMALL, f"--set=backup.schedule=@yearly,{place}")
    release.wait_healthy()
    release.warren("queues", "declare", "orders")
    for message in MESSAGES:
        release.warren("publish", "orders", message)
    back_up(release)
    password = release.login.partition(":")[2]
    release.helm("uninstall")
    release.kubectl("delete", "pvc,configmap,secret", "--selector=app.kubernetes.io/name=warren")
    return f"--set=auth.password={password}"


def take_all(release: Release) -> list[str]:
    return [
        word for word in release.warren("get", "orders", "--ack", "--count=10").split() if word in MESSAGES
    ]


def test_backup_to_s3_is_restored_into_another_size(blank: Release, s3: dict[str, str]) -> None:
    """The first pod later loses its volume, and must get the cluster's data, not the backup's."""
    blank.kubectl("create", "secret", "generic", "s3", *(f"--from-literal={k}={v}" for k, v in s3.items()))
    place = f"backup.url=s3://{s3_server.BUCKET}/shop,backup.existingSecret=s3"
    login = back_up_and_destroy(blank, place)
    restore = f"--set=restore.backup=latest,{place.replace('backup.', 'restore.')}"
    blank.deploy(SMALL, login, restore, "--set=replicaCount=4,cluster.name=second")
    blank.wait_healthy()
    print(blank.kubectl("logs", PODS[0], "--container=restore"), end="")
    assert take_all(blank) == MESSAGES
    blank.kubectl("delete", "pvc", f"data-{PODS[0]}", "--wait=false")
    blank.delete_pods(PODS[0])
    blank.wait_healthy()
    assert "nothing is restored" in blank.kubectl("logs", PODS[0], "--container=restore")
    assert take_all(blank) == []


def test_backup_to_a_volume_is_restored_into_one_pod_that_grows(blank: Release) -> None:
    create_claim(blank, "backups")
    login = back_up_and_destroy(blank, "backup.existingClaim=backups")
    blank.deploy(SMALL, login, "--set=replicaCount=1,restore.backup=latest,restore.existingClaim=backups")
    blank.wait_healthy()
    scale(blank, 3, "--set=restore.backup=,restore.existingClaim=")
    assert take_all(blank) == MESSAGES
