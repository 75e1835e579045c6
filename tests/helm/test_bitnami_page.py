"""The page that maps Bitnami's values names only values that the chart has."""

import json
import re
from pathlib import Path

from tests.docs.manual import ROOT, find_blocks
from tests.helm.installation import install
from tests.helm.tool import CHART, needs_helm


def is_value(name: str) -> bool:
    schema = json.loads((CHART / "values.schema.json").read_text())
    if name.startswith("global."):
        return f"`{name}`" in (CHART / "README.md").read_text()
    for part in name.split("."):
        schema = schema.get("properties", {}).get(part, {})
    return bool(schema)


def test_each_of_our_values_exists() -> None:
    page = (ROOT / "docs/reference/bitnami-chart.md").read_text()
    same = page.partition("## Values with the same name")[2].partition("\n## ")[0]
    cells = re.findall(r"(?m)^\| `.*? \| (`.*?) \|.*\|$", page)
    names = re.findall(r"`(.*?)`", " ".join([same, *cells]))
    assert "service.omitPorts" in names
    assert [name for name in names if not is_value(name)] == []


@needs_helm
def test_example_takes_the_password_from_the_secret_of_bitnami(tmp_path: Path) -> None:
    (example,) = find_blocks("docs/reference/bitnami-chart.md", "yaml")
    (tmp_path / "values.yaml").write_text(example)
    # The small API server lacks the kinds of the Prometheus Operator.
    installed = install(f"--values={tmp_path / 'values.yaml'}", "--set=monitoring.serviceMonitor=false")
    reference = {"secretKeyRef": {"name": "rabbitmq", "key": "rabbitmq-password"}}
    assert {"name": "WARREN_DEFAULT_PASSWORD", "valueFrom": reference} in installed.pod["containers"][0][
        "env"
    ]
    assert installed.variable("WARREN_DEFAULT_USER") == ["shop"]
