"""Messages go to a file and back, by the real commands."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pika
import pytest

from integration.differential.pairs.clients import CLIENTS, Amqp091, Ports
from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, claim_ports, wait_for
from node.cli.dumps.lines import message_of
from node.limits import MESSAGE_SIZE_BYTES_MAX_DEFAULT
from node.message.field_types import Byte, Decimal
from node.message.properties import BasicProperties
from node.protocols.amqp10.wire.sections import Message, Properties, encode_message, value_body
from tests.docs.manual import find_block

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

Line = dict[str, Any]
SAMPLES: dict[str, Any] = {
    "amqp091": (BasicProperties(headers={"small": Byte(1), "price": Decimal(2, 150)}), b"\xff"),
    "amqp10": encode_message(Message(properties=Properties(subject="order"), body=value_body("text"))),
    "mqtt": (
        [("correlation_data", b"\xff"), ("user_property", ("a", "1")), ("user_property", ("a", "2"))],
        b"",
    ),
    "stomp": ({"customer": "anna"}, b"body"),
}


@pytest.fixture
def channel(cluster: Cluster) -> Iterator[Any]:
    with pika.BlockingConnection(pika.URLParameters(cluster["n1"].url)) as connection:
        opened = connection.channel()
        opened.confirm_delivery()
        yield opened


def declare(node: Node, queue: str, **arguments: Any) -> None:
    named = {f"x-{name.replace('_', '-')}": value for name, value in arguments.items()}
    node.api("PUT", f"queues/%2F/{queue}", {"durable": True, "arguments": named})


def run(node: Node, *words: object, code: int = 0) -> str:
    done = node.command(*map(str, words))
    assert done.returncode == code, done.stderr
    return done.stdout + done.stderr


def command_as(node: Node, login: str, *words: object) -> list[str]:
    return [sys.executable, "-m", "node", *map(str, words), "--url", f"http://{login}@{HOST}:{node.http}"]


def dumped(node: Node, queue: str, *filters: str) -> list[Line]:
    done = node.command("dump", queue, "-", *filters)
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.split("\n")[:-1]]


def payloads(node: Node, queue: str, *filters: str) -> list[str]:
    return [line["payload"] for line in dumped(node, queue, *filters)]


def saved(file: Path, lines: list[Line]) -> Path:
    file.write_text("".join([f"{json.dumps(line)}\n" for line in lines]))
    return file


def numbered(count: int) -> list[Line]:
    return [{"payload": str(number)} for number in range(count)]


def stored(lines: list[Line]) -> list[object]:
    return [message_of(line, queue="") for line in lines]


def test_dead_letters_are_saved_fixed_and_redriven(cluster: Cluster, channel: Any, tmp_path: Path) -> None:
    node = cluster["n2"]
    declare(node, "work", dead_letter_exchange="", dead_letter_routing_key="failed")
    declare(node, "failed")
    channel.basic_publish("", "work", b"broken", pika.BasicProperties(headers={"customer": "anna"}))
    channel.basic_reject(channel.basic_get("work")[0].delivery_tag, requeue=False)
    (line,) = wait_for(lambda: dumped(node, "failed"), ANSWER_S_MAX)
    channel.queue_purge("failed")

    run(node, "load", saved(tmp_path / "fixed", [line | {"payload": "fixed"}]), "--to", "failed")
    run(node, "redrive", "failed", "--all")

    method, _, body = channel.basic_get("work")
    assert (method.routing_key, body) == ("work", b"fixed")
    channel.basic_reject(method.delivery_tag, requeue=False)
    (again,) = wait_for(lambda: dumped(node, "failed"), ANSWER_S_MAX)
    assert again["properties"]["headers"]["x-death"][0]["count"] == 2


@pytest.mark.skipif(shutil.which("jq") is None, reason="needs jq")
def test_steps_of_the_manual_fix_dead_letters(tmp_path: Path) -> None:
    save = find_block("docs/operations/messages.md", "warren dump failed failed.jsonl --text EURO")
    send = find_block("docs/operations/messages.md", "warren remove failed --text EURO")
    sample = json.loads(find_block("docs/reference/dump-files.md", '"payload":"two cups"'))
    with Cluster(tmp_path, 1) as cluster:
        node = cluster["n1"]
        for queue in ("failed", "orders"):
            declare(node, queue)
        run(
            node,
            "load",
            saved(tmp_path / "file", [sample, {"payload": '{"currency": "EURO"}'}]),
            "--to",
            "failed",
        )
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        variables = {**os.environ, "PATH": path, "WARREN_URL": f"http://{HOST}:{node.http}"}
        subprocess.run(["/bin/sh", "-ec", f"{save}\n{send}"], cwd=tmp_path, env=variables, check=True)
        assert (payloads(node, "failed"), payloads(node, "orders")) == (["two cups"], ['{"currency":"EUR"}'])


@pytest.mark.parametrize("deaths", ["text", [{"queue": "dying"}], [{"count": "1", "reason": "expired"}], [1]])
def test_edited_x_death_counts_as_that_of_a_client(cluster: Cluster, tmp_path: Path, deaths: Any) -> None:
    node = cluster["n1"]
    declare(node, "dying", dead_letter_exchange="", dead_letter_routing_key="dead")
    declare(node, "dead")
    line = {
        "payload": "",
        "dead_letter": True,
        "properties": {"expiration": 0, "headers": {"x-death": deaths}},
    }
    run(node, "load", saved(tmp_path / "file", [line]), "--to", "dying")
    (dead,) = wait_for(lambda: dumped(node, "dead"), ANSWER_S_MAX)
    assert [death["count"] for death in dead["properties"]["headers"]["x-death"]] == [1]
    node.api("DELETE", "queues/%2F/dead")


def test_all_states_are_dumped_and_no_header_acts_again(
    cluster: Cluster, channel: Any, tmp_path: Path
) -> None:
    node = cluster["n3"]
    for queue in ("source", "copy"):
        declare(node, queue, max_priority=5)
    for body, properties in {
        b"held": {"priority": 5, "user_id": "guest", "headers": {"x-dedup-id": "one"}},
        b"low": {"headers": {"CC": ["copy"], "big": 1 << 62, "bytes": b"\xff"}},
        b"\xff\x00": {"priority": 3, "expiration": "600000"},
        b"later": {"headers": {"x-delay": 3_600_000}},
    }.items():
        channel.basic_publish("", "source", body, pika.BasicProperties(**properties))
    channel.basic_get("source")
    assert "4 messages dumped" in run(node, "dump", "source", tmp_path / "file")
    before = dumped(node, "source")

    assert "4 messages loaded" in run(node, "load", tmp_path / "file", "--to", "source")

    assert [line["payload"] for line in before] == ["held", "/wA=", "low", "later"]
    order = (0, 0, 1, 1, 2, 2, 3, 3)
    assert stored(dumped(node, "source")) == stored([before[at] for at in order])
    assert payloads(node, "source", "--state", "delayed") == ["later", "later"]
    assert payloads(node, "copy") == ["low"]


def test_stream_is_dumped_with_its_delayed_messages(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster["n1"]
    declare(node, "events", queue_type="stream")
    later = {"payload": "later", "deliver_at_ms": int(time.time() * 1000) + 3_600_000}
    run(node, "load", saved(tmp_path / "file", [later, *numbered(3)]), "--to", "events")
    lines = dumped(node, "events")
    assert [(line["payload"], line.get("offset")) for line in lines] == [
        ("0", 0),
        ("1", 1),
        ("2", 2),
        ("later", None),
    ]
    assert lines[-1]["deliver_at_ms"] == later["deliver_at_ms"]
    assert payloads(node, "events", "--offset", "2") == ["2"]
    assert payloads(node, "events", "--count", "3") == ["0", "1", "2"]


def test_largest_message_stays_whole(cluster: Cluster, channel: Any, tmp_path: Path) -> None:
    node, body = cluster["n2"], os.urandom(MESSAGE_SIZE_BYTES_MAX_DEFAULT)
    declare(node, "large")
    channel.basic_publish("", "large", body)
    run(node, "dump", "large", tmp_path / "file")
    (shown,) = json.loads(node.command("browse", "large", "--json").stdout)
    assert hash(shown["payload"]) == hash(json.loads((tmp_path / "file").read_bytes())["payload"])
    channel.queue_purge("large")
    run(node, "load", tmp_path / "file", "--to", "large")
    assert hash(channel.basic_get("large", auto_ack=True)[2]) == hash(body)


def test_full_queue_keeps_its_messages_and_gets_the_rest_later(
    cluster: Cluster, channel: Any, tmp_path: Path
) -> None:
    node, file = cluster["n1"], saved(tmp_path / "file", numbered(5))
    declare(node, "short", max_length=3)
    channel.basic_publish("", "short", b"own")
    assert "only 2" in run(node, "load", file, "--to", "short", "--dry-run", code=1)
    assert "line 3: queue 'short' is full: stopped after 2 of 5" in run(
        node, "load", file, "--to", "short", code=1
    )
    assert payloads(node, "short") == ["own", "0", "1"]
    channel.queue_purge("short")
    assert "3 messages loaded into queue 'short', after 2" in run(node, "load", file, "--to", "short")
    assert payloads(node, "short") == ["2", "3", "4"]


def test_second_load_of_a_file_needs_again(cluster: Cluster, tmp_path: Path) -> None:
    node, file = cluster["n1"], saved(tmp_path / "file", [{"payload": "same"}] * 2)
    declare(node, "twice")
    assert "2 messages would be loaded" in run(node, "load", file, "--to", "twice", "--dry-run")
    run(node, "load", file, "--to", "twice")
    assert "--again" in run(cluster["n2"], "load", file, "--to", "twice", code=1)
    run(node, "load", file, "--to", "twice", "--again")
    assert payloads(node, "twice") == ["same"] * 4


def test_bad_line_is_named_before_anything_is_sent(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster["n1"]
    declare(node, "untouched")
    file = saved(tmp_path / "file", [*numbered(2500), {"payload": "", "properties": {"expiration": "soon"}}])
    assert "line 2501: the expiration" in run(node, "load", file, "--to", "untouched", code=1)
    assert payloads(node, "untouched") == []


def test_load_needs_write_permission_and_forges_no_user(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster["n1"]
    for queue in ("mine", "theirs"):
        declare(node, queue)
    node.api("PUT", "users/writer", {"password": "secret", "tags": "management"})
    node.api("PUT", "permissions/%2F/writer", {"configure": "", "write": "^mine$", "read": ""})

    def load(user_id: str, queue: str) -> subprocess.CompletedProcess[str]:
        line = json.dumps({"payload": user_id, "properties": {"user_id": user_id}})
        words = command_as(node, "writer:secret", "load", "-", "--to", queue)
        return subprocess.run(words, input=line, text=True, capture_output=True, check=False)

    assert "line 1: the user_id 'guest'" in load("guest", "mine").stderr
    assert "may not do this" in load("writer", "theirs").stderr
    assert load("writer", "mine").returncode == 0
    run(
        node,
        "load",
        saved(tmp_path / "file", [{"payload": "a", "properties": {"user_id": "anna"}}]),
        "--to",
        "mine",
    )
    assert payloads(node, "mine") == ["writer", "a"]


@pytest.mark.long
def test_interrupted_load_goes_on_without_duplicates(tmp_path: Path) -> None:
    lines = numbered(60_000)
    file = saved(tmp_path / "file", lines)
    with Cluster(tmp_path) as cluster:
        declare(cluster["n1"], "long")
        leader = cluster.wait_leader(cluster.group_of("long"))
        other = next(node for node in cluster.members if node is not leader)
        taken: list[str] = []
        for ending in (signal.SIGINT, signal.SIGKILL):
            with subprocess.Popen(command_as(leader, "guest:guest", "load", file, "--to", "long")) as load:
                assert wait_for(lambda: cluster.counts("long", leader)[0], ANSWER_S_MAX, every_s=0.001)
                load.send_signal(ending)
                if ending == signal.SIGKILL:
                    leader.kill()
            assert load.returncode != 0
            assert wait_for(lambda: other.command("browse", "long").returncode == 0, ANSWER_S_MAX)
            part = payloads(other, "long")
            run(other, "remove", "long", "--all", "--count", len(part))
            taken += part

        assert "an earlier run" in run(other, "load", file, "--to", "long")

        assert taken + payloads(other, "long") == [line["payload"] for line in lines]


@pytest.mark.long
def test_consumers_get_the_same_message_after_a_load_in_each_protocol(tmp_path: Path) -> None:
    lock, port = claim_ports(2)
    with lock, Cluster(tmp_path, 1, {"mqtt": f"{HOST}:{port}", "stomp": f"{HOST}:{port + 1}"}) as cluster:
        node = cluster["n1"]
        ports = Ports(node.amqp, port, port + 1)
        for name, kind in CLIENTS.items():
            owner, publisher = Amqp091(ports, name), kind(ports, name)
            owner.declare(name)
            publisher.publish(SAMPLES[name])
            run(node, "dump", name, tmp_path / name)
            run(node, "load", tmp_path / name, "--to", name)
            owner.subscribe(name)
            assert owner.receive() == owner.receive()
            owner.close()
            publisher.close()
