"""Each command of the memory alarm frees what the alarm names, and spares a neighbour that holds less of the same."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager

import pika
import pytest

from integration.advice.in_use import LOGIN, ClusterInUse
from integration.advice.operator import Operator, follows
from integration.harness import READY_S_MAX, wait_for
from integration.helpers.raw_stream import OK, RawStream, open_stream_ports
from integration.mqtt.device import Device
from node.sizes import Holder
from tests.protocols.stream import frames

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")]

ODD = "-it's `$(odd)` *"
MANY, FEW, LISTABLE = 3_000, 3, 150
PATCH = f"""
import contextlib, pathlib, sys
from cluster.replication import compactor
from node.management import memory_holders
from node.management.api.resources.topology import streams
from node.management.api.server import Api, _is_look
from node.system.memory_alarm import MemoryAlarm

file, surveys, limits, measure = pathlib.Path(sys.argv[-1]).with_name("short-holder"), [], {{}}, MemoryAlarm.poll
memory_holders.LISTED_HOLDERS_MAX = memory_holders.LISTED_SIZE_RATIO_MAX = 1 << 30
streams.LISTABLE_NAMES_MIN, streams.ROW_MEMORY_BYTES = {LISTABLE}, 1 << 60
compactor.IDLE_CHECKPOINT_BYTES_MIN = 1  # what may wait for a checkpoint is as much smaller as the holders are
memory_holders.MemoryHolders.start = lambda self: surveys.append(self)

saving, ended, handle = set(), set(), Api._call_handler

def has_checkpoint(holder):
    compactors = [each.compactor for each in surveys[0]._view._core.host.groups.values()]
    if holder not in saving:
        saving.add(holder)
        for each in compactors:
            each.request_checkpoint()
    return not any(each._is_checkpoint_requested or each.is_writing for each in compactors)

def shortage(holder):
    surveys[0].present()
    held = sum(each.bytes for each in surveys[0].last.holders if each.holder == holder)
    if held > limits.setdefault(holder, held * 2 // 3):
        return f"{{held}} bytes are held"
    ended.add(holder)

def named_holder():
    with contextlib.suppress(FileNotFoundError):
        return file.read_text()

def poll(self):
    measure(self)
    if (holder := named_holder()) and (holder in limits or has_checkpoint(holder)):
        return shortage(holder)

def call_handler(self, resource, request):
    if not _is_look(resource, request) and (holder := named_holder()) in limits:
        has_stayed = shortage(holder) and holder not in ended
        with file.with_name("alarm-at-changes").open("a") as notes:
            print("on" if has_stayed else "over", file=notes)
    return handle(self, resource, request)

MemoryAlarm.poll, Api._call_handler = poll, call_handler
"""
"""A node whose alarm begins when a file names a holder, and ends when a third of that is freed. It lists all holders.

The alarm begins only after a checkpoint, or that might free what the command should. Just before the node handles a
change, it measures again, and notes whether the alarm has lasted until then.

It takes millions of messages to outweigh the program itself. integration/limits/ has the alarm at a real limit.
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterInUse]:
    cluster = ClusterInUse(tmp_path_factory.mktemp("memory"), nodes=1, patch=PATCH)
    open_stream_ports(cluster)
    with cluster:
        yield cluster


@contextmanager
def alarm_about(operator: Operator, holder: Holder) -> Iterator[str]:
    """Yield the text of the alarm. It must stay until the first change of the block begins, and then end."""
    file = operator.cluster.node.file.with_name("short-holder")
    at_changes = file.with_name("alarm-at-changes")
    at_changes.write_text("")
    file.with_suffix(".new").write_text(holder)
    file.with_suffix(".new").rename(file)
    try:
        yield operator.await_alarm("memory", having="most is held by")
        operator.await_end("memory")
        assert at_changes.read_text().startswith("on"), "it has ended without the command"
    finally:
        file.unlink()


