"""The commands in help texts, in the answers to imports and settings, and in the errors of `warren dev`.

A help text reports no finding. Its command is run as it is printed, and must do what the text promises.
"""

import json
import os
import signal
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from urllib.error import HTTPError

import pytest
from cryptography import x509

from integration.advice.in_use import ClusterInUse
from integration.advice.operator import Operator, follows
from integration.harness import HOST, READY_S_MAX, claim_ports, wait_for
from integration.mqtt.device import Device
from node.cli.dev.child import START_REQUEST_FILE
from node.management.api.parsing.json_reader import VALUES_OF_ADMINISTRATOR_MAX
from node.storage.pid_file import read_pid
from node.storage.roster_file import read_roster
from tests.compatibility.releases import check_out_or_skip

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")]

SMALL_MEMORY = {"memory_bytes_max": "450MiB", "message_size_bytes_max": "1MiB"}
"""With more, a node takes larger imports."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterInUse]:
    with ClusterInUse(tmp_path_factory.mktemp("hints"), SMALL_MEMORY, nodes=3) as cluster:
        yield cluster


def help_on(operator: Operator, command: str, having: str) -> str:
    """The paragraph of a help text that has these words, in one line."""
    paragraphs = operator.run(command, COLUMNS="1000").split("\n\n")
    return next(line for each in paragraphs if having in (line := " ".join(each.split())))


@follows("node/cli/arguments.py: context add")
def test_help_on_contexts(operator: Operator) -> None:
    url = operator.variables.pop("WARREN_URL")
    operator.fail("queues --context live")
    operator.follow(help_on(operator, "queues --help", "has named"), "context add", f"live --url {url}")
    assert "orders" in operator.run("queues --context live")


@follows("node/cli/certs.py: certs n1 --hosts n1.example.com,10.0.0.1")
def test_help_on_certificates(operator: Operator) -> None:
    operator.follow(help_on(operator, "certs --help", "Example"), "certs")
    certificate = x509.load_pem_x509_certificate((operator.home / "certs/n1.pem").read_bytes())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert {"n1.example.com", "10.0.0.1"} <= {str(each.value) for each in names}


@follows("node/config/model.py: replicas")
def test_help_on_replicas(operator: Operator) -> None:
    printed = help_on(operator, "serve --help-settings", "changes it later")
    for count in (2, 3):
        operator.follow(printed, "replicas", str(count))
        operator.cluster.wait_settled()
        assert operator.run("replicas").startswith(f"replicas: {count};")
        operator.cluster.check_flows()


@follows(
    "node/management/doctor/operations.py: backup TARGET",
    "node/cli/commands/backup.py: backup TARGET",
    "node/cli/commands/backup.py: backup create TARGET",
)
def test_old_backup_and_help_on_backups(operator: Operator) -> None:
    node, target = operator.cluster.node, str(operator.home / "backups")
    three_days_ago_ms = int(time.time() - 3.5 * 86_400) * 1000
    stored = read_roster(node.home / "data")
    assert stored is not None
    node.api("PUT", "backup/last", {"lineage": stored.cluster, "time_ms": three_days_ago_ms})
    printed = operator.doctor("backups")
    assert "3 days old" in printed
    operator.follow(printed, "backup", TARGET=target)
    assert wait_for(lambda: not operator.doctor("backups"), READY_S_MAX)

    operator.follow(help_on(operator, "backup --help", "is short for"), "backup", TARGET=target)
    assert len(json.loads(operator.run(f"backup list {target} --json"))) == 3
    operator.run(f"backup verify {target}")


@follows("node/config/model.py: certs")
def test_streams_over_tls_get_a_certificate(operator: Operator) -> None:
    check = f"serve --check --data checked --streams {HOST}:5551"
    operator.follow(operator.fail(check), "certs", "n1 --hosts localhost")
    operator.run(f"{check} --tls-certificate-file certs/n1.pem --tls-key-file certs/n1.key")


@follows("node/runtime/rabbitmq_compat/settings.py: links add-shovel")
def test_static_shovel_becomes_a_link(operator: Operator) -> None:
    for name in ("inbox", "outbox"):
        operator.cluster.declare(name)
    operator.run("publish inbox carried")
    file = operator.home / "advanced.config"
    file.write_text('[{rabbitmq_shovel, [{shovels, [{carry, [{source, [{queue, <<"inbox">>}]}]}]}]}].')
    image = {"WARREN_IN_IMAGE": "1", "RABBITMQ_ADVANCED_CONFIG_FILE": str(file)}
    printed = operator.run("serve --check --data checked", **image)
    operator.follow(printed, "links add-shovel", "carry --from-queue inbox --to-queue outbox")
    with operator.cluster.channel() as channel:
        assert wait_for(lambda: channel.basic_get("outbox", auto_ack=True)[2], READY_S_MAX) == b"carried"
    assert "then delete them from that file" in printed
    file.write_text("[{rabbitmq_shovel, [{shovels, []}]}].")
    assert "static shovels" not in operator.run("serve --check --data checked", **image)


@follows("node/cli/commands/mosquitto.py: users change")
def test_anonymous_clients_of_mosquitto_get_their_user(operator: Operator) -> None:
    (operator.home / "acl").write_text("topic readwrite public/#\n")
    command = "mqtt import --acl acl --anonymous visitor"
    operator.follow(operator.run(command), "users change", "visitor --password secret")
    assert "users change" not in operator.run(command)

    node = operator.cluster.nodes[-1]
    node.stop()
    with node.file.open("a") as file:
        file.write('mqtt_anonymous_user = "visitor"\nmqtt_anonymous_password = "secret"\n')
    node.start()
    operator.cluster.wait_ready()
    with Device(node) as device:
        device.subscribe("public/#")
        device.publish("public/news", b"hello")
        assert device.payloads(1) == [b"hello"]
        assert wait_for(lambda: "visitor" in operator.run("connections"), READY_S_MAX)


@follows("node/management/api/request_body.py: definitions import")
def test_definitions_that_are_too_large_for_one_request(operator: Operator) -> None:
    node, values = operator.cluster.node, [0] * 2000
    names = [f"table-{number}" for number in range(VALUES_OF_ADMINISTRATOR_MAX // len(values) + 1)]
    definitions = {"global_parameters": [{"name": name, "value": values} for name in names]}
    with pytest.raises(HTTPError, match="413") as refusal:
        node.api("POST", "definitions", definitions)
    (operator.home / "all.json").write_text(json.dumps(definitions))
    with refusal.value as answer:
        operator.follow(json.load(answer)["reason"], "definitions import", "all.json")
    stored = {each["name"]: each["value"] for each in node.api("GET", "global-parameters")}
    assert [name for name in names if stored.get(name) != values] == []


@pytest.fixture
def port(operator: Operator) -> Iterator[int]:
    """The first of the ports for a `warren dev`."""
    del operator.variables["WARREN_URL"]
    operator.variables["WARREN_SHARDS"] = "2"
    lock, first = claim_ports(5)
    with lock:
        yield first


@contextmanager
def developing(operator: Operator, port: int, command: str = "dev") -> Iterator[None]:
    """Run `warren dev`, and send the operator's commands to it."""
    flags = f"--nodes 1 --amqp-port {port} --http-port {port + 1000} --cluster-port {port + 2000}"
    with operator.start(f"{command} {flags}", until="Ctrl-C ends"):
        operator.variables["WARREN_URL"] = f"http://guest:guest@{HOST}:{port + 1000}"
        yield
        del operator.variables["WARREN_URL"]


