"""Whatever the values say, everything that names a port names one on which the nodes listen, and that it may reach."""

import json
import re
import shutil
from collections.abc import Iterator
from itertools import product
from pathlib import Path

import pytest

from node.config.addresses import parse_addresses
from tests.helm.api_server import Json, merge
from tests.helm.tool import CHART, helm, needs_helm, refusal

pytestmark = needs_helm

TLS = {"existingSecret": "web"}
ALWAYS = {
    "fullnameOverride": "mq",
    "networkPolicy": {"enabled": True, "clients": [{"podSelector": {}}]},
    "monitoring": {"serviceMonitor": True},
    "backup": {"schedule": "@daily", "existingClaim": "backups"},
    "restore": {"backup": "latest", "existingClaim": "backups"},
    "ingress": {"enabled": True, "hosts": ["mq.example.com"]},
    "httpRoute": {"enabled": True, "parentRefs": [{"name": "public"}]},
}
CHOICES: list[list[Json]] = [
    [{}, {"tls": TLS}, {"tls": TLS | {"only": True}}, {"tls": TLS, "settings": {"http": "127.0.0.1:15672"}}],
    [{}, {"service": {"omitPorts": ["http"]}}, {"service": {"omitPorts": ["https", "mqtt"], "httpPort": 80}}],
    [
        {},
        {"settings": {"amqp": "5672,0.0.0.0:5673", "http": "[::]:8080", "cluster": "0.0.0.0:25672"}},
        {"podAnnotations": {"prometheus.io/port": "15672"}, "settings": {"metrics_tls": "0.0.0.0:15691"}},
    ],
    [{}, {"processes": 2, **{name: {"enabled": True} for name in ("mqtt", "stomp", "stream")}}],
]
PLAIN = {"amqp", "http", "mqtt", "stomp", "stream"}


def combinations() -> Iterator[Json]:
    for choices in product(*CHOICES):
        values = ALWAYS
        for choice in choices:
            values = merge(values, choice)
        yield values


def render_all(cases: list[Json], directory: Path) -> list[list[Json]]:
    """The objects of each case. As subcharts they need one run of Helm, and a second one reads its YAML."""
    parent, reader = directory / "parent", directory / "reader"
    shutil.copytree(CHART, parent / "charts/warren")
    version = re.findall(r"(?m)^version: (.*)", (CHART / "Chart.yaml").read_text())[0]
    aliases = [f"case{number}" for number in range(len(cases))]
    chart = {"apiVersion": "v2", "name": "parent", "version": "1.0.0"}
    dependencies = [{"name": "warren", "version": version, "alias": alias} for alias in aliases]
    (parent / "Chart.yaml").write_text(json.dumps(chart | {"dependencies": dependencies}))
    (parent / "values.yaml").write_text(json.dumps(dict(zip(aliases, cases, strict=True))))
    documents = helm("template", "shop", str(parent), "--namespace=sales").split(
        "---\n# Source: parent/charts/"
    )[1:]
    (reader / "templates").mkdir(parents=True)
    (reader / "Chart.yaml").write_text(json.dumps(chart))
    (reader / "values.yaml").write_text(
        json.dumps({"texts": [each.partition("\n")[2] for each in documents]})
    )
    (reader / "templates/all.yaml").write_text(
        "all:{{ range .Values.texts }}\n- {{ fromYaml . | toJson }}{{ end }}"
    )
    objects = [json.loads(line) for line in re.findall(r"(?m)^- (.*)", helm("template", str(reader)))]
    pairs = list(zip(documents, objects, strict=True))
    return [[each for text, each in pairs if text.startswith(f"{alias}/")] for alias in aliases]


class Rendered:
    """Attributes: open: the ports that other pods can reach, by name, as the node reads its variables."""

    def __init__(self, objects: list[Json]) -> None:
        self.objects = {
            f"{each['kind']}/{each['metadata']['name']}": each.get("spec", each) for each in objects
        }
        self.template = self.objects["StatefulSet/mq"]["template"]
        self.node = self.template["spec"]["containers"][0]
        self.variables = variables_of(self.node)
        self.open = {
            name.removeprefix("WARREN_").lower().replace("_", "-"): address.port
            for name, value in self.variables.items()
            if re.fullmatch("WARREN_(CLUSTER|METRICS|METRICS_TLS|(AMQP|HTTP|MQTT|STOMP|STREAM)S?)", name)
            for address in parse_addresses(value)
            if address.host != "127.0.0.1"
        }
        if "WARREN_PROCESSES" in self.variables:
            self.open["cluster-2"] = self.open["cluster"] + 100

    def target(self, service: str, port: int | str) -> str:
        """The name of the node's port to which that of a Service leads."""
        (found,) = [
            each
            for each in self.objects[f"Service/{service}"]["ports"]
            if port in (each["port"], each["name"])
        ]
        return found["targetPort"]

    def admitted(self, rule: int) -> set[str]:
        return {each["port"] for each in self.objects["NetworkPolicy/mq"]["ingress"][rule]["ports"]}


