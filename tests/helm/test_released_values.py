"""The chart takes the values of the last release. tests/compatibility compares the schemas of the two."""

import json
import re
import shutil
from pathlib import Path

import pytest

from tests.compatibility.releases import NEWEST
from tests.compatibility.surface import recorded
from tests.helm.chart import CASES
from tests.helm.installation import install
from tests.helm.tool import CHART, helm, needs_helm, refusal

pytestmark = needs_helm

DEFAULTS = Path(__file__).parent / f"releases/{NEWEST}.yaml"
"""The values.yaml of that release, without its comments."""


def test_defaults_of_the_release_give_what_ours_give(tmp_path: Path) -> None:
    """Both as a values file, and in place of our defaults, which is what `helm upgrade --reuse-values` does."""
    reusing = shutil.copytree(CHART, tmp_path / "warren")
    shutil.copy(DEFAULTS, reusing / "values.yaml")
    fixed = ("--set", "auth.password=secret,cluster.existingSecret=nodes")
    expected = helm("template", "shop", str(CHART), *fixed)
    assert helm("template", "shop", str(CHART), *fixed, "--values", str(DEFAULTS)) == expected
    assert helm("template", "shop", str(reusing), *fixed) == expected


def test_settings_take_precedence_over_what_the_chart_sets() -> None:
    """Each variable is there once: server-side apply refuses a second one."""
    settings = {
        "name": "solo", "cluster_name": "orders", "peers": "solo=localhost:7672", "shards": "8", "replicas": "1",
        "data": "/data/old", "amqp": "[::]:5672", "http": "[::]:15672", "cluster": "[::]:7672",
        "default_user": "anna", "default_password": "12345", "config": "/data/warren.toml",
    }  # fmt: skip
    installed = install(
        "--set-json", f"settings={json.dumps(settings | {'shards': 8, 'default_password': 12345})}"
    )
    assert {name: installed.variable(f"WARREN_{name.upper()}") for name in settings} == {
        name: [value] for name, value in settings.items()
    }
    assert installed.objects["ConfigMap/shop-warren-formation"]["data"]["cluster.shards"] == "8"


def test_helm_test_logs_in_as_the_user_of_the_settings() -> None:
    only = ("--show-only", "templates/tests/message.yaml")
    pod = helm("template", "shop", str(CHART), *only, "--set", "settings.default_user=anna")
    assert '- name: LOGIN\n          value: "anna"' in pod


@pytest.mark.parametrize(
    "value", ["settings.oauth_authority_file", "settings.rejoin", "settings.port", "persistence.whenScaled"]
)
def test_removed_value_is_refused(value: str) -> None:
    assert value.partition(".")[2] in refusal("template", "shop", str(CHART), "--set", f"{value}=Delete")


def test_image_of_the_release_knows_each_variable() -> None:
    """The values can still name that image when the chart is upgraded."""
    settings = [line.removeprefix("setting ") for line in recorded() if line.startswith("setting ")]
    used = re.findall(r"- name: WARREN_(\w+)", helm("template", "shop", str(CHART), *CASES["all"]))
    assert {name.lower() for name in used} - set(settings) == set()


def test_numbers_and_booleans_in_annotations_become_texts() -> None:
    given = json.dumps({"size": 1073741824, "on": True})
    places = ("podAnnotations", "service.annotations", "serviceAccount.annotations", "nodeSelector")
    installed = install(*(f"--set-json={place}={given}" for place in places))
    found = [
        installed.stateful_set["template"]["metadata"]["annotations"],
        installed.objects["Service/shop-warren"]["metadata"]["annotations"],
        installed.objects["ServiceAccount/shop-warren"]["metadata"]["annotations"],
        installed.pod["nodeSelector"],
    ]
    assert [(each["size"], each["on"]) for each in found] == [("1073741824", "true")] * len(places)


def test_immutable_fields_are_those_of_the_releases() -> None:
    """Kubernetes refuses an upgrade that changes one of them."""
    installed = install("--set", "labels.team=mq")
    selector = {"app.kubernetes.io/name": "warren", "app.kubernetes.io/instance": "shop"}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}
    immutable = {
        "serviceName": "shop-warren-nodes",
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": selector},
        "volumeClaimTemplates": [{"metadata": {"name": "data", "labels": selector}, "spec": claim}],
    }
    assert {name: installed.stateful_set[name] for name in immutable} == immutable
    assert installed.objects["Service/shop-warren-nodes"]["spec"]["clusterIP"] == "None"


@pytest.mark.parametrize(("size", "claimed"), [("1.5Gi", "1.5Gi"), ("10GiB", "10Gi"), ("20 GB", "20G")])
def test_values_take_the_units_of_a_node(size: str, claimed: str) -> None:
    installed = install("--set", f"persistence.size={size},settings.scrub_interval_s=7d")
    (claim,) = installed.stateful_set["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"]["storage"] == claimed
    assert installed.variable("WARREN_SCRUB_INTERVAL_S") == ["7d"]
