"""What people add to the chart's objects: containers, variables, labels, a digest and the dashboard."""

import json
import os
import re
from base64 import b64encode
from pathlib import Path

import pytest

from node.config.settings import load
from tests.helm.api_server import ApiServer, Json
from tests.helm.chart import CASES, render
from tests.helm.installation import Installation, install, install_with, release
from tests.helm.tool import CHART, helm, needs_helm, refusal

pytestmark = needs_helm

DASHBOARD = CHART.parents[1] / "grafana/dashboard.json"
DIGEST = f"sha256:{'0123abcd' * 8}"
SELECTOR = {"app.kubernetes.io/name": "warren", "app.kubernetes.io/instance": "shop"}
RESTORE = {"backup": "latest", "url": "s3://mq/shop", "existingSecret": "s3"}


def names(containers: list[Json]) -> list[str]:
    return [each["name"] for each in containers]


def dashboard(installed: Installation, name: str = "shop-warren-dashboard") -> tuple[str, Json]:
    ((file, text),) = installed.objects[f"ConfigMap/{name}"]["data"].items()
    return file, json.loads(text)


def test_containers_arrive_as_written() -> None:
    """Also with braces, several lines and large numbers, and beside the chart's own init containers."""
    sidecar = {
        "name": "logs", "image": "shipper", "args": ["--format={{ .Line }}", "a\n  b\n"],
        "securityContext": {"runAsUser": 1000650000},
    }  # fmt: skip
    first = [{"name": "wait", "image": "tools"}, {"name": "proxy", "image": "p", "restartPolicy": "Always"}]
    pod = install_with(sidecars=[sidecar], initContainers=first, restore=RESTORE).pod
    assert names(pod["containers"]) == ["warren", "logs"]
    assert names(pod["initContainers"]) == ["wait", "proxy", "zone", "restore"]
    assert (pod["containers"][1], pod["initContainers"][:2]) == (sidecar, first)
    assert install_with(initContainers=first, rbac={"create": False}).pod["initContainers"] == first


def test_text_is_a_template() -> None:
    pod = install_with(
        image={"digest": DIGEST},
        sidecars='- name: {{ .Release.Name }}\n  image: {{ include "warren.image" . }}\n',
        envFrom="- secretRef: {name: {{ .Release.Name }}-ldap}",
        initContainers="{{ if false }}- name: none{{ end }}",
    ).pod
    assert pod["containers"][1] == {"name": "shop", "image": f"warren@{DIGEST}"}
    assert pod["containers"][0]["envFrom"] == [{"secretRef": {"name": "shop-ldap"}}]
    assert names(pod["initContainers"]) == ["zone"]


def test_restore_gets_the_variables_of_the_node_and_its_own_last() -> None:
    """It reads the node's settings, and of two sources the last one counts."""
    sources = [{"secretRef": {"name": "ldap"}}, {"configMapRef": {"name": "more"}, "prefix": "WARREN_"}]
    pod = install_with(envFrom=sources, restore=RESTORE).pod
    assert pod["containers"][0]["envFrom"] == sources
    assert pod["initContainers"][1]["envFrom"] == [*sources, {"secretRef": {"name": "s3"}}]


def test_key_of_env_from_that_has_no_effect_is_named(server: ApiServer) -> None:
    secret = b64encode(b"hidden").decode()
    server.objects["/api/v1/namespaces/sales/secrets/mq"] = {
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "mq"},
        "data": {"DEFAULT_PASSWORD": secret, "LDAP_QUERY_PASSWORD": secret},
    }  # fmt: skip
    sources = [{"secretRef": {"name": "mq"}, "prefix": "WARREN_"}, {"configMapRef": {"name": "later"}}]
    notes = helm(*release(server, "install", f"--set-json=envFrom={json.dumps(sources)}"))
    assert re.findall(r"Note: (.*) has no effect", notes) == ["WARREN_DEFAULT_PASSWORD of the Secret mq"]