def fill(cluster: ClusterInUse, name: str, arguments: dict[str, object], header: str, *, acks: bool) -> str:
    """Give a queue many messages and its neighbour a few, each with a number in a header. Returns the neighbour."""
    for queue, vhost, count in ((f"{ODD} {name}", "paris", MANY), (name, "/", FEW)):
        cluster.declare(queue, arguments, vhost)
        with cluster.channel(vhost) as confirming:
            channel = confirming.connection.channel()
            channel.tx_select()
            for number in range(count):
                value = 3_600_000 + number if header == "x-delay" else str(number)
                channel.basic_publish("", queue, b"m", pika.BasicProperties(headers={header: value}))
            channel.tx_commit()
            if acks:
                for method, _, _ in channel.consume(queue, inactivity_timeout=READY_S_MAX):
                    channel.basic_ack(method.delivery_tag)
                    if method.delivery_tag == count:
                        break
                channel.tx_commit()
    return name


@follows("node/management/memory_holders.py: remove --state delayed --all {}")
def test_delayed_messages(operator: Operator) -> None:
    neighbour = fill(operator.cluster, "later", {}, "x-delay", acks=False)
    with alarm_about(operator, Holder.DELAYED_MESSAGES) as text:
        operator.follow(text, "remove")
    assert f"{FEW} " in operator.run(f"remove {neighbour} --state delayed --all --dry-run")


@follows("node/management/memory_holders.py: replay --drop {}")
def test_acknowledged_messages(operator: Operator) -> None:
    neighbour = fill(operator.cluster, "kept", {"x-retain-acked": "1h"}, "n", acks=True)
    with alarm_about(operator, Holder.ACKED_MESSAGES) as text:
        operator.follow(text, "replay")
    assert f"{FEW} " in operator.run(f"replay {neighbour} --since 1h --dry-run")


@follows("node/management/memory_holders.py: queues change {}")
def test_rates_of_keys(operator: Operator) -> None:
    arguments: dict[str, object] = {"x-fair-by": "header:n", "x-key-delivery-rate": "1/D"}
    neighbour = fill(operator.cluster, "paced", arguments, "n", acks=True)
    with alarm_about(operator, Holder.KEY_RATES) as text:
        operator.follow(text, "queues change", RATE="2/D")
    assert "1/D" in operator.run(f"queues show {neighbour}")


@follows("node/management/memory_holders.py: queues forget-ids {}")
def test_deduplication_ids(operator: Operator) -> None:
    neighbour = fill(operator.cluster, "once", {}, "x-dedup-id", acks=False)
    with alarm_about(operator, Holder.DEDUP_IDS) as text:
        operator.follow(text, "queues forget-ids")
    with operator.cluster.channel() as channel:
        channel.basic_publish("", neighbour, b"m", pika.BasicProperties(headers={"x-dedup-id": "0"}))
        assert channel.queue_declare(neighbour, passive=True).method.message_count == FEW


@follows(
    "node/management/memory_holders.py: streams forget-offsets --before TIME {}",
    "node/management/memory_holders.py: streams forget-publishers --before TIME {}",
)
def test_names_of_readers_and_publishers(operator: Operator) -> None:
    neighbour = "quiet"
    with RawStream(operator.cluster.node) as client:
        for stream, count in ((ODD, 100), (neighbour, 1)):
            operator.cluster.declare(stream, {"x-queue-type": "stream"})
            for number in range(count):
                client.call(frames.declare_publisher(1, 0, stream, name := f"{number:0200}"))
                client.publish(0, [(7, frames.data_message(b"m"))])
                client.call(frames.delete_publisher(2, 0))
                client.socket.sendall(frames.store_offset(name, stream, 0))
        questions = [
            ask(3, name, neighbour) for ask in (frames.query_offset, frames.query_publisher_sequence)
        ]
        assert wait_for(lambda: client.call(questions[0]).code == OK, READY_S_MAX)
        before = list(map(client.call, questions))
        with alarm_about(operator, Holder.STORED_OFFSETS) as text:
            operator.follow(text, "streams forget-offsets", TIME="now")
        with alarm_about(operator, Holder.PUBLISHER_NAMES) as text:
            operator.follow(text, "streams forget-publishers", TIME="now")
        assert list(map(client.call, questions)) == before