def variables_of(container: Json) -> dict[str, str]:
    variables = {each["name"]: each.get("value", "") for each in container["env"]}
    assert len(variables) == len(container["env"])
    return variables


def check_pods_and_services(rendered: Rendered, values: Json) -> None:
    assert {each["name"]: each["containerPort"] for each in rendered.node["ports"]} == rendered.open
    assert {
        each["name"]: each["port"] for each in rendered.objects["Service/mq-nodes"]["ports"]
    } == rendered.open
    for_clients = {name for name in rendered.open if not name.startswith(("metrics", "cluster"))}
    offered = {each["targetPort"] for each in rendered.objects["Service/mq"]["ports"]}
    assert offered == for_clients - set(values.get("service", {}).get("omitPorts", []))
    assert rendered.admitted(1) == for_clients
    if values.get("tls", {}).get("only") and "amqp" not in values.get("settings", {}):
        assert not PLAIN & set(rendered.open)
    peers = rendered.objects["ConfigMap/mq-formation"]["data"]["peers"].split(",")
    addresses = [*peers, rendered.variables["POD_SEEDS"], rendered.variables["POD_ADVERTISE"]]
    assert {int(each.rpartition(":")[2]) for each in addresses} == {rendered.open["cluster"]}


def check_probes_and_metrics(rendered: Rendered) -> None:
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        request = rendered.node[probe]["httpGet"]
        assert request["scheme"].lower() == request["port"] in rendered.open
    (local,) = parse_addresses(rendered.variables["WARREN_HTTP"])
    assert rendered.node["lifecycle"]["preStop"]["exec"]["command"][-2] == str(local.port)
    scraped = int(rendered.template["metadata"]["annotations"]["prometheus.io/port"])
    assert scraped in {rendered.open[name] for name in rendered.admitted(2)}
    assert rendered.objects["ServiceMonitor/mq"]["endpoints"][0]["port"] in rendered.admitted(2)


def check_callers_of_the_api(rendered: Rendered) -> None:
    objects = rendered.objects
    scale = objects["Job/mq-scale"]["template"]["spec"]
    options = dict(each.split("=") for each in scale["containers"][0]["command"][3:])
    scheme = options["--scheme"]
    assert options["--address"].endswith(f":{rendered.open[scheme]}")
    urls = [rendered.template["spec"]["initContainers"][-1]["command"][4]]
    pods = [objects["Pod/mq-test"], objects["CronJob/mq-backup"]["jobTemplate"]["spec"]["template"]["spec"]]
    for (container,) in (pod["containers"] for pod in pods):
        urls.append(
            re.findall(r'WARREN_URL="(\w+://)', container["args"][0])[0] + variables_of(container)["SERVICE"]
        )
    for url in urls:
        used, service, port = re.findall(r"(\w+)://([\w-]+).*:(\d+)", url)[0]
        assert used == rendered.target(service, int(port)) == scheme
    for pod in (*pods, scale):
        secrets = [each["secret"] for each in pod.get("volumes", []) if "secret" in each]
        assert [each["items"] for each in secrets] == [[{"key": "ca.crt", "path": "ca.crt"}]] * (
            scheme == "https"
        )
        assert ("SSL_CERT_FILE" in variables_of(pod["containers"][0])) == (scheme == "https")
    backend = objects["Ingress/mq"]["rules"][0]["http"]["paths"][0]["backend"]["service"]
    (route,) = objects["HTTPRoute/mq"]["rules"][0]["backendRefs"]
    assert rendered.target(backend["name"], backend["port"]["name"]) == scheme
    assert rendered.target(route["name"], route["port"]) == scheme


@pytest.mark.parametrize("step", [7, pytest.param(1, marks=pytest.mark.long)], ids=["some", "all"])
def test_ports_agree_in_each_combination(step: int, tmp_path: Path) -> None:
    cases = list(combinations())[::step]
    for values, objects in zip(cases, render_all(cases, tmp_path), strict=True):
        print(values)
        rendered = Rendered(objects)
        check_pods_and_services(rendered, values)
        check_probes_and_metrics(rendered)
        check_callers_of_the_api(rendered)


def test_prometheus_may_reach_the_sidecar_that_the_annotation_names() -> None:
    values = r"--set=networkPolicy.enabled=true,podAnnotations.prometheus\.io/port=9100"
    policy = helm("template", str(CHART), "--show-only=templates/networkpolicy.yaml", values)
    assert policy.rstrip().endswith("- port: metrics\n        - port: 9100")


@pytest.mark.parametrize(
    ("values", "text"),
    [
        ("tls.only=true", "tls.only needs a certificate"),
        ("settings.http=127.0.0.1:15672", "set tls.only=true"),
        ("settings.amqp=0.0.0.0:", "settings.amqp needs a port"),
        ("service.omitPorts={amqp,http}", "leaves no port"),
        ("service.omitPorts={amqp},tcpRoute.enabled=true", "which the Service does not have"),
    ],
)
def test_ports_that_nobody_could_reach_are_refused(values: str, text: str) -> None:
    assert text in refusal("template", str(CHART), f"--set={values}")