def leave_message(operator: Operator) -> None:
    operator.run("queues declare kept")
    operator.run("publish kept waiting")


def assert_has_grown(operator: Operator) -> None:
    """Two nodes vote, and the message is still there."""

    def voters() -> list[str]:
        return [each["name"] for each in json.loads(operator.run("nodes --json")) if each["votes"]]

    assert wait_for(lambda: voters() == ["n1", "n2"], READY_S_MAX), voters()
    assert "waiting" in operator.run("get kept --ack")


@follows("node/cli/dev/command.py: dev", "node/cli/dev/directory.py: dev")
def test_development_cluster_moves_away_from_a_taken_port(operator: Operator, port: int) -> None:
    file = operator.home / "warren-data/n1/warren.toml"
    with socket.create_server((HOST, port + 1)):
        with developing(operator, port):
            leave_message(operator)
            (dev,) = operator.take(operator.fail("dev --add"), "dev")
        assert operator.take(file.read_text(), "dev") == [dev]
        with developing(operator, port + 2, dev):
            assert f'amqp = "localhost:{port + 2}"' in file.read_text()
            operator.run("dev --add")
            assert_has_grown(operator)


def test_development_cluster_of_an_earlier_release_is_started_again(operator: Operator, port: int) -> None:
    operator.variables["PYTHONPATH"] = str(check_out_or_skip("0.3.0", operator.home / "release"))
    with developing(operator, port):
        del operator.variables["PYTHONPATH"]
        leave_message(operator)
    with developing(operator, port):
        operator.run("dev --add")
        assert_has_grown(operator)


@follows("node/cli/dev/command.py: dev")
def test_development_cluster_ends_while_a_node_is_added(operator: Operator, port: int) -> None:
    data = operator.home / "warren-data"
    with ThreadPoolExecutor() as pool, developing(operator, port):
        leave_message(operator)
        os.kill(supervisor := read_pid(data), signal.SIGSTOP)
        try:
            adding = pool.submit(operator.fail, "dev --add")
            assert wait_for((data / "n2" / START_REQUEST_FILE).exists, READY_S_MAX)
            os.kill(supervisor, signal.SIGINT)
        finally:
            os.kill(supervisor, signal.SIGCONT)
        (dev,) = operator.take(adding.result(), "dev")
    (data / "n2" / START_REQUEST_FILE).touch()  # the supervisor may have taken it in its last pass
    with developing(operator, port, dev):
        assert_has_grown(operator)


@follows("node/cli/dev/command.py: undrain {}")
def test_drained_node_returns_to_a_development_cluster(operator: Operator, port: int) -> None:
    with developing(operator, port):
        leave_message(operator)
        operator.run("dev --add")
        operator.run("replicas 1")
        operator.run("drain n2")
    with developing(operator, port):
        operator.follow(operator.fail("dev --restart n2"), "undrain")
        operator.run("replicas 2 --no-wait")
        operator.run("dev --restart n2")
        assert_has_grown(operator)
