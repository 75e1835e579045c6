"""Values that a release of the chart took are still taken, and do what they did or say that they do not."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.helm.api_server import Json
from tests.helm.installation import install
from tests.helm.tool import CHART, helm, needs_helm
from tests.sweeps import sweep

RECORDED = Path(__file__).parents[1] / "golden/helm/values.txt"
DEFAULTS = sorted((Path(__file__).parent / "releases").glob("*.yaml"))
"""The values.yaml of each release, without its comments."""
ANY_TYPE = ["array", "boolean", "number", "object", "string"]
LIMITS = ("minimum", "maximum", "minLength", "minItems", "pattern", "required")


def accepted(schema: Json, definitions: Json, path: str = "") -> Iterator[str]:
    """One line for each type or choice that a value may have, with its limits. `*` is any other key."""
    if "$ref" in schema:
        schema = definitions[schema["$ref"].rpartition("/")[2]]
    types = schema.get("type", ANY_TYPE)
    choices = schema.get("enum") or ([types] if isinstance(types, str) else types)
    limits = "".join(f" {name}={schema[name]}" for name in LIMITS if name in schema)
    yield from (f"{path or '.'} {choice}{limits}" for choice in choices)
    if types == "object":
        children = schema.get("properties", {}) | schema.get("patternProperties", {})
        if (others := schema.get("additionalProperties", {})) is not False:
            children["*"] = others
        for name, child in children.items():
            yield from accepted(child, definitions, f"{path}.{name}")


def test_recorded_values_only_grow(request: pytest.FixtureRequest) -> None:
    """`make golden` adds new values to the list, and never removes one."""
    schema = json.loads((CHART / "values.schema.json").read_text())
    now, recorded = set(accepted(schema, schema["definitions"])), set(RECORDED.read_text().splitlines())
    if request.config.getoption("--rewrite", default=False):
        recorded |= now
        RECORDED.write_text("".join(f"{line}\n" for line in sorted(recorded)))
    assert sorted(recorded - now) == [], "the chart took these before"
    assert sorted(now - recorded) == [], "new values: make golden"


@needs_helm
@pytest.mark.parametrize(
    "defaults", sweep(DEFAULTS, sample=[DEFAULTS[0], DEFAULTS[-1]]), ids=lambda path: path.stem
)
def test_defaults_of_a_release_give_what_ours_give(defaults: Path, tmp_path: Path) -> None:
    """Both as a values file, and in place of our defaults, which is what `helm upgrade --reuse-values` does."""
    reusing = shutil.copytree(CHART, tmp_path / "warren")
    shutil.copy(defaults, reusing / "values.yaml")
    fixed = ("--set", "auth.password=secret,cluster.existingSecret=nodes")
    expected = helm("template", "shop", str(CHART), *fixed)
    assert helm("template", "shop", str(CHART), *fixed, "--values", str(defaults)) == expected
    assert helm("template", "shop", str(reusing), *fixed) == expected


@needs_helm
def test_settings_take_precedence_over_what_the_chart_sets() -> None:
    """Each variable is there once: server-side apply refuses a second one."""
    settings = {
        "name": "solo", "cluster_name": "orders", "peers": "solo=localhost:7672", "shards": "8", "replicas": "1",
        "data": "/data/old", "amqp": "[::]:5672", "http": "[::]:15672", "cluster": "[::]:7672",
        "default_user": "anna", "default_password": "12345", "config": "/data/warren.toml", "port": "5672",
    }  # fmt: skip
    installed = install(
        "--set-json", f"settings={json.dumps(settings | {'shards': 8, 'default_password': 12345})}"
    )
    assert {name: installed.variable(f"WARREN_{name.upper()}") for name in settings} == {
        name: [value] for name, value in settings.items()
    }
    assert {"serve", "--shards=8", "--default-password=12345"} <= set(installed.pod["containers"][0]["args"])
    assert installed.objects["ConfigMap/shop-warren-formation"]["data"]["cluster.shards"] == "8"


@needs_helm
def test_helm_test_logs_in_as_the_user_of_the_settings() -> None:
    only = ("--show-only", "templates/tests/message.yaml")
    pod = helm("template", "shop", str(CHART), *only, "--set", "settings.default_user=anna")
    assert '- name: LOGIN\n          value: "anna"' in pod


@needs_helm
def test_values_without_effect_say_so_once() -> None:
    installed = install("--set", "settings.rejoin=true,persistence.whenScaled=Delete")
    assert installed.notes.count("settings.rejoin has no effect") == 1
    assert installed.notes.count("persistence.whenScaled has no effect") == 1
    assert installed.variable("WARREN_REJOIN") == []
    assert installed.stateful_set["persistentVolumeClaimRetentionPolicy"]["whenScaled"] == "Retain"
    assert "Note:" not in install().notes


@needs_helm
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


@needs_helm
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


@needs_helm
@pytest.mark.parametrize(("size", "claimed"), [("1.5Gi", "1.5Gi"), ("10GiB", "10Gi"), ("20 GB", "20G")])
def test_values_take_the_units_of_a_node(size: str, claimed: str) -> None:
    installed = install("--set", f"persistence.size={size},settings.scrub_interval_s=7d")
    (claim,) = installed.stateful_set["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"]["storage"] == claimed
    assert installed.variable("WARREN_SCRUB_INTERVAL_S") == ["7d"]
