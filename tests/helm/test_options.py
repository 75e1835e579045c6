"""What platforms ask of a chart: a parent chart, routes, Secrets of their own, OpenShift, and changes of volumes."""

import json
import shutil
from base64 import b64decode
from pathlib import Path

import pytest

from tests.helm.api_server import KINDS, ApiServer, Json
from tests.helm.installation import Installation, install, install_with, release
from tests.helm.tool import CHART, helm, needs_helm, refusal

pytestmark = needs_helm

STATEFUL_SET = "/apis/apps/v1/namespaces/sales/statefulsets/shop-warren"
IDS = {"runAsUser", "runAsGroup", "fsGroup"}


def secret_keys(installed: Installation) -> Json:
    variables = installed.pod["containers"][0]["env"]
    references = {each["name"]: each.get("valueFrom", {}).get("secretKeyRef") for each in variables}
    return {name: (each["name"], each["key"]) for name, each in references.items() if each}


def test_parent_chart_switches_it_on_and_off(tmp_path: Path) -> None:
    shutil.copytree(CHART, tmp_path / "charts/warren")
    dependency = {"name": "warren", "version": ">=0.0.0-0", "alias": "mq", "condition": "mq.enabled"}
    parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    (tmp_path / "values.yaml").write_text("{global: {team: sales}, mq: {enabled: true}}")
    assert "StatefulSet/shop-mq" in install(chart=tmp_path).objects
    assert helm("template", "shop", str(tmp_path), "--set", "mq.enabled=false").strip() == ""


def test_bare_off_spreads_nothing(tmp_path: Path) -> None:
    """YAML reads it as false."""
    (tmp_path / "values.yaml").write_text("spread: off")
    assert {"affinity", "topologySpreadConstraints"} & set(
        install("-f", str(tmp_path / "values.yaml")).pod
    ) == set()


def test_service_takes_the_fields_of_kubernetes() -> None:
    fields = {
        "type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"], "externalTrafficPolicy": "Local",
        "allocateLoadBalancerNodePorts": False,
    }  # fmt: skip
    installed = install_with(
        service=fields | {"clusterIP": "", "nodePorts": {"amqp": 30672}, "labels": {"a": "b"}}
    )
    service = installed.objects["Service/shop-warren"]
    assert [port.get("nodePort") for port in service["spec"].pop("ports")] == [30672, None]
    assert service["spec"] == fields | {"selector": service["spec"]["selector"]}
    assert service["metadata"]["labels"]["a"] == "b"


def test_probe_keeps_the_defaults_that_are_not_set() -> None:
    installed = install_with(startupProbe={"failureThreshold": 900}, livenessProbe={"enabled": False})
    container = installed.pod["containers"][0]
    asks = {"httpGet": {"path": "/health/live", "port": "http", "scheme": "HTTP"}}
    assert container["startupProbe"] == asks | {"failureThreshold": 900, "periodSeconds": 2}
    assert "livenessProbe" not in container


def test_own_secrets_may_have_other_keys() -> None:
    installed = install_with(
        auth={
            "user": "anna",
            "existingSecret": "mq",
            "existingSecretKeys": {"user": "", "password": "mq.pass"},
        },
        cluster={"existingSecret": "mq", "existingSecretKey": "1"},
        tls={"existingSecret": "web", "existingSecretKeys": {"key": "key.pem"}},
    )
    assert secret_keys(installed) == {
        "WARREN_DEFAULT_PASSWORD": ("mq", "mq.pass"),
        "WARREN_CLUSTER_SECRET": ("mq", "1"),
    }
    assert installed.variable("WARREN_DEFAULT_USER") == ["anna"]
    assert installed.variable("WARREN_TLS_KEY_FILE") == ["/tls/key.pem"]
    assert installed.variable("WARREN_TLS_CERTIFICATE_FILE") == ["/tls/tls.crt"]
    assert r"get secret mq -o jsonpath='{.data.mq\.pass}'" in installed.notes


def test_secrets_of_the_chart_keep_their_keys() -> None:
    installed = install_with(
        auth={"existingSecretKeys": {"password": "p"}}, cluster={"existingSecretKey": "s"}
    )
    assert [key for _, key in secret_keys(installed).values()] == ["secret", "user", "password"]


def test_definitions_of_the_values_reach_the_pods_and_restart_them() -> None:
    """As YAML, whose numbers Helm reads as floats, and as a text."""
    checksums = set()
    for size, form in ((1 << 30, dict), (1 << 31, json.dumps)):
        definitions = {"queues": [{"name": "{{ q }}", "arguments": {"x-max-length-bytes": size}}]}
        installed = install_with(definitions={"inline": form(definitions)})
        stored = b64decode(installed.objects["Secret/shop-warren-definitions"]["data"]["definitions.json"])
        assert json.loads(stored, parse_float=str) == definitions
        assert {"name": "definitions", "secret": {"secretName": "shop-warren-definitions"}} in installed.pod[
            "volumes"
        ]
        assert installed.variable("WARREN_DEFINITIONS") == ["/definitions/definitions.json"]
        checksums.add(installed.stateful_set["template"]["metadata"]["annotations"]["checksum/definitions"])
    assert len(checksums) == 2


