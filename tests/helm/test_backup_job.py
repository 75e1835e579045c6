"""The CronJob for backups ends, and has rights that the nodes lack, unless that would end the backups of a user."""

import pytest

from node.backup import keys
from tests.helm.api_server import ApiServer, Json
from tests.helm.chart import TO_S3, pod_of, release
from tests.helm.installation import install
from tests.helm.tool import CHART, helm, needs_helm, refusal

pytestmark = needs_helm

CRON_JOB = "/apis/batch/v1/namespaces/sales/cronjobs/shop-warren-backup"


@pytest.mark.parametrize(
    ("values", "deadline_s"),
    [pytest.param("", 21600, marks=pytest.mark.long), (",backup.activeDeadlineSeconds=0", None)],
)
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
    made = [each for each in made if each["name"] != "shop-warren-rollout"]
    assert {each["name"]: each["annotations"].get("role") for each in made} == accounts
    assert pod_of(installed.objects["CronJob/shop-warren-backup"])["serviceAccountName"] == account
    assert ("the nodes can too" in installed.notes) == (account == installed.pod["serviceAccountName"])


def test_job_gets_the_public_keys_and_only_the_restore_gets_the_private_one() -> None:
    first, second = keys.generate()[1], f"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI{43 * 'B'} ops@example.com"
    restore = "restore.backup=latest,restore.url=s3://mq/shop,restore.identitySecret=key"
    installed = install("--set", f"{TO_S3},backup.recipients={{{first},{second}}},{restore}")
    job, pod = pod_of(installed.objects["CronJob/shop-warren-backup"]), installed.pod
    assert job["containers"][0]["args"][-2:] == [f"--recipient={first}", f"--recipient={second}"]
    (volume,) = [each for each in pod["volumes"] + job["volumes"] if "key" in each.get("secret", {}).values()]
    ((container, mount),) = [
        (container, mount)
        for container in pod["initContainers"] + pod["containers"] + job["containers"]
        for mount in container["volumeMounts"]
        if mount["name"] == volume["name"]
    ]
    assert (container["name"], volume["secret"]["optional"]) == ("restore", True)
    assert container["command"][-1] == f"--identity={mount['mountPath']}/identity"


def test_encryption_is_switched_off_only_by_name() -> None:
    job = pod_of(install("--set", f"{TO_S3},backup.noEncryption=true").objects["CronJob/shop-warren-backup"])
    assert job["containers"][0]["args"][-1] == "--no-encryption"
    both = f"{TO_S3},backup.noEncryption=true,backup.recipients={{{keys.generate()[1]}}}"
    assert "set only one" in refusal("template", str(CHART), "--set", both)


def test_a_private_key_in_the_values_is_refused_and_not_repeated() -> None:
    private = keys.generate()[0].split()[-1]
    error = refusal("template", str(CHART), "--set", f"{TO_S3},backup.recipients={{{private}}}")
    assert ("takes only public keys" in error, private in error) == (True, False)


def test_upgrade_keeps_the_account_to_which_a_cloud_may_have_bound_rights(server: ApiServer) -> None:
    """EKS Pod Identity and GKE need no annotation for that."""
    helm(*release(server, "install", TO_S3, "backup.serviceAccount.create=false"))
    helm(*release(server, "upgrade", TO_S3))
    assert pod_of(server.objects[CRON_JOB])["serviceAccountName"] == "shop-warren"
    keys = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s3"}}
    server.objects["/api/v1/namespaces/sales/secrets/s3"] = keys | {"data": {"AWS_ACCESS_KEY_ID": "eA=="}}
    helm(*release(server, "upgrade", TO_S3, "backup.existingSecret=s3"))
    assert pod_of(server.objects[CRON_JOB])["serviceAccountName"] == "shop-warren-backup"
