"""The Helm chart renders to the golden files and keeps what a cluster needs to start from nothing."""

import re
from pathlib import Path

import pytest

from tests.helm.chart import CASES, render
from tests.helm.tool import CHART, helm, needs_helm, refusal

pytestmark = needs_helm

GOLDEN = Path(__file__).parents[1] / "golden/helm"


def test_secret_of_the_cluster_is_made_or_named() -> None:
    assert "name: shop-warren-cluster" in render()
    named = render("--set", "cluster.existingSecret=nodes")
    assert "shop-warren-cluster" not in named
    assert "name: nodes\n                  key: secret" in named


def test_certificate_comes_from_a_secret_that_exists() -> None:
    """Then cert-manager has nothing to do, and need not be there."""
    assert "/tls" not in render()
    named = render("--set", "tls.existingSecret=web,tls.issuer.name=authority")
    assert "kind: Certificate" not in named
    assert "secretName: web" in named
    assert "CLUSTER_CERTIFICATE" not in named


@pytest.mark.parametrize(
    ("values", "host", "port"),
    [
        ("service.streamPort=6000", "shop-warren.sales.svc", "6000"),
        ("settings.stream_advertised_host=mq.example.com", "mq.example.com", "5552"),
        ("settings.stream_advertised_host=,settings.stream_advertised_port=0", "", "0"),
    ],
)
def test_stream_clients_are_sent_to_the_service_unless_the_settings_differ(
    values: str, host: str, port: str
) -> None:
    rendered = render("--set", f"stream.enabled=true,{values}")
    advertised = re.findall(r'- name: WARREN_STREAM_ADVERTISED_(HOST|PORT)\n +value: "(.*)"', rendered)
    assert advertised == [("HOST", host), ("PORT", port)]


def test_chart_passes_the_strict_linter() -> None:
    helm("lint", "--strict", str(CHART))


@pytest.mark.parametrize("case", list(CASES))
def test_chart_renders_to_its_golden_file(case: str, request: pytest.FixtureRequest) -> None:
    golden = GOLDEN / f"{case}.yaml"
    rendered = re.sub(r"\n+(---\n|\Z)", r"\n\1", render(*CASES[case]))  # Helm 4 adds empty lines
    if request.config.getoption("--rewrite", default=False):
        golden.parent.mkdir(parents=True, exist_ok=True)
        golden.write_text(rendered)
    assert golden.read_text() == rendered


def test_numbers_of_a_values_file_are_written_in_full(tmp_path: Path) -> None:
    """Helm reads them as floats, unlike those of `--set`: 1073741824 would arrive as 1.073741824e+09."""
    values = tmp_path / "values.yaml"
    values.write_text("""
settings: {disk_free_bytes_min: 1073741824, connections_max: 1000000, cache_bytes_max: 64MiB}
terminationGracePeriodSeconds: 1000000
podSecurityContext: {runAsUser: 1000650000}
""")
    rendered = render("--values", str(values))
    variables = dict(re.findall(r'- name: (WARREN_\w+)\n +value: "(.*)"', rendered))
    assert variables["WARREN_DISK_FREE_BYTES_MIN"] == "1073741824"
    assert variables["WARREN_CONNECTIONS_MAX"] == "1000000"
    assert variables["WARREN_CACHE_BYTES_MAX"] == "64MiB"
    assert "terminationGracePeriodSeconds: 1000000\n" in rendered
    assert "runAsUser: 1000650000\n" in rendered
    assert re.findall(r"\de\+\d", rendered) == []


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ("replicaCuont=3", "replicaCuont"),
        ("settings.hartbeat_s=3", "hartbeat_s"),
        ("settings.amqps=5671", "amqps"),  # the chart sets it from `tls`
        ("settings.mqtt=1883", "mqtt"),  # and this one from `mqtt`
        ("service.loadBalancerIp=10.0.0.1", "loadBalancerIp"),
        ("backup.schedule=@daily", "set either backup.existingClaim or backup.url"),
        ("restore.existingClaim=backups", "would start without data"),
    ],
)
def test_chart_refuses_what_would_fail_later(value: str, text: str) -> None:
    assert text in refusal("template", "shop", str(CHART), "--set", value)


def test_cluster_can_start_from_a_full_stop() -> None:
    """No pod waits for another, and pods find each other before they are ready."""
    rendered = render()
    assert "podManagementPolicy: Parallel" in rendered
    assert "publishNotReadyAddresses: true" in rendered
    assert "/health/ready" in rendered


def test_settings_of_the_chart_are_settings_of_the_node() -> None:
    """A variable that the node does not know would keep it from starting."""
    from node.config.settings import Config

    known = {f"WARREN_{name.upper()}" for name in Config.model_fields}
    rendered = render(*CASES["all"])
    used = [line.split("name: ")[1] for line in rendered.splitlines() if "- name: WARREN_" in line]
    assert set() == set(used) - known
