"""What an operator reads at a terminal, and the commands that watch messages, against real nodes."""

import json
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pika
import pytest
from paho.mqtt import publish as mqtt

from integration.harness import ANSWER_S_MAX, HOST, READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.amqp10_client import Amqp10Client
from integration.helpers.raw_stomp import stomp_over
from integration.nothing_lost import connected
from integration.tools.many_protocols import MQTT_OFFSET, STOMP_OFFSET, ManyProtocols
from node.session.monitoring.taps import TAPS_PER_USER_MAX
from tests.cli.terminal import COLUMNS, WARREN, run_in_terminal


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with ManyProtocols(tmp_path_factory.mktemp("terminal")) as running:
        yield running


def shown(node: Node, *words: str) -> str:
    text = run_in_terminal(*words, "--url", f"http://{HOST}:{node.http}")
    print(text)
    assert "\x1b" not in text.replace("\r\x1b[K", "")  # the line of a slow answer erases itself
    assert max(map(len, text.splitlines())) <= COLUMNS or "--all" in words
    return text.rpartition("\r\x1b[K")[2]


@contextmanager
def watching(node: Node, *words: str) -> Iterator[subprocess.Popen[str]]:
    line = [*WARREN, *words, "--url", f"http://{HOST}:{node.http}"]
    with subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as command:
        try:
            assert command.stderr is not None
            assert command.stderr.readline().startswith("warren: watching")
            yield command
        finally:
            command.kill()


def test_subscriber_sees_retained_messages_and_every_protocol_on_every_node(cluster: Cluster) -> None:
    first, second, third = cluster.nodes
    login: mqtt.AuthParameter = {"username": "guest", "password": "guest"}
    mqtt.single("home/lamp", b"on", 1, True, HOST, second.amqp + MQTT_OFFSET, auth=login)
    with watching(first, "mqtt", "subscribe", "home/#", "--count", "5") as command:
        mqtt.single("home/mqtt", b"\xff\x1b[2J\n", 0, False, HOST, third.amqp + MQTT_OFFSET, auth=login)
        with connected(second) as channel:
            channel.basic_publish("amq.topic", "office.amqp", b"elsewhere")
            channel.basic_publish("amq.topic", "home.amqp", b"x" * 100_000)
        with stomp_over(socket.create_connection((HOST, third.amqp + STOMP_OFFSET)), is_web=False) as stomp:
            stomp.login("login:guest", "passcode:guest")
            stomp.request("SEND", "destination:/topic/home.stomp", "receipt:1", body=b"sent")
        first.api("PUT", "queues/%2F/home", {})
        first.api("POST", "bindings/%2F/e/amq.topic/q/home", {"routing_key": "home.amqp10"})
        with closing(Amqp10Client(first, manages=False)) as client:
            client.send(client.sender("/exchanges/amq.topic/home.amqp10"), "value")
        lines = command.communicate(timeout=ANSWER_S_MAX)[0].splitlines()
    assert (command.returncode, lines[0]) == (0, "home/lamp on")
    others = dict(line.split(" ", 1) for line in lines[1:])
    assert others.pop("home/amqp10").endswith("value")
    assert others == {"home/amqp": "x" * 100_000, "home/mqtt": r"\xff\x1b[2J\n", "home/stomp": "sent"}
    assert shown(first, "mqtt", "subscribe", "--for", "1s").splitlines()[1:] == ["retained home/lamp on"]


def test_watcher_takes_nothing_and_accounts_for_every_message(cluster: Cluster) -> None:
    first, second, _ = cluster.nodes
    first.api("PUT", "queues/%2F/watched", {})
    first.api("POST", "bindings/%2F/e/amq.fanout/q/watched", {})
    with watching(first, "exchanges", "watch", "amq.fanout", "--json", "--count", "500") as command:
        with connected(second) as channel:
            for number in range(500):
                channel.basic_publish("amq.fanout", "k", b"%d" % number)
        out, notes = command.communicate(timeout=ANSWER_S_MAX)
    assert ([json.loads(line)["payload"] for line in out.splitlines()], notes) == (
        list(map(str, range(500))),
        "",
    )
    assert first.api("GET", "queues/%2F/watched")["messages_ready"] == 500


