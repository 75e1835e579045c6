"""The chart as a standby: its Secrets, its probe, its network policy and its jobs."""

import subprocess
from pathlib import Path

import pytest

from node.config.settings import Config
from tests.helm.chart import TO_S3, pod_of
from tests.helm.installation import Installation, install
from tests.helm.tool import CHART, needs_helm, refusal

pytestmark = needs_helm

STANDBY = "standby.of={https://follower@east:15671,https://east-2:15671},standby.existingSecret=follower"
OTHER_SITE = [{"ipBlock": {"cidr": "10.2.0.0/16"}}]


@pytest.fixture(scope="module")
def installed() -> Installation:
    files = "standby.caSecret=east-ca,standby.caSecretKey=root.pem,standby.certificateSecret=mine"
    policy = (
        "tls.existingSecret=web,networkPolicy.enabled=true,networkPolicy.otherSite[0].ipBlock.cidr=10.2.0.0/16,"
        "networkPolicy.clients[0].ipBlock.cidr=10.3.0.0/16,networkPolicy.egress[0].to[0].ipBlock.cidr=10.4.0.0/16"
    )
    return install("--set", f"{STANDBY},{files},{policy},{TO_S3}")


def test_password_and_files_come_from_secrets(installed: Installation) -> None:
    node = installed.pod["containers"][0]
    variables = {each["name"]: each for each in node["env"] if "STANDBY" in each["name"]}
    assert {name.removeprefix("WARREN_").lower() for name in variables} < set(Config.model_fields)
    assert installed.variable("WARREN_STANDBY_OF") == ["https://follower@east:15671,https://east-2:15671"]
    password = variables["WARREN_STANDBY_PASSWORD"]["valueFrom"]["secretKeyRef"]
    assert password == {"name": "follower", "key": "password"}
    [folder] = [each["mountPath"] for each in node["volumeMounts"] if each["name"] == "warren-standby"]
    [volume] = [each["projected"] for each in installed.pod["volumes"] if each["name"] == "warren-standby"]
    files = {
        f"{folder}/{item['path']}": (source["secret"]["name"], item["key"])
        for source in volume["sources"]
        for item in source["secret"]["items"]
    }
    found = [files[variables[f"WARREN_STANDBY_{use}_FILE"]["value"]] for use in ("CA", "CERTIFICATE", "KEY")]
    assert found == [("east-ca", "root.pem"), ("mine", "tls.crt"), ("mine", "tls.key")]


def test_a_primary_that_knows_of_no_standby_stays_in_its_service_when_it_is_retired() -> None:
    """Else the last round of a planned switch could not reach it."""
    node = install().pod["containers"][0]
    assert node["readinessProbe"]["httpGet"]["path"] == "/health/ready?standbyok=true"
    assert [each for each in node["env"] if "STANDBY" in each["name"]] == []


def test_other_site_passes_the_network_policy(installed: Installation) -> None:
    policy = installed.objects["NetworkPolicy/shop-warren"]["spec"]
    assert {"to": OTHER_SITE} in policy["egress"]
    assert {"from": OTHER_SITE, "ports": [{"port": "https"}]} in policy["ingress"]


@pytest.mark.parametrize(
    ("role", "code", "output"),
    [
        ("echo standby", 0, "a standby takes no backups until it is promoted\n"),
        ("echo primary", 0, "backup s3://mq/shop --keep=7\n"),
        ("exit 1", 1, ""),
    ],
)
def test_backups_begin_with_the_promotion(
    installed: Installation, tmp_path: Path, role: str, code: int, output: str
) -> None:
    job = pod_of(installed.objects["CronJob/shop-warren-backup"])["containers"][0]
    (tmp_path / "warren").write_text(
        f'#!/bin/sh\nif [ "$*" = "standby role" ]; then {role}; else echo "$*"; fi\n'
    )
    (tmp_path / "warren").chmod(0o755)
    variables = {"PATH": f"{tmp_path}:/usr/bin:/bin", "SERVICE": "", "LOGIN": "", "PASSWORD": ""}
    done = subprocess.run([*job["command"], *job["args"]], env=variables, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (code, output), done.stderr


@pytest.mark.parametrize(
    ("values", "text"),
    [
        (
            "standby.of={https://follower:sesame@east},standby.existingSecret=a",
            "password belongs in the Secret",
        ),
        ("standby.of={https://east},standby.existingSecret=a", "needs the user"),
        ("standby.of={https://follower@east}", "needs standby.existingSecret"),
        ("standby.existingSecret=a", "would start as a primary"),
        (f"{STANDBY},restore.backup=latest,restore.url=s3://mq", "remove restore"),
        (f"{STANDBY},settings.standby_password=sesame", "settings.standby_password cannot"),
    ],
)
def test_values_that_would_not_follow_are_refused(values: str, text: str) -> None:
    error = refusal("template", "shop", str(CHART), "--set", values)
    assert (text in error, "sesame" in error) == (True, False), error
