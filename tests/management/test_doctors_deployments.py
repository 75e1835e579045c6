"""The doctor tells machines from containers, and speaks in the words of the deployment."""

import json
import re
from collections.abc import Mapping
from typing import Any

import pytest

from node.config.settings import ENV_PREFIX, setting_names
from node.management.doctor import machines
from node.management.doctor.deployment import Deployment, Platform, detect_deployment
from node.management.doctor.process_facts import ProcessFacts
from node.management.doctor.results import Evidence, Unknown
from node.management.queries import read_row
from tests.helm.tool import CHART
from tests.management.patient import Patient

CONTAINER = {"WARREN_IN_IMAGE": "1"}
POD = CONTAINER | {"KUBERNETES_SERVICE_HOST": "127.0.0.1"}
HELM = POD | {"POD_ZONE_FILE": "/run/pod/zone", "POD_SEEDS": "shop-warren-nodes.sales.svc.example.org:7672"}


def advice(monkeypatch: pytest.MonkeyPatch, variables: Mapping[str, str]) -> str:
    """All that is said about a node with many faults."""
    api = Patient()
    api.add_user("anna", "policymaker")
    api.settings = {"amqp": "0.0.0.0:5672", "mqtt": "0.0.0.0:1883", "proxy_protocol_from": "127.0.0.1"}
    api.row |= {"mem_limit": 100 << 20, "fd_total": 1024, "sockets_used": 999}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    return "\n".join(f"{each['problem']} {each['remedy']}" for each in api.report()["findings"])


@pytest.mark.parametrize("variables", [{}, CONTAINER, POD, HELM])
def test_no_page_is_cited(monkeypatch: pytest.MonkeyPatch, variables: dict[str, str]) -> None:
    assert not re.search(r"docs/|\.md\b", advice(monkeypatch, variables))


def test_container_is_told_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    said = advice(monkeypatch, CONTAINER)
    assert "WARREN_TRUST_LOOPBACK=false" in said and "WARREN_MQTTS=0.0.0.0:8883" in said
    assert {name.lower() for name in re.findall(rf"{ENV_PREFIX}(\w+)", said)} <= set(setting_names())
    assert not [word for word in re.findall(r"\w+_\w+", said) if word in setting_names()]


def test_release_is_told_values_that_the_chart_has(monkeypatch: pytest.MonkeyPatch) -> None:
    said = advice(monkeypatch, HELM)
    assert "tls.only=true" in said and "127.0.0.1" not in said and ENV_PREFIX not in said
    assert "*.shop-warren-nodes.sales.svc.example.org" in said
    assert set(re.findall(r"settings\.(\w+)", said)) <= set(setting_names())
    assert not [word for word in re.findall(r"(?<![\w.])\w+_\w+", said) if word in setting_names()]
    schema = json.loads((CHART / "values.schema.json").read_text())["properties"]
    values = re.findall(r"\b(tls|backup|auth|cluster|rbac)\.(?!crt|key)(\w+)", said)
    assert values and all(name in schema[section]["properties"] for section, name in values)


def test_pod_of_another_chart_moves_its_probes_first(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "probes to TLS. Then set WARREN_AMQP=127.0.0.1:5672" in advice(monkeypatch, POD)


def test_release_with_its_own_peers_gets_placeholders() -> None:
    assert detect_deployment(HELM | {"POD_SEEDS": ""}) == Deployment(Platform.CHART)


def facts(name: str, host: str, **newer: Any) -> ProcessFacts:
    """From a row as release 1.2 sends it."""
    row = [name, host, "ext4", 1, 0, 0, False, False, False, [], [], False, [], False, False, {}]
    return read_row(ProcessFacts, row)._replace(**newer)


def judge(*processes: ProcessFacts) -> str:
    evidence = Evidence(**dict.fromkeys(Evidence._fields))._replace(
        processes=processes, deployment=Deployment()
    )
    hosts = {each.node: each.host for each in processes}
    results = [*machines._check_machines(evidence, hosts), *machines.check_disks(evidence)]
    return " ".join(f"? {each.text}" if isinstance(each, Unknown) else each.text.full for each in results)


def containers(kernels: str, *, is_host_set: bool = False) -> list[ProcessFacts]:
    """One for each letter, with a host name of its own."""
    return [
        facts(f"n{number}", f"h{number}", boot_id=kernel, is_host_set=is_host_set)
        for number, kernel in enumerate(kernels, 1)
    ]


def test_containers_on_three_machines_pass() -> None:
    assert judge(*containers("abc")) == ""


@pytest.mark.parametrize(("kernels", "nodes"), [("aaa", "n1, n2, n3"), ("aba", "n1, n3")])
def test_containers_on_one_kernel_share_machine_and_disk(kernels: str, nodes: str) -> None:
    said = judge(*containers(kernels))
    assert f"{nodes} share a machine, so one" in said and f"On {nodes}, the data directory shares" in said


def test_enough_machines_need_their_names_where_one_is_shared() -> None:
    processes = containers("abcc")
    assert "n3, n4 share a machine under different host names" in judge(*processes)
    assert "a machine" not in judge(*processes[:3], processes[3]._replace(host="h3"))


def test_named_machines_on_one_kernel_neither_fail_nor_pass() -> None:
    assert judge(*containers("aaa", is_host_set=True)).startswith("? whether 'h1', 'h2', 'h3' are separate")


def test_node_of_the_last_release_leaves_its_machine_open() -> None:
    assert judge(*containers("ab"), facts("n3", "h3")) == "? whether a machine is shared by n3"