def test_node_takes_the_settings_for_logins_and_mqtt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """One password comes as `envFrom` would bring it, the others as files of a mounted Secret."""
    (tmp_path / "password").write_text("pa$$word\n")
    settings = {
        "auth_backends": ["internal", "ldap", "http"], "auth_cache_ttl_ms": 2_000_000,
        "ldap_servers": ["ldaps://a.example.org", "ldaps://b.example.org"],
        "ldap_user_dn_pattern": "uid=${username},dc=example,dc=org",
        "ldap_vhost_query": "{constant, true}",
        "ldap_tag_queries": '[{administrator, {in_group, "cn=admins,dc=example,dc=org"}}]',
        "ldap_lookup_attribute": "uid", "ldap_lookup_base": "dc=org", "ldap_lookup_bind": "cn=a,dc=org",
        "ldap_query_bind": "cn=b,dc=org",
        **{f"auth_http_{part}_url": f"http://auth/{part}" for part in ("user", "vhost", "resource", "topic")},
        "mqtt_in_flight_messages_max": 20, "mqtt_queue_qos0": False, "mqtt_drop_forbidden": True,
        "mqtt_sys_interval_s": 0, "mqtt_session_expiry_s_max": 4294967295, "mqtt_anonymous_user": "",
    }  # fmt: skip
    files = {f"{name}_password_file": str(tmp_path / "password") for name in ("ldap_query", "mqtt_anonymous")}
    variables = install_with(settings=settings | files).pod["containers"][0]["env"]
    given = {each["name"]: each["value"] for each in variables if "value" in each}
    monkeypatch.setattr(os, "environ", given | {"WARREN_LDAP_LOOKUP_PASSWORD": "pa$$word"})
    config = load(None, {"cluster": "127.0.0.1:7672"})
    assert [login for login, _ in config.auth_backends] == settings.pop("auth_backends")
    assert {name: config.model_dump(mode="json")[name] for name in settings} == settings
    passwords = {config.ldap_lookup_password, config.ldap_query_password, config.mqtt_anonymous_password}
    assert passwords == {"pa$$word"}


@pytest.mark.parametrize("chain", ["ldap", "{internal,ldap}", "{internal+ldap,http}"])
def test_directory_without_a_rule_for_permissions_is_refused(chain: str) -> None:
    arguments = ("--set", f"settings.auth_backends={chain}")
    assert "set settings.ldap_vhost_query" in refusal("template", "shop", str(CHART), *arguments)


@pytest.mark.parametrize(
    "more",
    [
        "settings.auth_backends={ldap+internal,internal}",
        "settings.ldap_resource_query=QUERY",
        "envFrom[0].secretRef.name=ldap",
        "extraEnv[0].name=WARREN_LDAP_VHOST_QUERY,extraEnv[0].value=QUERY",
    ],
)
def test_rule_for_a_directory_may_come_from_elsewhere(more: str) -> None:
    assert "WARREN_AUTH_BACKENDS" in render("--set", "settings.auth_backends={internal,ldap}", "--set", more)


def test_pod_labels_are_texts_and_in_no_selector(tmp_path: Path) -> None:
    (tmp_path / "values.yaml").write_text("""
labels: {team: all, mesh: true}
podLabels: {team: mq, build: 20260101123456, mesh: false, app.kubernetes.io/name: warren}
""")
    installed, plain = install("-f", str(tmp_path / "values.yaml")), install()
    labels = installed.stateful_set["template"]["metadata"]["labels"]
    assert labels.items() >= (SELECTOR | {"team": "mq", "build": "20260101123456", "mesh": "false"}).items()
    del installed.objects["Secret/sh.helm.release.v1.shop.v1"]
    for name, each in installed.objects.items():
        if each["kind"] != "Job":  # its name depends on the values
            assert each.get("spec", {}).get("selector") == plain.objects[name].get("spec", {}).get("selector")
        assert (each["metadata"]["labels"]["team"], each["metadata"]["labels"]["mesh"]) == ("all", "true")
    assert installed.stateful_set["volumeClaimTemplates"] == plain.stateful_set["volumeClaimTemplates"]


def test_label_of_a_job_may_be_false() -> None:
    rendered = render("--set=labels.mesh=true,jobs.podLabels.mesh=false", "-s=templates/tests/message.yaml")
    assert re.findall(r"mesh: .*", rendered) == ['mesh: "false"']


def test_no_label_is_written_twice() -> None:
    """Helm would take the last, but Flux and Kustomize refuse the object."""
    places = ("labels", "podLabels", "service.labels", "monitoring.labels", "monitoring.dashboardLabels")
    values = (f'--set-json={at}={{"team": "{at}", "app.kubernetes.io/version": "{at}"}}' for at in places)
    rendered = render("--set=monitoring.dashboard=true,monitoring.alerts=true", *values)
    found = set()
    for _, block in re.findall(r"(?m)^( +)labels:\n((?:\1  \S.*\n)+)", rendered):
        pairs = [line.strip().split(": ") for line in block.splitlines()]
        assert len(dict(pairs)) == len(pairs)
        found.add(dict(pairs).get("team"))
    assert found >= set(places)


@pytest.mark.parametrize(
    ("tag", "image"),
    [pytest.param("", f"warren@{DIGEST}", marks=pytest.mark.long), ("0.4.0", f"warren:0.4.0@{DIGEST}")],
)
def test_digest_is_in_every_container(tag: str, image: str) -> None:
    values = f"--set=image.digest={DIGEST},image.tag={tag}"
    rendered = render(*CASES["all"], "--set=cluster.existingSecret=", values)
    containers = ("warren", "zone", "restore", "backup", "scale", "rollout", "secrets", "message")
    assert dict(re.findall(r'- name: (\w+)\n +image: "(.*)"', rendered)) == dict.fromkeys(containers, image)
    assert ("A change of image.tag alone upgrades nothing" in install(values).notes) == bool(tag)