@follows("node/management/api/resources/topology/streams.py: streams forget-offsets STREAM --before TIME")
def test_readers_that_are_too_many_to_list(operator: Operator) -> None:
    operator.cluster.declare("crowded", {"x-queue-type": "stream"})
    with RawStream(operator.cluster.node) as client:
        for number in range(2 * LISTABLE):
            client.socket.sendall(frames.store_offset(name := str(number), "crowded", 0))
        assert wait_for(lambda: client.call(frames.query_offset(1, name, "crowded")).code == OK, READY_S_MAX)
    refusal = operator.fail("streams readers crowded")
    operator.follow(refusal, "streams forget-offsets", STREAM="crowded", TIME="now")
    operator.run("streams readers crowded")


@follows(
    "node/management/memory_holders.py: mqtt delete session CLIENT",
)
def test_mqtt_sessions(operator: Operator) -> None:
    with Device(operator.cluster.node, "gone", is_persistent=True, login=LOGIN) as device:
        for number in range(100):
            device.subscribe(f"{number}" + "/level" * 30)
    with alarm_about(operator, Holder.SUBSCRIBERS) as text:
        assert "gone" in operator.follow(text, "mqtt sessions")
        operator.follow(text, "mqtt delete session", CLIENT="gone")


@follows(
    "node/management/memory_holders.py: mqtt delete retained TOPIC",
)
def test_retained_messages(operator: Operator) -> None:
    with Device(operator.cluster.node, login=LOGIN) as device:
        device.publish("picture", bytes(500_000), retain=True)
    with alarm_about(operator, Holder.RETAINED_MESSAGES) as text:
        assert "picture" in operator.follow(text, "mqtt retained")
        operator.follow(text, "mqtt delete retained", TOPIC="picture")


@follows(
    "node/management/memory_holders.py: connections close NAME",
)
def test_connections(operator: Operator) -> None:
    node = operator.cluster.node
    unused = pika.BlockingConnection(pika.URLParameters(node.url))
    for _ in range(500):
        unused.channel()
    with operator.cluster.channel() as neighbour:
        with alarm_about(operator, Holder.CONNECTIONS) as text:
            name = max(node.api("GET", "connections"), key=lambda each: each.get("channels", 0))["name"]
            listing, _ = operator.take(text, "connections")
            assert name in operator.run(listing)
            operator.follow(text, "connections close", NAME=shlex.quote(name))
            with pytest.raises(pika.exceptions.ConnectionClosedByBroker):
                unused.sleep(READY_S_MAX)
        neighbour.queue_declare("backlog", passive=True)


@follows("node/management/alarms/backlogs.py: connections close {}")
def test_messages_in_exclusive_queues(operator: Operator) -> None:
    with operator.cluster.channel() as neighbour:
        stalled = pika.BlockingConnection(pika.URLParameters(operator.cluster.node.url))
        for channel, queue, count in ((stalled.channel(), "stalled", 100), (neighbour, "live", FEW)):
            channel.queue_declare(queue, exclusive=True)
            for _ in range(count):
                neighbour.basic_publish("", queue, bytes(10_000))
        with alarm_about(operator, Holder.EXCLUSIVE_MESSAGES) as text:
            assert "in queue 'stalled'" in text
            operator.follow(
                text.partition("or drop them by closing")[2].partition(";")[0], "connections close"
            )
        with pytest.raises(pika.exceptions.ConnectionClosedByBroker):
            stalled.sleep(READY_S_MAX)
        assert neighbour.queue_declare("live", passive=True).method.message_count == FEW


@follows("node/management/memory_holders.py: links pause {}")
def test_links(operator: Operator) -> None:
    cluster, count = operator.cluster, 20
    cluster.declare("outbox")
    cluster.declare("full", {"x-max-length": 0, "x-overflow": "reject-publish"})
    with cluster.channel() as channel:
        for _ in range(count):
            channel.basic_publish("", "outbox", bytes(100_000))
    shovel = {"src-uri": "amqp://", "src-queue": "outbox", "dest-uri": "amqp://", "dest-queue": "full"}
    cluster.node.api("PUT", "parameters/shovel/%2F/-it%27s", {"value": shovel})
    assert wait_for(
        lambda: any(each["pending"] == count for each in cluster.node.api("GET", "links")), READY_S_MAX
    )
    with alarm_about(operator, Holder.LINKS) as text:
        operator.follow(text, "links pause")
    assert wait_for(lambda: cluster.counts("outbox", cluster.node)[0] == count, READY_S_MAX)
