"""Several processes in each pod."""

import pytest

from tests.helm.installation import install_with
from tests.helm.tool import CHART, needs_helm, refusal

pytestmark = needs_helm


def auto(**resources: object) -> dict[str, object]:
    return {"processes": "auto", "resources": resources}


@pytest.mark.parametrize(
    ("values", "count"),
    [
        ({}, 1),
        pytest.param({"processes": 3}, 3, marks=pytest.mark.long),
        ({"processes": 3, "settings": {"processes": 2}}, 2),
        (auto(), 1),
        pytest.param(auto(requests={"cpu": "2500m"}), 2, marks=pytest.mark.long),
        (auto(requests={"cpu": 1}, limits={"cpu": 3.5, "memory": "4Gi"}), 3),
        pytest.param(auto(limits={"cpu": "6", "memory": "2Gi"}), 4, marks=pytest.mark.long),
        (auto(limits={"cpu": 64, "memory": "64Gi"}), 8),
    ],
)
def test_each_process_has_a_port(values: dict[str, object], count: int) -> None:
    installed = install_with(**values)
    container = installed.pod["containers"][0]
    variables = [each["value"] for each in container["env"] if each["name"] == "WARREN_PROCESSES"]
    assert variables == ([str(count)] if count > 1 else [])
    ports = list(range(7672, 7672 + 100 * count, 100))
    assert [each["containerPort"] for each in container["ports"] if "cluster" in each["name"]] == ports
    service = installed.objects["Service/shop-warren-nodes"]
    assert [each["port"] for each in service["spec"]["ports"] if "cluster" in each["name"]] == ports


def test_more_processes_than_a_cluster_can_have_are_refused() -> None:
    assert "can have 64 processes" in refusal(
        "template", "shop", str(CHART), "--set=processes=16,replicaCount=5"
    )