@pytest.mark.parametrize("repository", ["team/warren", "ghcr.io/team/warren", "localhost:5000/team/warren"])
def test_global_registry_and_pull_secrets_reach_every_pod(repository: str) -> None:
    values = "global.imageRegistry=mirror.example.com/all,global.imagePullSecrets={mirror},imagePullSecrets[0].name=own"
    rendered = render(*CASES["all"], f"--set={values},image.repository={repository},cluster.existingSecret=")
    assert set(re.findall(r'image: "(.*):', rendered)) == {"mirror.example.com/all/team/warren"}
    secrets = re.findall(r"imagePullSecrets:\n +- name: mirror\n +- name: own\n", rendered)
    assert len(secrets) == len(re.findall(r"(?m)^ +containers:$", rendered))


def test_extra_objects_are_a_list_or_a_template() -> None:
    rule = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "a"},
        "data": {"a": "{{ .Release.Name }}"},
    }
    assert install_with(extraObjects=[rule]).objects["ConfigMap/a"]["data"] == rule["data"]
    assert install_with(extraObjects=json.dumps([rule])).objects["ConfigMap/a"]["data"] == {"a": "shop"}
    assert "needs apiVersion" in refusal("template", str(CHART), "--set=extraObjects[0].kind=Secret")


def test_dashboard_is_the_one_of_the_manual() -> None:
    installed = install_with(monitoring={"dashboard": True})
    file, board = dashboard(installed)
    own = {"uid": file.removesuffix(".json"), "title": "Warren: sales/shop-warren"}
    assert board == json.loads(DASHBOARD.read_text()) | own
    labels = installed.objects["ConfigMap/shop-warren-dashboard"]["metadata"]["labels"]
    assert labels["grafana_dashboard"] == "1"


def test_dashboards_of_two_releases_show_each_its_own() -> None:
    """Also with one name in two namespaces."""
    found = []
    for namespace in ("sales", "stock"):
        rendered = render(
            f"--namespace={namespace}", "--show-only=templates/monitoring.yaml",
            "--set=monitoring.serviceMonitor=true,monitoring.dashboard=true,monitoring.dashboardNamespace=grafana",
        )  # fmt: skip
        assert f'name: {namespace}-shop-warren-dashboard\n  namespace: "grafana"' in rendered
        board = json.loads(rendered.partition(".json: |")[2].partition("\n---\n")[0])
        queries = [target["expr"] for panel in board["panels"] for target in panel.get("targets", [])]
        assert {f'job="shop-warren-nodes", namespace="{namespace}"' in query for query in queries} == {True}
        assert "$job" not in rendered
        assert names(board["templating"]["list"]) == ["source"]
        found += [board["uid"], board["title"]]
    assert len(set(found)) == 4


def test_packed_chart_has_the_dashboard(tmp_path: Path) -> None:
    """In the repository it is a link."""
    helm("package", str(CHART), "--destination", str(tmp_path))
    value = "--set=monitoring.dashboard=true"
    assert dashboard(install(value, chart=next(tmp_path.glob("*.tgz")))) == dashboard(install(value))


@pytest.mark.parametrize(
    ("values", "text"),
    [
        ({"podLabels": {"app.kubernetes.io/name": "mq"}}, "podLabels cannot change app.kubernetes.io/name"),
        ({"labels": {"app.kubernetes.io/instance": "a"}}, "labels cannot change app.kubernetes.io/instance"),
        ({"podLabels": {"version": 1.10}}, "version"),  # it would be 1.1
        ({"image": {"digest": DIGEST.removeprefix("sha256:")}}, "digest"),
        ({"image": {"digest": DIGEST, "tag": f"1@{DIGEST}"}}, "has a digest too"),
        ({"sidecars": [{"name": "warren", "image": "a"}]}, "the name warren is taken"),
        (
            {"sidecars": "[{name: a, image: a}]", "initContainers": [{"name": "a", "image": "a"}]},
            "a is taken",
        ),
        ({"sidecars": [{"name": "a"}]}, "needs a name and an image"),
        ({"sidecars": "name: a"}, "sidecars is a text, and must give a list"),
        ({"envFrom": [{"name": "TZ", "value": "UTC"}]}, "Single variables belong in extraEnv"),
    ],
)
def test_additions_that_cannot_work_are_refused(values: Json, text: str, tmp_path: Path) -> None:
    (tmp_path / "values.json").write_text(json.dumps(values))
    assert text in refusal("template", "shop", str(CHART), "--values", str(tmp_path / "values.json"))
