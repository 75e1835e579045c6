"""The CronJob for backups ends, and has rights that the nodes lack, unless that would end the backups of a user."""

import pytest

from tests.helm.api_server import ApiServer, Json
from tests.helm.installation import install
from tests.helm.test_lifecycle import release
from tests.helm.tool import helm, needs_helm

pytestmark = needs_helm

TO_S3 = "backup.schedule=@daily,backup.url=s3://mq/shop"
CRON_JOB = "/apis/batch/v1/namespaces/sales/cronjobs/shop-warren-backup"


def pod_of(cron_job: Json) -> Json:
    return cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]


@pytest.mark.parametrize(("values", "deadline_s"), [("", 21600), (",backup.activeDeadlineSeconds=0", None)])
def test_job_has_a_deadline(values: str, deadline_s: int | None) -> None:
    job = install("--set", TO_S3 + values).objects["CronJob/shop-warren-backup"]["spec"]["jobTemplate"]
    assert job["spec"].get("activeDeadlineSeconds") == deadline_s


@pytest.mark.parametrize(
    ("values", "account", "accounts"),
    [
        ("", "shop-warren-backup", {"shop-warren": None, "shop-warren-backup": None}),
        ("serviceAccount.annotations.role=all", "shop-warren", {"shop-warren": "all"}),
        ("serviceAccount.create=false,serviceAccount.name=mq", "mq", {}),
        (
            "serviceAccount.annotations.role=read,backup.serviceAccount.annotations.role=write",
            "shop-warren-backup",
            {"shop-warren": "read", "shop-warren-backup": "write"},
        ),
        ("backup.serviceAccount.create=false,backup.serviceAccount.name=s3", "s3", {"shop-warren": None}),
    ],
)
def test_account_of_the_job(values: str, account: str, accounts: Json) -> None:
    installed = install("--set", f"{TO_S3},{values}")
    made = [each["metadata"] for each in installed.objects.values() if each["kind"] == "ServiceAccount"]
    assert {each["name"]: each["annotations"].get("role") for each in made} == accounts
    assert pod_of(installed.objects["CronJob/shop-warren-backup"])["serviceAccountName"] == account
    assert ("the nodes can too" in installed.notes) == (account == installed.pod["serviceAccountName"])


def test_upgrade_keeps_the_account_to_which_a_cloud_may_have_bound_rights(server: ApiServer) -> None:
    """EKS Pod Identity and GKE need no annotation for that."""
    helm(*release(server, "install", TO_S3, "backup.serviceAccount.create=false"))
    helm(*release(server, "upgrade", TO_S3))
    assert pod_of(server.objects[CRON_JOB])["serviceAccountName"] == "shop-warren"
    keys = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s3"}}
    server.objects["/api/v1/namespaces/sales/secrets/s3"] = keys | {"data": {"AWS_ACCESS_KEY_ID": "eA=="}}
    helm(*release(server, "upgrade", TO_S3, "backup.existingSecret=s3"))
    assert pod_of(server.objects[CRON_JOB])["serviceAccountName"] == "shop-warren-backup"
