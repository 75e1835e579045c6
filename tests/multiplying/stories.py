"""What users do with very many queues, or with one very long one, as events that a `MeteredNode` measures."""

import random
from collections.abc import Iterable
from itertools import repeat
from typing import Any

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.queues.browse import START_POSITION, MessageState, browse
from node.broker.queues.commands import MessageAction, MessageRange, message_op
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.flow_control.memory_guard import HEADROOM_RESERVES
from tests.multiplying.metered_node import MeteredNode
from tests.node.single_node import SHARD
from tests.session.client import Client, content, method_frame

Arguments = dict[str, Any]
FANOUT = "amq.fanout"
MINUTE_MS = 60_000
DAY_MS = 86_400_000
READ_ITEMS = 10
"""The requests or messages in one read of a socket. The shell bounds the reads of a turn, so here each has its own."""
CHANNELS = range(1, READ_ITEMS + 1)
QUEUES_PER_POLICY = 20
EXPIRING_QUEUES = 32
BURST_MESSAGES = 24
LARGE_BODY = bytes(8 << 10)
SECOND_TICKS = 20
WAITED_TICKS_MAX = 2_000


def first_use(node: MeteredNode, count: int, arguments: Arguments) -> None:
    publisher = node.client()
    _declare(node, count, arguments)
    with node.measuring(), node.event("the first use"):
        publisher.write(_message(1))


def life_of_many_queues(node: MeteredNode, count: int, arguments: Arguments) -> None:
    """The last leap of time passes every timer that a setting or a message has set."""
    publisher, consumer = node.client(), node.client()
    for channel in CHANNELS[1:]:
        consumer.open(channel)
    names = _declare(node, count, arguments)
    with node.measuring():
        with node.event("the creation in the background"):
            _wait_for_shard(node, names)
        with node.event("the first message"):
            publisher.write(_message(1))
        with node.event("a delayed message"):
            publisher.write(_message(2, {"x-delay": MINUTE_MS}))
        with node.event("the end of the delay"):
            node.leap(MINUTE_MS)
        with node.event("the consumers"):
            start = {"x-stream-offset": "first"} if arguments.get("x-queue-type") == "stream" else {}
            _send_on_all_channels(consumer, repeat(m.BasicQos(prefetch_count=1)))
            for at in range(0, count, READ_ITEMS):
                some = names[at : at + READ_ITEMS]
                _send_on_all_channels(
                    consumer, [m.BasicConsume(queue=each, arguments=start) for each in some]
                )
        with node.event("a nack of all"):
            _send_on_all_channels(consumer, repeat(m.BasicNack(0, multiple=True, requeue=True)))
        with node.event("an ack of all"):
            _send_on_all_channels(consumer, repeat(m.BasicAck(0, multiple=True)))
        with node.event("another message"):
            publisher.write(_message(3))
        with node.event("a reject of all"):
            _send_on_all_channels(consumer, repeat(m.BasicNack(0, multiple=True, requeue=False)))
        with node.event("the end of the connection"):
            node.here.disconnect(consumer.conn)
        with node.event("a last message"):
            publisher.write(_message(4))
        with node.event("all timers"):
            node.leap(DAY_MS)


def bursts_to_many_queues(node: MeteredNode, count: int, arguments: Arguments) -> None:
    """Each message of a burst differs from the others. What then waits for a time becomes due in one entry."""
    publisher = node.client()
    _wait_for_shard(node, _declare(node, count, arguments))

    def broadcast(properties: Iterable[BasicProperties]) -> None:
        publisher.write(
            b"".join([content(1, "", b"m", exchange=FANOUT, properties=each) for each in properties])
        )

    with node.measuring():
        with node.event("times to live"):
            broadcast([BasicProperties(expiration=str(MINUTE_MS + each)) for each in range(BURST_MESSAGES)])
        with node.event("their end"):
            node.leap(2 * MINUTE_MS)
        with node.event("priorities"):
            broadcast([BasicProperties(priority=each) for each in range(11)])
        with node.event("delays"):
            broadcast(
                [BasicProperties(headers={"x-delay": MINUTE_MS + each}) for each in range(BURST_MESSAGES)]
            )
        with node.event("the end of the delays"):
            node.leap(2 * MINUTE_MS)


def policy_on_many_queues(node: MeteredNode, count: int, definition: Arguments) -> None:
    """The change goes to the metadata alone, so the reconciler takes it to the queues."""
    publisher = node.client()
    names = _declare(node, count, {})
    publisher.write(_message(1))
    node.rest()
    with node.measuring(), node.event("the policy"):
        _set_policy(node, "all", "^queue", definition)
        _wait_for_shard(node, names)


