"""From the chart's defaults, the words of `warren doctor` lead to a cluster that passes it and serves."""

import json
import re
import shlex
from pathlib import Path

import pytest

from integration.kubernetes import network
from integration.kubernetes.release import FULL_NAME, PODS, Release
from integration.kubernetes.scenes import await_job, create_claim, create_tls_secret

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


def advice(release: Release) -> dict[str, str]:
    """By item, all remedies."""
    report = json.loads(release.attempt("exec", PODS[0], "--", "warren", "doctor", "--json").stdout)
    assert report["unchecked"] == []
    remedies: dict[str, str] = {}
    for each in report["findings"]:
        remedies[each["item"]] = f"{remedies.get(each['item'], '')} {each['remedy']}"
    return remedies


def values_in(remedy: str) -> list[str]:
    return [
        f"--set={name}={value.strip('"')}"
        for name, value in re.findall(r'[Ss]et ([\w.]+)=("[^"]+"|\w+)', remedy)
    ]


def run_kubectl_of(release: Release, remedy: str) -> None:
    (line,) = re.findall(r"`kubectl ([^`]+)`", remedy)
    release.kubernetes.kubectl(*shlex.split(line))


def test_advice_ends_all_findings(blank: Release, tmp_path: Path) -> None:
    blank.deploy("--wait")
    said = advice(blank)
    assert set(said) == {"zones", "tls", "backups"}

    (label,) = re.findall(r"the label ([\w./]+)", said["zones"])
    for machine in network.MACHINES:
        blank.kubernetes.kubectl("label", "node", machine, f"{label}=zone-{machine}")
    (names,) = re.findall(r"must name (\S+) and (\S+)\.", said["tls"])
    create_tls_secret(blank, "own-tls", names, tmp_path)
    create_claim(blank, "backups")
    choices = {"tls.existingSecret": "own-tls", "backup.existingClaim": "backups"}
    values = values_in(said["tls"] + said["backups"])
    values += [f"--set={name}={value}" for name, value in choices.items() if name in str(said)]
    blank.deploy("--reuse-values", *values)
    run_kubectl_of(blank, said["zones"])
    blank.kubectl("rollout", "status", f"statefulset/{FULL_NAME}")
    run_kubectl_of(blank, said["backups"])
    await_job(blank, "first-backup")

    assert advice(blank) == {}
    assert "one message" in blank.helm("test", "--logs")
