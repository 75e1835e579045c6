"""`warren doctor` at real clusters: it finds nothing where the checklist is followed, and its advice works."""

import json
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pika
import pytest

from integration import fork_server
from integration.harness import HOST, PROGRAM, READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.tls_cluster import ABOVE, TlsCluster

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

LOGIN = "admin:the-right-password"


def run(node: Node, *words: str) -> subprocess.CompletedProcess[str]:
    at = words.index("--") if "--" in words else len(words)
    url = f"http://{LOGIN}@{HOST}:{node.http}"
    return fork_server.run([*words[:at], "--url", url, *words[at:]], READY_S_MAX)


def warren(node: Node, line: str) -> str:
    done = run(node, *shlex.split(line))
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def report_of(node: Node) -> dict[str, Any]:
    done = run(node, "doctor", "--json")
    report: dict[str, Any] = json.loads(done.stdout)
    assert done.returncode == bool(report["findings"])
    return report


def found(node: Node) -> set[str]:
    return {each["item"] for each in report_of(node)["findings"]}


def follow_advice(node: Node) -> None:
    """Run each suggested command once, until there are no more."""
    for _ in range(8):
        commands = [command for each in report_of(node)["findings"] for command in each["commands"]]
        if not commands:
            return
        for command in dict.fromkeys(commands):
            warren(node, command.removeprefix("warren ").replace(" --dry-run", ""))
    raise AssertionError(f"the advice does not end: {commands}")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """It follows the checklist."""
    directory = tmp_path_factory.mktemp("doctor")
    cluster, (user, password) = TlsCluster(directory), LOGIN.split(":")
    for node in cluster.nodes:
        with node.file.open("a") as file:
            file.write(f'host = "machine-{node.name}"\nzone = "zone-{node.name}"\nshards = 2\n')
            file.write(f'default_user = "{user}"\ndefault_password = "{password}"\n')
    with cluster:
        node = cluster.nodes[0]
        assert wait_for(lambda: run(node, "users").returncode == 0, READY_S_MAX)
        assert found(node) == {"backups"}
        warren(node, f"backup {directory / 'backups'}")
        yield cluster


def test_finds_nothing_where_the_list_is_followed(cluster: Cluster) -> None:
    for node in cluster.nodes:
        report = report_of(node)
        assert (report["findings"], report["unchecked"]) == ([], [])
    text = warren(cluster.nodes[0], "doctor")
    assert text.startswith("Nothing was found.") and "  firewall: who can reach" in text


def test_suggested_commands_end_the_findings_about_queues(cluster: Cluster) -> None:
    node, vhost = cluster.nodes[1], shlex.quote("-it's $(mine)")
    warren(node, f"vhosts add -- {vhost}")
    warren(node, f"permissions set admin --vhost={vhost} --configure .* --write .* --read .*")
    warren(node, f"queues declare plain --vhost={vhost}")
    warren(node, "queues declare orders")
    warren(node, "queues declare imports")
    warren(node, "policies set older ^imports max-length=7 overflow=reject-publish --priority 3")
    warren(node, "queues declare unbound --argument x-dead-letter-exchange=amq.topic")
    warren(node, "queues declare lost --argument x-dead-letter-exchange=nowhere")
    warren(node, "queues declare events --argument x-queue-type=stream")
    assert found(node) == {"dead-letters", "redelivery", "streams"}
    follow_advice(node)
    assert found(node) == set()
    imports, kept = (
        json.loads(warren(node, f"queues show {name} --json")) for name in ("imports", "dead-letters")
    )
    assert imports["effective_policy_definition"].items() >= {("max-length", 7), ("delivery-limit", 20)}
    assert "delivery-limit" not in kept["effective_policy_definition"]


def test_finds_the_habits_of_clients_at_another_node(cluster: Cluster) -> None:
    asked, other = cluster.nodes[0], cluster.nodes[2]
    warren(asked, "queues declare work")
    follow_advice(asked)
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{LOGIN}@{HOST}:{other.amqp}/%2F")) as connection:
        assert found(asked) == {"users"}
        channel = connection.channel()
        channel.basic_publish("", "work", b"")
        channel.basic_consume("work", lambda *_: None)
        assert found(asked) == {"users", "confirms", "prefetch"}
        channel.close()
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_qos(prefetch_count=10)
        channel.basic_publish("", "work", b"")
        channel.basic_consume("work", lambda *_: None)
        assert found(asked) == {"users"}
        channel.basic_consume("work", lambda *_: None, auto_ack=True)
        assert found(asked) == {"users", "confirms"}
    assert found(asked) == set()


def test_node_that_is_down_passes_nothing_until_it_is_started(cluster: Cluster) -> None:
    asked, down = cluster.nodes[0], cluster.nodes[2]
    down.kill()
    report = report_of(asked)
    assert report["findings"][0]["problem"] == "No answer has come from n3."
    assert {"item": "tls", "reason": "no answer from n3"} in report["unchecked"]
    assert "tls" not in report["passed"]
    cluster.restart(down)
    assert wait_for(lambda: not found(asked), READY_S_MAX)


def test_nodes_on_one_machine(cluster: Cluster) -> None:
    asked, moved = cluster.nodes[0], cluster.nodes[2]
    settings = moved.file.read_text()
    for text, items in (
        (settings.replace("machine-n3", "machine-n2"), {"nodes", "disks"}),
        (settings, set()),
    ):
        moved.stop()
        moved.file.write_text(text)
        cluster.restart(moved)
        assert wait_for(lambda items=items: found(asked) == items, READY_S_MAX), report_of(asked)["findings"]


def test_too_few_replicas(cluster: Cluster) -> None:
    node = cluster.nodes[0]
    warren(node, "replicas 1")
    assert found(node) == {"nodes"}
    follow_advice(node)
    assert found(node) == set()


def test_advice_ends_the_findings_about_settings_and_guest(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 1, {"guest_warning": False}, is_relayed=False)
    (node,) = cluster.nodes
    port = node.amqp + ABOVE
    settings = node.file.read_text() + f'mqtt = "{HOST}:{port}"\n'
    node.file.write_text(settings + 'memory_bytes_max = "400MiB"\n')
    flag = "--mqtt-anonymous-password=in-plain-sight"
    arguments = f"[sys.executable, '-m', 'node', *sys.argv[1:], '{flag}']"
    node.program = ("-c", f"import os, sys; os.execv(sys.executable, {arguments})")
    with cluster:
        node.api("PUT", "users/admin", {"password": LOGIN.partition(":")[2], "tags": "administrator"})
        left = {"nodes", "tls", "backups"}
        assert found(node) == left | {"zones", "sizing", "guest", "secrets"}
        assert "in-plain-sight" not in run(node, "doctor").stdout
        follow_advice(node)
        node.stop()
        node.program = PROGRAM
        remedies = 'zone = "a"\nmqtt_retained_bytes_max = "32MiB"\n'
        node.file.write_text(settings + remedies + 'memory_bytes_max = "512MiB"\n')
        cluster.restart(node)
        assert found(node) == left