def many_policies(node: MeteredNode, count: int) -> None:
    publisher = node.client()
    _declare(node, count, {})
    for number in range(count // QUEUES_PER_POLICY):
        _set_policy(node, f"tenant-{number}", f"^queue-{number}\\.", {"max-length": 1_000})
    publisher.write(_message(1))
    node.rest()
    with node.measuring(), node.event("a policy for no queue, and a message"):
        _set_policy(node, "other", "^nothing$", {"max-length": 5})
        publisher.write(_message(2))


def many_hashes(node: MeteredNode, count: int) -> None:
    """Each pattern has its own path, and a key can be at nearly any word of it."""
    publisher, draw = node.client(), random.Random(1)
    [name] = _declare(node, 1, {})
    for _ in range(count // QUEUES_PER_POLICY):
        pattern = ".".join([f"#.{draw.choice('ab*')}" for _ in range(60)])
        publisher.send(1, m.QueueBind(queue=name, exchange="amq.topic", routing_key=pattern))
    with node.measuring(), node.event("a message with a long key"):
        publisher.write(content(1, ".".join(draw.choices("ab", k=120)), b"m", exchange="amq.topic"))


def life_of_a_long_queue(node: MeteredNode, count: int, arguments: Arguments) -> None:
    publisher, consumer = node.client(), node.client()
    [name] = _declare(node, 1, arguments)
    _publish(publisher, count)
    with node.measuring():
        with node.event("a consumer without a prefetch"):
            consumer.send(1, m.BasicConsume(queue=name))
        with node.event("a nack of all"):
            consumer.send(1, m.BasicNack(0, multiple=True, requeue=True))
        with node.event("the end of the connection"):
            node.here.disconnect(consumer.conn)
        with node.event("all timers"):
            node.leap(DAY_MS)


def dead_letters_of_one_timer(node: MeteredNode, count: int) -> None:
    """Each queue has a job that forwards them, and all begin at once."""
    publisher = node.client()
    target = _declare_target(node, publisher)
    _declare(node, EXPIRING_QUEUES, {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "target"})
    _publish(publisher, length := count // 5)
    node.rest()
    with node.measuring(), node.event("the expiry"):
        node.leap(DAY_MS)
    assert _received_count(node, target) == EXPIRING_QUEUES * length


def move(node: MeteredNode, count: int) -> None:
    """As many messages as one request of the HTTP API takes, each named by itself."""
    publisher = node.client()
    target = _declare_target(node, publisher)
    [name] = _declare(node, 1, {})
    _publish(publisher, count)
    node.rest()
    source = node.core.metadata.topology.queue("/", name).uid
    steps = browse(node.core.queues[SHARD].stored_queues()[source], MessageState.READY, START_POSITION)
    selection = [MessageRange(*run.position[3:], run.messages, 0) for step in steps for run in step]
    command = message_op(0, source, MessageAction.MOVE, target, selection)
    with node.measuring(), node.event("the move"):
        node.core.submit(SHARD, command)
    assert _received_count(node, target) == count


def stalled_subscriber(node: MeteredNode, count: int) -> None:
    """The publisher sends twice the node's spare memory. Exclusive queues may take half, with what awaits the disk."""
    publisher, subscriber = node.client(), node.client()
    spare_bytes = count * len(LARGE_BODY) // 2
    reserve_bytes = spare_bytes // 32
    node.core.memory_reports.report(spare_bytes + HEADROOM_RESERVES * reserve_bytes, reserve_bytes)
    subscriber.send(1, m.QueueDeclare(queue="own", exclusive=True), m.QueueBind(queue="own", exchange=FANOUT))
    subscriber.send(1, m.BasicQos(prefetch_count=1), m.BasicConsume(queue="own"))
    node.here.wait(SECOND_TICKS)
    with node.measuring(), node.event("the backlog", allowed_bytes=spare_bytes // 2):
        for _ in range(count):
            if not publisher.is_paused:
                publisher.publish("", LARGE_BODY, exchange=FANOUT)


def _declare(node: MeteredNode, count: int, arguments: Arguments) -> list[str]:
    """As a client does it, but without a turn for each."""
    names = [f"queue-{number // QUEUES_PER_POLICY}.{number}" for number in range(count)]
    flags = {"durable": True, "exclusive": False, "auto_delete": False}
    for name in names:
        declare = changes.declare_queue(0, "/", name, **flags, arguments=arguments, group=SHARD, session=1)
        node.core.submit(METADATA_GROUP, declare + changes.bind_queue(0, "/", name, FANOUT, "", {}, 1))
    for _ in names:
        node.here.turn()
        if node.core.metadata.topology.queue("/", names[-1]) is not None:
            return names
    raise AssertionError("the queues are refused")


def _declare_target(node: MeteredNode, client: Client) -> int:
    """Its uid. It has a consumer, since nothing admits what messages take in a single queue, whoever sends them."""
    client.send(1, m.QueueDeclare(queue="target", durable=True), m.BasicConsume(queue="target", no_ack=True))
    return node.core.metadata.topology.queue("/", "target").uid


def _received_count(node: MeteredNode, uid: int) -> int:
    return node.core.queues[SHARD].stored_queues()[uid].books.received


def _publish(publisher: Client, count: int) -> None:
    for start in range(0, count, READ_ITEMS):
        publisher.write(b"".join(map(_message, range(start, min(start + READ_ITEMS, count)))))


def _send_on_all_channels(client: Client, requests: Iterable[m.Method]) -> None:
    """In one read. The requests of one channel would wait for each other, which takes many more turns."""
    client.write(b"".join(map(method_frame, CHANNELS, requests)))


def _set_policy(node: MeteredNode, name: str, pattern: str, definition: Arguments) -> None:
    node.core.submit(METADATA_GROUP, changes.set_policy(0, "/", name, pattern=pattern, definition=definition))
    node.here.turn()


def _wait_for_shard(node: MeteredNode, names: list[str]) -> None:
    """Until it has these queues, with the arguments that the metadata gives them."""
    for name in names:
        for _ in range(WAITED_TICKS_MAX):
            record = node.core.metadata.topology.queue("/", name)
            current = node.core.queues[SHARD].arguments_of(record.uid)
            if current is not None and current[0] == record.effective_arguments:
                break
            node.here.wait(1)
        else:
            raise AssertionError(f"the shard does not follow the metadata for {name}")


def _message(number: int, headers: Arguments | None = None) -> bytes:
    """It has whatever a setting may keep something for. Its time to live keeps it apart from its neighbours."""
    ids = {"x-dedup-id": str(number), "x-deduplication-header": str(number)}
    expiration = str(DAY_MS // 2 + number % 2)
    properties = BasicProperties(headers=ids | (headers or {}), priority=number % 10, expiration=expiration)
    return content(1, f"key-{number}", b"m", exchange=FANOUT, properties=properties)
