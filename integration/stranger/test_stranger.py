"""However Warren is installed, its defaults give a stranger no name, no message and no right.

The stranger tries every protocol on every port but that for metrics, and every route where HTTP answers.
"""

import json
import sys
from collections.abc import Iterator

import pytest

from integration.containers.engine import ROOT
from integration.kubernetes import cluster
from integration.kubernetes.network import IPV4
from integration.kubernetes.sandbox import Sandbox
from integration.stranger import installations, logins
from integration.stranger.installations import Installation
from integration.stranger.network import AS_STRANGER, MACHINE_IPV6, closed_machine
from integration.stranger.visit import MARK, Report
from node.runtime.protocols import PROTOCOLS, client_ports
from tests.compatibility.releases import program_or_skip

METRICS_PORT = 15692
ON_ALL_ADDRESSES = {"amqp091", "amqp10", "http", "cluster"}
BELONGINGS = {
    f"vhosts/{MARK}": {},
    f"users/{MARK}": {"password": "known to nobody", "tags": "administrator"},
    f"queues/{MARK}/{MARK}": {"durable": True},
    f"queues/{MARK}/{MARK}-stream": {"durable": True, "arguments": {"x-queue-type": "stream"}},
    f"exchanges/{MARK}/{MARK}": {"type": "topic", "durable": True},
    f"policies/{MARK}/{MARK}": {"pattern": f"^{MARK}$", "definition": {"max-length": 100}},
    f"parameters/shovel/{MARK}/{MARK}": {
        "value": {
            "src-uri": f"amqp:///{MARK}",
            "src-queue": "in",
            "dest-uri": f"amqp:///{MARK}",
            "dest-queue": "out",
        }
    },
}


@pytest.fixture
def machine() -> Iterator[Sandbox]:
    with closed_machine() as sandbox:
        yield sandbox


@pytest.fixture
def installation(request: pytest.FixtureRequest) -> Iterator[Installation]:
    if request.param == "chart":
        with cluster.running(IPV4) as kubernetes:
            yield installations.chart(kubernetes)
        return
    sandbox = request.getfixturevalue("machine")
    match request.param:
        case "systemd":
            yield installations.systemd(sandbox)
        case "image":
            yield installations.container(sandbox, request.getfixturevalue("image"))
        case "compose":
            yield installations.compose(sandbox, request.getfixturevalue("image"))
        case command:
            yield installations.command(sandbox, command)


def furnish(owner: Installation) -> None:
    """Give it names and a message, and wait until the owner sees the names in the metrics."""
    for path, body in BELONGINGS.items():
        owner.ask("PUT", f"api/{path}", body)
    message = {"routing_key": MARK, "payload": MARK, "payload_encoding": "string", "properties": {}}
    assert json.loads(owner.ask("POST", f"api/exchanges/{MARK}/amq.default/publish", message))["routed"]
    installations.wait_until(owner.sandbox, lambda: MARK in owner.ask("GET", "metrics/per-object"))


def visit(installation: Installation) -> list[Report]:
    places = [each for each in installation.places if each[1] != METRICS_PORT]
    assert places
    stranger = (*AS_STRANGER, "env", f"--chdir={ROOT}", sys.executable, "-m", "integration.stranger.visit")
    return [
        Report(**each) for each in json.loads(installation.sandbox.run(*stranger, stdin=json.dumps(places)))
    ]


def gains_of(reports: list[Report]) -> set[str]:
    return {gain for report in reports for gain in report.gains}


@pytest.mark.parametrize(
    ("installation", "reachable"),
    [
        pytest.param("serve", set(), id="serve"),
        pytest.param("dev", set(), id="dev"),
        pytest.param("systemd", ON_ALL_ADDRESSES, id="systemd"),
        pytest.param("image", ON_ALL_ADDRESSES - {"cluster"}, id="image"),
        pytest.param("compose", ON_ALL_ADDRESSES, id="compose"),
        pytest.param("chart", ON_ALL_ADDRESSES, id="chart", marks=pytest.mark.long),
    ],
    indirect=["installation"],
)
def test_stranger_gets_nothing(installation: Installation, reachable: set[str]) -> None:
    furnish(installation)
    reports = visit(installation)
    print(*reports, sep="\n")
    assert gains_of(reports) == set()
    assert [each for each in reports if each.is_open and not each.protocols] == [], (
        "teach the stranger its protocol"
    )
    assert {name for each in reports for name in each.protocols} == reachable
    (message,) = json.loads(installation.ask("GET", f"api/queues/{MARK}/{MARK}/messages"))["messages"]
    assert message["payload"] == MARK
    if reachable:  # Prometheus needs no login
        scrape = f"http://{installation.host}:{METRICS_PORT}/metrics/per-object"
        assert MARK in installation.sandbox.run(*AS_STRANGER, "curl", "--fail", scrape)


@pytest.mark.long
@pytest.mark.xfail(
    reason="Docker's proxy gives clients of IPv6 the private address of its bridge", raises=AssertionError
)
def test_stranger_gets_nothing_over_ipv6_from_a_container_without_ipv6(machine: Sandbox, image: str) -> None:
    assert gains_of(visit(installations.container(machine, image, MACHINE_IPV6))) == set()


def test_stranger_gets_in_over_every_protocol_if_guest_may(machine: Sandbox) -> None:
    """So it is not for want of skill that it fails elsewhere."""
    plain = [port.setting for port in client_ports() if not port.has_tls]
    ports = [
        f"--{setting.replace('_', '-')}=0.0.0.0:{20000 + number}" for number, setting in enumerate(plain)
    ]
    reports = visit(
        installations.command(machine, "serve", "--loopback-users=", "--http=0.0.0.0:15672", *ports)
    )
    assert logins.PROTOCOLS.keys() == PROTOCOLS.keys()
    assert gains_of(reports) == {f"a login over {name}" for name in (*PROTOCOLS, "http")}
    assert all(each.gains for each in reports if each.is_open)


@pytest.mark.long
def test_stranger_reads_names_from_release_1_2(machine: Sandbox) -> None:
    release = (sys.executable, "-P", *program_or_skip("1.2.0"))
    installation = installations.systemd(machine, release)
    furnish(installation)
    assert "a name from GET /metrics/per-object" in gains_of(visit(installation))
