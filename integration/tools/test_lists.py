"""Every list fits a terminal of 100 columns, and has no raw milliseconds there, in a cluster with long names."""

import io
import re
from collections.abc import Iterator
from contextlib import redirect_stdout

import pika
import pytest
from paho.mqtt import client as mqtt
from paho.mqtt.enums import CallbackAPIVersion

from integration.harness import ANSWER_S_MAX, HOST, Node, wait_for
from integration.nothing_lost import connected
from integration.tools.many_protocols import MQTT_OFFSET, ManyProtocols
from node.cli.main import main
from tests.cli.all_commands import commands

COLUMNS = 100
QUEUE = "billing.invoices.awaiting-payment-confirmation"
STREAM = "billing.events.of-all-customers-in-europe"
USER = "billing-service@production.example.com"
PATTERN = r"^(billing|invoices|payments|reminders)\."
TOPIC = "factories/hamburg/halls/7/machines/press-12/temperature"
SET_UP = (
    f"vhosts add {USER} --description {'long-' * 30}",
    f"users add {USER} --password secret --tag monitoring --tag policymaker --tag impersonator",
    f"permissions set {USER} --configure {PATTERN} --write {PATTERN} --read {PATTERN}",
    f"topic-permissions set {USER} amq.topic --write {PATTERN} --read {PATTERN}",
    f"limits set max-connections=100 --user {USER}",
    f"policies set {QUEUE} ^billing.inv message-ttl=1h expires=7d max-length=500 fair-by=routing-key",
    f"queues declare {QUEUE}",
    f"queues declare {'long-' * 50}",
    "queues declare full --argument x-max-length=0",
    "publish full lost --property message_id=order-7",
    f"exchanges declare {QUEUE} --type headers --argument alternate-exchange=amq.fanout",
    f"bindings add {QUEUE} {QUEUE} --argument customer={USER}",
    f"streams declare {STREAM}",
    f"publish {STREAM} event",
    f"streams set-offset {STREAM} {USER} --offset first",
    f"links add-shovel {QUEUE} --from amqp://{HOST}:1 --from-queue {QUEUE} --to-queue {QUEUE}",
    f"mqtt publish {TOPIC} {'warm-' * 30} --retain",
    f"trace --follow {QUEUE} --key {TOPIC}",
    f"context add {QUEUE} --url https://messaging.production.europe-west.example.com:15671",
    "backup {folder}",
)
LISTS = (
    *("audit", "bindings", "channels", "connections", "consumers", "context", "disks", "exchanges", "limits"),
    *("links", "logs", "nodes", "permissions", "policies", "queues", "streams", "topic-permissions", "trace"),
    *("users", "vhosts", "upgrade", "mqtt sessions", "mqtt subscriptions", "mqtt retained"),
    *("trace --rules", "trace order-7", f"mqtt sessions {USER}", "backup list {folder}", f"browse {QUEUE}"),
    *(f"queues show {QUEUE}", f"queues keys {QUEUE}", f"queues keys {QUEUE} --by routing-key"),
    *(f"streams readers {STREAM}", f"links show {QUEUE}", f"queues show {QUEUE} --all"),
)
NO_LISTS = {
    *(
        "bench",
        "definitions import",
        "doctor",
        "exchanges watch",
        "get",
        "mqtt subscribe",
        "replay",
        "status",
    ),
    *("standby", "standby promote", "standby status"),
}
"""They have --json too, but print messages or a report."""


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def run(node: Node, line: str, output: io.StringIO) -> str:
    with redirect_stdout(output):
        assert main(line.replace("{folder}", str(node.home / "backups")).split()) == 0, line
    return output.getvalue()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with ManyProtocols(tmp_path_factory.mktemp("lists"), 1) as cluster, pytest.MonkeyPatch.context() as patch:
        (node,) = cluster.nodes
        patch.setenv("WARREN_URL", f"http://{HOST}:{node.http}")
        patch.setenv("XDG_CONFIG_HOME", str(node.home))
        patch.setenv("COLUMNS", str(COLUMNS))
        for line in SET_UP:
            run(node, line, io.StringIO())
        device = mqtt.Client(CallbackAPIVersion.VERSION2, USER, clean_session=False)
        device.username_pw_set("guest", "guest")
        device.connect(HOST, node.amqp + MQTT_OFFSET)
        device.subscribe(TOPIC, 1)
        device.loop_start()
        assert wait_for(lambda: node.api("GET", "mqtt/subscriptions/%2F")["items"], ANSWER_S_MAX)
        with connected(node) as channel:
            channel.basic_qos(prefetch_count=1)
            channel.basic_consume(QUEUE, lambda *_: None, consumer_tag=USER)
            for _ in range(3):
                channel.basic_publish("", QUEUE, b"a long text " * 20, pika.BasicProperties(message_id=USER))
            assert wait_for(lambda: cluster.counts(QUEUE, node) == (2, 1), ANSWER_S_MAX)
            yield node
        device.disconnect()
        device.loop_stop()


@pytest.mark.parametrize("line", LISTS)
def test_list_fits_and_spells_its_times(node: Node, line: str) -> None:
    shown = run(node, line, Terminal())
    print(shown)
    assert not shown.startswith("no ")
    assert max(map(len, shown.splitlines())) <= COLUMNS
    if line != "audit":  # it quotes each change as it was stored
        assert not re.search(r"(?<![\w-])(\d{13}|3600000|604800000)\b", shown)


def test_pipe_gets_a_line_for_each_row_and_the_numbers(node: Node) -> None:
    header, row = run(node, "policies", io.StringIO()).splitlines()
    assert header.split()[:3] == ["POLICY", "VHOST", "PATTERN"] and "message-ttl=3600000" in row


def test_every_list_takes_part() -> None:
    with_json = [each for each in commands() if "--json" in each._option_string_actions]
    names = {each.prog.removeprefix("warren ").removesuffix(" list") for each in with_json}
    assert {
        name for name in names if not any(f"{line} ".startswith(f"{name} ") for line in LISTS)
    } <= NO_LISTS