def test_lists_and_tables_of_settings_are_written_as_the_node_reads_them() -> None:
    installed = install_with(
        settings={
            "oauth_scope_claims": ["roles", "scp"],
            "oauth_scope_aliases": {"a": "b"},
            "oauth_verify_audience": False,
        }
    )
    assert installed.variable("WARREN_OAUTH_SCOPE_CLAIMS") == ["roles,scp"]
    assert installed.variable("WARREN_OAUTH_SCOPE_ALIASES") == ['{"a":"b"}']
    assert installed.variable("WARREN_OAUTH_VERIFY_AUDIENCE") == ["false"]


def test_client_secret_for_single_sign_on_comes_from_a_secret() -> None:
    installed = install_with(oauth={"existingSecret": "sso"}, settings={"sso_client_id": "ui"})
    (variable,) = [
        each for each in installed.pod["containers"][0]["env"] if each["name"] == "WARREN_SSO_CLIENT_SECRET"
    ]
    assert variable["valueFrom"] == {"secretKeyRef": {"name": "sso", "key": "client-secret"}}


def test_jobs_do_not_lose_their_password_unnoticed() -> None:
    off = ("template", "shop", str(CHART), "--set", "settings.http_password_login=false")
    assert "settings.http_password_users" in refusal(*off)
    installed = install_with(settings={"http_password_login": False, "http_password_users": ["admin"]})
    assert installed.variable("WARREN_HTTP_PASSWORD_USERS") == ["admin"]


def test_release_without_volumes_leaves_nothing(server: ApiServer) -> None:
    assert "confirmed messages may be lost" in helm(
        *release(server, "install", "--set=persistence.enabled=false")
    )
    spec = server.objects[STATEFUL_SET]["spec"]
    assert "volumeClaimTemplates" not in spec
    assert {"name": "data", "emptyDir": {}} in spec["template"]["spec"]["volumes"]
    helm("uninstall", "shop", "--kube-apiserver", server.url, "--namespace", "sales")
    assert server.objects == {}


def test_change_of_the_claims_is_refused_with_what_to_do(server: ApiServer) -> None:
    """Kubernetes would refuse it too, but after other objects were changed, and without naming the value."""
    helm(*release(server, "install", "--set=persistence.size=1536Mi,persistence.annotations.backup=true"))
    for value, text in {
        "size=2Gi": "delete statefulset shop-warren --cascade=orphan",
        "size=1G": "volumes cannot shrink",
        "annotations.backup=false": "kubectl annotate pvc",
        "enabled=false": "persistence.enabled is true for this cluster",
    }.items():
        assert text in refusal(*release(server, "upgrade", "--reuse-values", f"--set=persistence.{value}"))
    helm(*release(server, "upgrade", "--reuse-values", "--set=persistence.size=1.5Gi"))


def test_openshift_assigns_the_ids_unless_the_release_has_its_own(
    server: ApiServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    helm(*release(server, "install"))
    monkeypatch.setitem(KINDS, "security.openshift.io/v1", {"constraints": "SecurityContextConstraints"})
    helm(*release(server, "upgrade"))
    assert set(server.objects[STATEFUL_SET]["spec"]["template"]["spec"]["securityContext"]) >= IDS
    assert IDS & set(install().pod["securityContext"]) == set()
    assert IDS & set(install_with(podSecurityContext={"fsGroup": 7}).pod["securityContext"]) == {"fsGroup"}
    assert set(install_with(openshift=False).pod["securityContext"]) >= IDS
    assert "runAsUser" not in helm("template", "shop", str(CHART), "--set=openshift=true")


@pytest.mark.parametrize(
    ("values", "text"),
    [
        ("enabled=false", "condition: warren.enabled"),
        ("ingress.enabled=true", "ingress.hosts is empty"),
        ("httpRoute.enabled=true", "httpRoute.parentRefs is empty"),
        ("tcpRoute.enabled=true", "tcpRoute.parentRefs is empty"),
        ("tcpRoute.enabled=true,tcpRoute.tls=true", "tcpRoute.tls needs a certificate"),
        ("definitions.inline=x,definitions.existingSecret=y", "set only one"),
    ],
)
def test_values_that_cannot_work_are_refused(values: str, text: str) -> None:
    assert text in refusal("template", "shop", str(CHART), "--set", values)
