"""The stand-ins for RabbitMQ's tools in the image (deploy/docker/bin/), against a server that plays the node."""

import json
import os
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from node import RABBITMQ_VERSION
from node.management.http.access import CLUSTER_SIZE_PATH
from node.management.interfaces import AlarmStatus
from node.runtime.rabbitmq_compat.image import publish_addresses
from tests.runtime.rabbitmq_compat.conftest import Container

DOCKER = Path(__file__).parents[3] / "deploy/docker"
CHECKS = [
    "rabbitmq-diagnostics -q ping",
    "rabbitmq-diagnostics check_port_connectivity",
    "rabbitmq-diagnostics check_running --quiet",
    "rabbitmq-diagnostics -q check_local_alarms",
    "rabbitmq-diagnostics check_port_listener 5673",
    "rabbitmq-diagnostics check_protocol_listener amqp",
    "rabbitmq-diagnostics check_port_listener 15675",
    "rabbitmq-diagnostics check_protocol_listener web-mqtt",
    "rabbitmq-diagnostics check_protocol_listener amqp10",
    "rabbitmq-diagnostics check_protocol_listener stomp",
    "rabbitmq-diagnostics check_port_listener 61613",
    "rabbitmq-diagnostics -n rabbit@localhost check_virtual_hosts",
    "rabbitmqctl status",
    "rabbitmqctl node_health_check",
    "rabbitmqctl await_startup --timeout 0",
    "rabbitmqctl -t 0 wait /var/run/rabbitmq.pid",
]


class Answers(BaseHTTPRequestHandler):
    server: Node

    def do_GET(self) -> None:
        node = self.server
        self.send_response(200 if node.is_ready or self.path == node.passing_path else 503)
        self.end_headers()
        status = (
            "".join([f'warren_alarm{{alarm="{alarm.name}"}} 1\n' for alarm in node.alarms]) + "warren_up 1\n"
        )
        ready = "ready\n" if node.is_ready else "no majority\n"
        self.wfile.write((ready if self.path == "/health/ready" else status).encode())

    def log_message(self, *_: object) -> None:
        pass


class Node(HTTPServer):
    is_ready = True
    passing_path = ""
    alarms: tuple[AlarmStatus, ...] = ()
    root: Path

    def run(self, line: str) -> tuple[int, str]:
        """Without a PATH, because a health check starts no other program."""
        tool, *arguments = line.split()
        files = {"ASK_FILE": DOCKER / "ask.sh", "ADDRESSES_FILE": self.root / "dev/shm/warren-addresses"}
        script = f'PATH=/nowhere; . {DOCKER}/bin/rabbitmqctl "$@"'
        done = subprocess.run(
            ["bash", "-c", script, tool, *arguments],
            env={**os.environ, **files},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        return done.returncode, done.stdout


@pytest.fixture
def node(container: Container) -> Iterator[Node]:
    with Node(("127.0.0.1", 0), Answers) as server:
        server.root = container.root
        conf = f"listeners.tcp.default = 5673\nmanagement.tcp.port = {server.server_port}"
        publish_addresses(container.load(conf, WARREN_WEB_MQTT="15675", WARREN_STOMP="61613"), container.root)
        thread = threading.Thread(target=server.serve_forever, args=(0.005,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.mark.parametrize("check", CHECKS)
def test_check_passes_only_while_the_node_is_ready(node: Node, check: str) -> None:
    assert node.run(check)[0] == 0
    node.is_ready = False
    assert node.run(check) == (69, "Error: no majority\n")


def test_status_names_the_version_for_ansible(node: Node) -> None:
    assert node.run("rabbitmqctl -q -n rabbit status") == (0, f"RabbitMQ version: {RABBITMQ_VERSION}\n")
    for option in ("--formatter json", "--formatter=json"):
        assert json.loads(node.run(f"rabbitmqctl status {option}")[1])["rabbitmq_version"] == RABBITMQ_VERSION


def test_check_fails_without_a_node(node: Node) -> None:
    node.shutdown()
    node.server_close()
    assert node.run("rabbitmqctl status") == (69, f"Error: nobody listens on 0.0.0.0:{node.server_port}\n")


def test_checks_of_listeners_and_alarms_can_fail(node: Node) -> None:
    assert node.run("rabbitmq-diagnostics check_port_listener 5672")[0] == 69
    assert node.run("rabbitmq-diagnostics check_port_listener 1613")[0] == 69
    for closed in ("mqtt", "stomp/ssl", "web-stomp", "https/web-mqtt"):
        assert node.run(f"rabbitmq-diagnostics check_protocol_listener {closed}")[0] == 69
    node.alarms = (AlarmStatus("certificate", "expires soon", 1),)
    assert node.run("rabbitmq-diagnostics -q check_local_alarms") == (0, "")
    node.alarms = (AlarmStatus("memory", "too little", 1),)
    assert node.run("rabbitmq-diagnostics -q check_local_alarms")[0] == 69


@pytest.mark.parametrize(
    ("path", "check"),
    [
        ("/health/stoppable", "rabbitmq-queues check_if_node_is_quorum_critical"),
        (CLUSTER_SIZE_PATH, "rabbitmq-upgrade has_reached_target_cluster_size"),
    ],
)
def test_check_of_the_cluster_asks_its_own_probe(node: Node, path: str, check: str) -> None:
    node.is_ready = False
    assert node.run(check)[0] == 69
    node.passing_path = path
    assert node.run(check)[0] == 0


def test_older_startup_probe_of_the_operator_prints_true_or_false(node: Node) -> None:
    probe = "rabbitmqctl eval rabbit_nodes:reached_target_cluster_size()."
    node.is_ready = False
    assert node.run(probe) == (0, "false\n")
    node.passing_path = CLUSTER_SIZE_PATH
    assert node.run(probe) == (0, "true\n")
    assert node.run("rabbitmqctl eval node().")[0] == 64


def test_stop_hook_does_not_wait_for_a_node_that_has_ended(node: Node) -> None:
    node.shutdown()
    node.server_close()
    assert node.run("rabbitmq-upgrade await_online_quorum_plus_one -t 604800")[0] == 69


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("rabbitmqctl forget_cluster_node rabbit@n4", "use warren drain\n"),
        ("rabbitmqctl -n rabbit@another status", "use warren status --url\n"),
        ("rabbitmq-diagnostics observer", "use warren --help\n"),
    ],
)
def test_other_command_fails_and_says_what_to_use(node: Node, line: str, advice: str) -> None:
    code, output = node.run(line)
    assert (code, output[-len(advice) :]) == (64, advice)


def test_health_check_of_the_image_passes_a_standby_only_on_request(node: Node) -> None:
    node.is_ready, node.passing_path = False, "/health/ready?standbyok=true"
    files = {"ASK_FILE": DOCKER / "ask.sh", "ADDRESSES_FILE": node.root / "dev/shm/warren-addresses"}
    checks = [["bash", DOCKER / "bin/warren-ready", *flags] for flags in ([], ["--standby-ok"])]
    assert [subprocess.run(each, env={**os.environ, **files}).returncode for each in checks] == [1, 0]