def test_every_way_to_end_leaves_no_tap(cluster: Cluster) -> None:
    node, last = cluster.nodes[0], TAPS_PER_USER_MAX - 1
    for number, code in ((signal.SIGINT, 130), (signal.SIGTERM, 143), (None, 0)):
        with watching(node, "exchanges", "watch", "amq.direct") as command:
            assert command.stdout is not None and command.stderr is not None
            if number:
                command.send_signal(number)
            else:
                command.stdout.close()
            assert (command.wait(ANSWER_S_MAX), command.stderr.read()) == (code, "")
    for is_last in (False, True):
        for tap in range(last + 1):  # a tap that was left would get the last of them refused
            node.api("POST", "exchanges/%2F/amq.direct/tap", {"id": str(tap), "last": is_last})


def test_queue_is_summarized_and_sampled(cluster: Cluster) -> None:
    node = cluster.nodes[0]
    node.api(
        "PUT", "policies/%2F/small", {"pattern": "^imports", "definition": {"max-length-bytes": 10 << 30}}
    )
    with connected(node) as channel:
        arguments = {"x-message-ttl": 5_400_000, "delivery-rate": "5/s", "\x1b[2J": 1}
        channel.queue_declare("imports", durable=True, arguments=arguments)
        for customer in ["bob"] * 10 + ["ann\x1b[2J"] * 90:
            channel.basic_publish(
                "", "imports", bytes(2048), pika.BasicProperties(headers={"customer": customer})
            )
    assert wait_for(lambda: cluster.counts("imports", node) == (100, 0), ANSWER_S_MAX)
    summary = shown(node, "queues", "show", "imports")
    assert len(summary.splitlines()) <= 24
    for text in ("100 ready", "KiB", "message-ttl = 1 hour 30 minutes (declared)", "10 GiB (policy small)"):
        assert text in summary
    assert "delivery-rate" in summary.partition("No effect")[2]
    fields = [line.split()[0] for line in node.command("queues", "show", "imports").stdout.splitlines()]
    assert fields[0] == "FIELD" and "messages_ready" in fields
    assert "messages_ready" in shown(node, "queues", "show", "imports", "--all")
    sample = shown(node, "queues", "keys", "imports", "--by", "header:customer").splitlines()
    assert sample[1].split() == [r"ann\x1b[2J", "90.0%", "90", "90"]
    assert sample[-1] == "warren: sampled 100 of 100 ready messages: 2 keys"
    assert "they have the headers customer" in shown(node, "queues", "keys", "imports", "--by", "header:user")


def test_status_begins_with_what_is_wrong(tmp_path: Path) -> None:
    with Cluster(tmp_path) as cluster:
        first, second, third = cluster.nodes
        first.api("PUT", f"queues/%2F/{'long' * 50}", {})
        assert wait_for(lambda: not first.status()["alarms"], READY_S_MAX)
        healthy = shown(first, "status")
        assert healthy.startswith("All is well: all 3 nodes are up")
        assert "COMMIT" not in healthy
        assert "COMMIT" in shown(first, "status", "--all")
        assert first.command("status").stdout.startswith("cluster test, seen by n1 (ready)")
        third.kill()
        first.stop()
        first.file.write_text(f"{first.file.read_text()}disk_free_bytes_min = {1 << 50}\n")
        first.start()
        assert wait_for(lambda: "disk" in [each["name"] for each in first.status()["alarms"]], READY_S_MAX)
        problems = shown(first, "status").partition("\n\n")[0]
        assert problems.startswith("n3 is down")
        assert "\nALARM disk on n1, for " in problems
        assert wait_for(lambda: "\nALARM disk on n1, for " in shown(second, "status"), READY_S_MAX)
        assert "peer_alarms" not in second.command("status", "--json").stdout
