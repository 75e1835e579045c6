"""A row for each kind of thing that a client or an operator can make a node keep."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from cluster.replication.envelope import Health
from node.broker.exchanges.exchange_type import ExchangeType
from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT
from node.broker.metadata import changes
from node.broker.metadata.records import LinkCreator, Scope, VhostMetadata
from node.broker.metadata.rows import RowKind
from node.broker.queues.replay.commands import Period, start_replay
from node.management.links import LinkChanges
from node.management.view.node import NodeView
from node.message.properties import BasicProperties, encode_header
from node.protocols.amqp091.wire import methods as m
from node.protocols.amqp091.wire.link_methods import LINK_ARGUMENT
from node.protocols.amqp10.wire import performatives as p
from node.session.flow_control.memory_guard import Room
from node.session.monitoring.taps import COPIES_MAX, TAPS_MAX, TapRoom, Target
from tests.contract.driver import Dialect
from tests.contract.drivers import dialects, main_dialects
from tests.multiplying.memory_scene import GUEST, TRANSACTIONS, WARM_UP, Create, Peer, Row, Scene, Speaker
from tests.node.parts import context_of, health_of
from tests.protocols.amqp10 import client as amqp10
from tests.protocols.amqp10.session.simulated import request
from tests.protocols.mqtt import client as mqtt
from tests.protocols.stomp.frames import encode as stomp_frame
from tests.protocols.stream import frames as stream
from tests.session.client import Client, content

CONNECTED = {"connection", "login"}
SUBSCRIBED = {"queue", "binding", "consumer"}
RUN = {"assigned run"}
ADMIN_CHANGE = {"setting"}
LINKED = {"running link", "connection", "login", "channel", "consumer"}
STREAM = {"x-queue-type": "stream"}
RUNS = 400
LARGE = bytes(100_000)


def rows() -> Iterator[Row]:
    for part in (
        _connections,
        _subscriptions,
        _amqp091,
        _amqp10,
        _mqtt,
        _stomp,
        _stream,
        _fanouts,
        _backfills,
        _topology,
        _settings,
        _links,
    ):
        yield from part()


# Each protocol


def _connections() -> Iterator[Row]:
    own = {"amqp091": {"channel"}, "amqp10": {"link"}, "mqtt": {"session"}}
    for dialect in main_dialects():
        charges = (
            CONNECTED
            | own.get(dialect.protocol, set())
            | ({"kept session"} if dialect.variant == "persistent" else set())
        )
        yield Row(f"{dialect} connection", partial(_connect, dialect), charges, (dialect.protocol,))


def _connect(dialect: Dialect, scene: Scene) -> Create:
    return lambda number: Speaker(scene, dialect, f"client-{number}")


def _subscriptions() -> Iterator[Row]:
    by_variant = {
        "clean": {"filter"},
        "persistent": {"filter of a kept session"},
        "shared": {"filter of a kept session", "queue", "consumer"},
    }
    for dialect in {(each.protocol, each.variant): each for each in dialects()}.values():
        charges = by_variant.get(
            dialect.variant, SUBSCRIBED | ({"link"} if dialect.protocol == "amqp10" else set())
        )
        if not dialect.has_topics:
            charges = {"queue", "channel", "consumer"}
        if dialect.variant == "shared":
            charges = charges - {"filter of a kept session"}
        yield Row(f"{dialect} subscription", partial(_subscribe, dialect), charges, (RowKind.SUBSCRIPTION,))
    for dialect in main_dialects():
        if dialect.variant != "clean" and dialect.has_topics:
            yield Row(f"{dialect} unacked message", partial(_deliver, dialect), RUN, count=RUNS)


def _subscribe(dialect: Dialect, scene: Scene) -> Create:
    client = Speaker(scene, dialect, "client")
    return lambda number: (client.driver.subscribe(f"plant.{number}.state"), client.finish())


def _deliver(dialect: Dialect, scene: Scene) -> Create:
    """Each message has an entry of its own, which is on the disk of a real node, and counts here."""
    _subscribe(dialect, scene)(0)
    publisher = scene.here.client()
    return lambda _: publisher.publish(
        "plant.0.state", b"m", exchange="amq.topic", properties=BasicProperties(delivery_mode=2)
    )


# AMQP 0-9-1


def _amqp091() -> Iterator[Row]:
    yield Row("connection with 4 KB of properties", _large_login, CONNECTED)
    yield Row("channel", _channel, {"channel"})
    yield Row("channel with confirms", partial(_channel, first=m.ConfirmSelect()), {"channel"})
    yield Row("channel with transactions", partial(_channel, first=m.TxSelect()), {"channel"})
    yield Row("message in a transaction", _transaction, {TRANSACTIONS, "uncommitted run"})
    yield Row("consumer", _consumer, {"consumer"})
    yield Row("consumer of a link that has left", _left_link, {"consumer of a link"} | RUN)
    yield Row(
        "consumer of a foreign link", partial(_consumer, queue={PURPOSE_ARGUMENT: "federation"}), {"consumer"}
    )
    yield Row("consumer of direct replies", _reply_consumer, {"channel", "consumer"})
    for name, arguments in {
        "reader": {},
        "named reader": {"x-stream-consumer": "name"},
        "filtered reader": {"x-stream-filter": ["a", "b"]},
    }.items():
        charges = {"consumer", "assigned run"} | ({"name of a stored offset"} if "named" in name else set())
        yield Row(name, partial(_consumer, queue=STREAM, arguments=arguments), charges)
    yield Row("unacked message of a reader", _read, RUN, count=RUNS)
    yield Row("unacked message of a replay", _replay, RUN, count=RUNS)
    yield Row("unacked message of basic.get", _get, RUN, count=RUNS)
    yield Row("queue that a channel gets from", _getter, {"getter", "assigned run"})
    yield Row(
        "large message that waits to be read",
        _waiting_message,
        CONNECTED | {"channel", "large message"},
        count=8,
    )


def _large_login(scene: Scene) -> Create:
    names = tuple(f"capability-{number}" for number in range(200))

    def create(_number: int) -> None:
        client = Client(0, lambda each, data: scene.here.receive(each.conn, data))
        client.conn = scene.here.accept(client)
        client.login(capabilities=names)

    return create


def _channel(scene: Scene, first: m.Method | None = None) -> Create:
    client = scene.here.client()
    return lambda number: scene.call(client, m.ChannelOpen(), *filter(None, [first]), channel=2 + number)


def _transaction(scene: Scene) -> Create:
    client = scene.here.queue("q")
    scene.call(client, m.TxSelect())
    return lambda _: client.publish("q", b"m")


def _declare(scene: Scene, client: Any, name: str, arguments: dict[str, Any] | None = None) -> None:
    scene.call(client, m.QueueDeclare(queue=name, durable=True, arguments=arguments or {}))


def _consumer(
    scene: Scene, queue: dict[str, Any] | None = None, arguments: dict[str, Any] | None = None
) -> Create:
    client = scene.here.client()
    _declare(scene, client, "q", queue)
    scene.call(client, m.BasicQos(prefetch_count=1))

    def create(number: int) -> None:
        table = {
            key: f"{value}{number}" if key == "x-stream-consumer" else value
            for key, value in (arguments or {}).items()
        }
        scene.call(client, m.BasicConsume(queue="q", arguments=table))

    return create


def _left_link(scene: Scene) -> Create:
    """The queue reserves a message for each."""
    client = _with_single_runs(scene)

    def create(number: int) -> None:
        consume = m.BasicConsume(queue="q", arguments={LINK_ARGUMENT: 1 + number})
        scene.call(client, m.ChannelOpen(), m.BasicQos(prefetch_count=1), consume, channel=2)
        scene.call(client, m.ChannelClose(200, "", 0, 0), channel=2)

    return create


def _reply_consumer(scene: Scene) -> Create:
    client, consume = scene.here.client(), m.BasicConsume(queue="amq.rabbitmq.reply-to", no_ack=True)
    return lambda number: scene.call(client, m.ChannelOpen(), consume, channel=2 + number)


def _with_single_runs(scene: Scene, arguments: dict[str, Any] | None = None) -> Any:
    client = scene.here.client()
    _declare(scene, client, "q", arguments)
    for _ in range(WARM_UP + RUNS):
        client.publish("q", b"m")
    return client


def _one_by_one(scene: Scene, client: Any, arguments: dict[str, Any]) -> Create:
    """Its shared prefetch rises."""
    scene.call(client, m.BasicQos(0, 1, True), m.BasicConsume(queue="q", arguments=arguments))
    return lambda number: scene.call(client, m.BasicQos(0, number + 1, True))


def _read(scene: Scene) -> Create:
    return _one_by_one(scene, _with_single_runs(scene, STREAM), {"x-stream-offset": "first"})


def _replay(scene: Scene) -> Create:
    client = _with_single_runs(scene, {"x-retain-acked": "1h"})
    scene.here.take("q")
    scene.wait(0.25)
    record = scene.core.metadata.topology.queue("/", "q")
    scene.core.submit(record.group, start_replay(0, record.uid, Period()))
    return _one_by_one(scene, client, {})


def _get(scene: Scene) -> Create:
    client = _with_single_runs(scene)
    return lambda _: scene.call(client, m.BasicGet(queue="q"))


def _getter(scene: Scene) -> Create:
    client = scene.here.client()
    for number in range(WARM_UP + 32):
        _declare(scene, client, f"q{number}")
        client.publish(f"q{number}", b"m")
    return lambda number: scene.call(client, m.BasicGet(queue=f"q{number}"))


def _publish_frames(body_bytes: int, sent: int) -> bytes:
    head = m.method_frame(1, m.BasicPublish(routing_key="q")) + m.frame(
        2, 1, encode_header(body_bytes, BasicProperties())
    )
    return head + m.frame(3, 1, LARGE) * sent


def _waiting_message(scene: Scene) -> Create:
    """Others have used up the input budget. A client has sent one read of its message."""

    def begin(sent: int) -> None:
        scene.here.client().write(_publish_frames(16 << 20, sent))

    while not scene.core.frontend.waiting_count:
        begin(0)
    return lambda _: begin(2)


# The other protocols


def _amqp10() -> Iterator[Row]:
    yield Row("AMQP-1.0 session", partial(_in_amqp10, lambda client, _session, _: client.begin()), {"link"})
    yield Row(
        "AMQP-1.0 sending link",
        partial(_in_amqp10, lambda _client, session, _: session.sender(None)),
        {"link"},
    )
    yield Row("AMQP-1.0 management links", partial(_in_amqp10, _management_links), {"link"})
    yield Row("AMQP-1.0 reply without credit", _waiting_reply, {"reply"}, count=24)
    coordinator = partial(_in_amqp10, lambda _client, session, _: session.sender(p.Coordinator()))
    yield Row("AMQP-1.0 coordinator link", coordinator, {"link"})
    yield Row("AMQP-1.0 transaction", _declared, {"link"})
    yield Row("AMQP-1.0 message in a transaction", _posted, {TRANSACTIONS, "uncommitted run"})
    for name, settled in (("outcome", True), ("provisional outcome", False)):
        yield Row(f"AMQP-1.0 {name} in a transaction", partial(_retired, settled=settled), {TRANSACTIONS})


def _in_amqp10(do: Callable[[Any, Any, int], object], scene: Scene) -> Create:
    client = amqp10.Client()
    peer = Peer(scene, "amqp10", client.receive_data)
    client.connect("guest", "guest", "/")
    session = client.begin()

    def create(number: int) -> None:
        do(client, session, number)
        peer.send(client.data_to_send())

    peer.send(client.data_to_send())
    return create


def _management_links(_client: Any, session: Any, number: int) -> Any:
    session.receiver("/management", name=f"pair{number}")
    return session.sender("/management", name=f"pair{number}")


def _waiting_reply(scene: Scene) -> Create:
    scene.here.queue("q")
    links: list[Any] = []

    def ask(client: Any, session: Any, number: int) -> None:
        if number:
            links[0].send(request("GET", "/queues/q", None), settled=True)
        else:
            links.append(_management_links(client, session, number))

    return _in_amqp10(ask, scene)


class _Controller:
    """A client with a coordinator link. It forgets the outcomes, which would be measured too."""

    def __init__(self, scene: Scene) -> None:
        self._scene, self._client = scene, amqp10.Client()
        self._peer = Peer(scene, "amqp10", self._client.receive_data)
        self._client.connect("guest", "guest", "/")
        self.session = self._client.begin()
        self._link = self.session.sender(p.Coordinator())
        self.flush()

    def flush(self, wait_s: float = 0) -> None:
        self._peer.send(self._client.data_to_send())
        if wait_s:
            self._scene.wait(wait_s)

    def declare(self) -> bytes:
        sent = self._link.send(amqp10.control_message(p.Declare()))
        self.flush()
        return self._link.outcomes.pop(sent).txn_id


def _declared(scene: Scene) -> Create:
    controller = _Controller(scene)
    return lambda _: controller.declare()


def _posted(scene: Scene) -> Create:
    scene.here.queue("q")
    controller = _Controller(scene)
    link, txn = controller.session.sender("/queues/q"), controller.declare()
    controller.flush(0.1)

    def create(_number: int) -> None:
        link.send(amqp10.data_message(b"m"), txn=txn, settled=True)
        controller.flush()

    return create


def _retired(scene: Scene, *, settled: bool) -> Create:
    """Every other delivery, so that none is joined to its neighbour."""
    publisher = scene.here.queue("q")
    for _ in range(80):
        publisher.publish("q", b"m")
    controller = _Controller(scene)
    link, txn = controller.session.receiver("/queues/q", 80), controller.declare()
    controller.flush(0.1)
    assert len(link.deliveries) == 80

    def create(number: int) -> None:
        state = p.TransactionalState(txn, p.ACCEPTED)
        controller.session.write(p.Disposition(p.RECEIVER, 2 * number, None, settled, state))
        controller.flush()

    return create


def _mqtt() -> Iterator[Row]:
    for size_bytes, charge in ((4_000, "session"), (20_000, "session with a large will or client id")):
        yield Row(
            f"MQTT connection with a will of {size_bytes} bytes",
            partial(_will, size_bytes),
            CONNECTED | {charge},
        )
    yield Row("MQTT will that waits for room", _waiting_will, {"will that would have to wait"}, count=8)
    yield Row(
        "MQTT kept session that has left",
        _left_session,
        CONNECTED | {"session", "kept session", "filter of a kept session"},
        (RowKind.SUBSCRIBER_QUEUE,),
    )
    for levels in (3, 100):
        yield Row(
            f"MQTT retained message of {levels} levels", partial(_retained, levels), {"retained message"}
        )
    yield Row("MQTT topic alias", _alias, {"topic alias"})
    yield Row("MQTT filter of 100 levels", _deep_filter, {"filter"})
    kept = partial(_deep_filter, clean=False, properties={"session_expiry": 600})
    yield Row("MQTT filter of 100 levels, in a kept session", kept, {"filter of a kept session"})


def _mqtt_client(scene: Scene, name: str, **options: Any) -> Peer:
    peer = Peer(scene, "mqtt")
    peer.send(mqtt.connect(name, user="guest", password="guest", **options))
    return peer


def _will(size_bytes: int, scene: Scene) -> Create:
    return lambda number: _mqtt_client(scene, f"c{number}", will=mqtt.Will("gone", bytes(size_bytes)))


def _waiting_will(scene: Scene) -> Create:
    client = _bind_queues(64, {}, scene)
    scene.call(client, m.ExchangeBind(0, "amq.fanout", "amq.topic", "gone"))
    _use_up_memory(scene)

    def create(number: int) -> None:
        peer = _mqtt_client(scene, f"c{number}", will=mqtt.Will("gone", bytes(4_000)))
        scene.core.frontend.disconnect(peer.conn)

    return create


def _left_session(scene: Scene) -> Create:
    def create(number: int) -> None:
        peer = _mqtt_client(scene, f"c{number}", clean=False, properties={"session_expiry": 600})
        peer.send(mqtt.subscribe(1, (f"plant/{number}", 1)))
        scene.here.wait(1)
        scene.core.frontend.disconnect(peer.conn)

    return create


def _deep_filter(scene: Scene, **options: Any) -> Create:
    peer = _mqtt_client(scene, "client", **options)
    return lambda number: (peer.send(mqtt.subscribe(1, (f"{number}" + "/w/+" * 50, 1))), scene.here.wait(1))


def _alias(scene: Scene) -> Create:
    peer = _mqtt_client(scene, "client")
    return lambda number: peer.send(
        mqtt.publish("plant/state", b"on", properties={"topic_alias": number + 1})
    )


def _retained(levels: int, scene: Scene) -> Create:
    peer = _mqtt_client(scene, "client")
    return lambda number: peer.send(mqtt.publish(f"{number}" + "/w" * (levels - 1), b"on", retain=True))


def _stomp() -> Iterator[Row]:
    yield Row(
        "STOMP transaction",
        partial(_in_stomp, "BEGIN", lambda number: {"transaction": number}),
        {TRANSACTIONS},
    )
    reply = lambda number: {"destination": "/topic/t", "reply-to": f"/temp-queue/{number}"}  # noqa: E731
    yield Row("STOMP temporary queue", partial(_in_stomp, "SEND", reply), {"queue", "consumer"})


def _in_stomp(command: str, headers: Callable[[int], dict[str, Any]], scene: Scene) -> Create:
    peer = Peer(scene, "stomp")
    peer.send(
        stomp_frame("STOMP", {"accept-version": "1.2", "login": "guest", "passcode": "guest"}, b"", "1.2")
    )
    return lambda number: peer.send(stomp_frame(command, headers(number), b"", "1.2"))


def _stream() -> Iterator[Row]:
    yield Row("stream publisher", partial(_in_stream, partial(_stream_publisher, "")), {"publisher"})
    named = partial(_in_stream, partial(_stream_publisher, "name-{}"))
    yield Row("named stream publisher", named, {"publisher", "name of a publisher"})
    stored = partial(_in_stream, lambda number: stream.store_offset(f"{number:0255}", "s", 1))
    yield Row("stored offset", stored, {"name of a stored offset"}, ("stream_names",))
    yield Row("offset that waits for the end of an alarm", _waiting_offset, {"waiting offset"}, count=8)
    filters = {f"filter.{number}": f"value-{number}" for number in range(100)}
    for name, properties in {
        "subscription to a stream": {},
        "subscription with 100 filter values": filters,
        "member of a group": {"single-active-consumer": "true", "name": "group"},
    }.items():
        subscribe = partial(stream.subscribe, 9, stream="s", properties=properties)
        yield Row(name, partial(_in_stream, subscribe), {"channel", "consumer"})


def _stream_publisher(reference: str, number: int) -> bytes:
    return stream.declare_publisher(9, number, "s", reference.format(number))


def _waiting_offset(scene: Scene) -> Create:
    store = _in_stream(lambda number: stream.store_offset(f"{number:0255}", "s", 1), scene)
    _use_up_memory(scene)
    return store


def _use_up_memory(scene: Scene) -> None:
    scene.wait(0.25)
    health_of(scene.core).set_shortage(Health.LOW_ON_MEMORY)
    scene.core.memory_reports.report(*Room(0, 16 << 20))
    scene.wait(0.25)


def _in_stream(request: Callable[[int], bytes], scene: Scene) -> Create:
    peer = Peer(scene, "stream")
    peer.send(stream.login_frames() + stream.create(5, "s"))
    return lambda number: peer.send(request(number))


# Fanouts


def _fanouts() -> Iterator[Row]:
    for name, count, arguments in (
        ("plain", 64, {}),
        ("unique", 12, {"x-message-deduplication": True}),
        ("fair", 8, {"x-fair-by": "header:x-dedup-id"}),
    ):
        prepare = partial(_fanout, count, arguments)
        yield Row(f"30 ids for {count} {name} queues", prepare, {"message to so many queues"}, count=6)
    yield Row("20 priorities for 64 queues", _priority_fanout, {"message to so many queues"}, count=6)


def _bind_queues(count: int, arguments: dict[str, Any], scene: Scene) -> Any:
    """Returns their client."""
    client = scene.here.client()
    for name in map(str, range(count)):
        declare = m.QueueDeclare(0, name, durable=True, arguments=arguments)
        scene.call(client, declare, m.QueueBind(0, name, "amq.fanout"))
    return client


def _priority_fanout(scene: Scene) -> Create:
    client = _bind_queues(64, {"x-max-priority": 255}, scene)

    def create(number: int) -> None:
        priorities = [BasicProperties(priority=(20 * number + at) % 256) for at in range(20)]
        client.write(
            b"".join([content(1, "", b"m", exchange="amq.fanout", properties=each) for each in priorities])
        )

    return create


def _fanout(count: int, arguments: dict[str, Any], scene: Scene) -> Create:
    client = _bind_queues(count, arguments, scene)

    def create(number: int) -> None:
        """In one entry, which is on the disk of a real node, and counts here."""
        headers = [
            dict.fromkeys(("x-dedup-id", "x-deduplication-header"), f"{number}.{at}") for at in range(30)
        ]
        client.write(
            b"".join([content(1, "", b"m", exchange="amq.fanout", headers=each) for each in headers])
        )

    return create


# Work on a backlog


def _backfills() -> Iterator[Row]:
    yield Row(
        "300 waiting messages that get fair keys", _backfill, {"work on a backlog"}, count=4, settle_s=2
    )


def _backfill(scene: Scene) -> Create:
    client = scene.here.client()
    for name in map(str, range(WARM_UP + 4)):
        scene.call(client, m.QueueDeclare(0, name, durable=True))
        client.write(b"".join([content(1, name, b"m", headers={"key": at}) for at in range(300)]))
    return lambda number: scene.change(
        lambda request_id: changes.change_queue(request_id, "/", str(number), {"x-fair-by": "header:key"})
    )


# Queues, exchanges and bindings

QUEUES: dict[str, dict[str, Any]] = {
    "queue": {},
    "stream": STREAM | {"x-max-age": "1h"},
    "priority queue": {"x-max-priority": 255},
    "colocated queue": {"x-colocate": "shop"},
    "ordered queue": {"x-order-by": "routing-key"},
    "fair queue with rates": {
        "x-fair-by": "routing-key",
        "x-delivery-rate": "20/s",
        "x-max-unacked": 10,
        "x-key-delivery-rate": "5/s",
        "x-key-max-unacked": 2,
    },
    "queue that deduplicates": {
        "x-dedup-window": "10m",
        "x-dedup-max": 100,
        "x-dedup-by": "id",
        "x-message-deduplication": True,
        "x-unique-until": "delivered",
    },
    "queue that retains": {"x-retain-acked": "1h", "x-retain-acked-bytes": 1_000_000, "x-stuck-after": 0},
    "queue of RabbitMQ 4.3": {
        "x-queue-type": "quorum",
        "x-unlimited-returns": True,
        "x-quorum-priorities": True,
        "x-consumer-timeout-action": "release",
        "x-consumer-disconnected-timeout": 60_000,
    },
    "stream with an initial offset": {"x-queue-type": "stream", "x-stream-initial-offset": 1 << 40},
    "queue with limits": {
        "x-expires": 600_000,
        "x-message-ttl": 600_000,
        "x-max-length": 10,
        "x-max-length-bytes": 1_000,
        "x-overflow": "reject-publish",
        "x-consumer-timeout": 600_000,
        "x-single-active-consumer": True,
    },
    "queue with retries and dead letters": {
        "x-dead-letter-exchange": "amq.topic",
        "x-dead-letter-routing-key": "dead",
        "x-dead-letter-strategy": "at-least-once",
        "x-delivery-limit": 3,
        "x-delayed-retry-type": "all",
        "x-delayed-retry-min": 1_000,
        "x-delayed-retry-max": 2_000,
    },
}
EXCHANGE_ARGUMENTS = {
    "x-delayed-message": {"x-delayed-type": "topic"},
    "x-federation-upstream": {"x-max-hops": 1},
}
BINDINGS = {"x-consistent-hash": ("100", {}), "headers": ("", {"x-match": "all", "a": "b"})}


def _topology() -> Iterator[Row]:
    for name, arguments in QUEUES.items():
        yield Row(
            name, partial(_queue, arguments), {"queue", "first use of a queue"}, (RowKind.QUEUE, *arguments)
        )
    yield Row("exclusive queue", partial(_queue, {}, is_exclusive=True), {"queue"})
    for kind in ExchangeType.by_name:
        yield Row(f"{kind} exchange", partial(_exchange, kind), {"exchange"}, (RowKind.EXCHANGE,), count=16)
        yield Row(f"{kind} binding", partial(_binding, kind), {"binding"}, (RowKind.BINDING,), count=16)
    yield Row("topic binding of 100 words", partial(_binding, "topic", words=100), {"binding"}, count=16)


def _queue(arguments: dict[str, Any], scene: Scene, *, is_exclusive: bool = False) -> Create:
    """With a message, which makes the shard create the queue, and caches its route."""
    client = scene.here.client()

    def create(number: int) -> None:
        name = f"queue-{number}"
        scene.call(
            client, m.QueueDeclare(queue=name, durable=True, exclusive=is_exclusive, arguments=arguments)
        )
        client.publish(name, b"m")

    return create


def _exchange(kind: str, scene: Scene) -> Create:
    client, arguments = scene.here.client(), EXCHANGE_ARGUMENTS.get(kind, {})
    return lambda number: scene.call(
        client, m.ExchangeDeclare(0, f"x{number}", kind, durable=True, arguments=arguments)
    )


def _binding(kind: str, scene: Scene, words: int = 2) -> Create:
    _exchange(kind, scene)(0)
    client = scene.here.client()
    for number in range(WARM_UP + 16):
        _declare(scene, client, f"q{number}")

    def create(number: int) -> None:
        key, arguments = BINDINGS.get(kind, (f"{number}" + ".w" * words, {}))
        scene.call(client, m.QueueBind(0, f"q{number}", "x0", key, arguments=arguments))

    return create


# What operators make

PATTERN = "^(orders|invoices)\\.[a-z]+\\.{}$"
SETTINGS: dict[RowKind, Callable[[int, str], Any]] = {
    RowKind.VHOST: lambda request_id, name: changes.add_vhost(request_id, f"new-{name}"),
    RowKind.VHOST_METADATA: lambda request_id, name: changes.set_vhost_metadata(
        request_id, name, VhostMetadata("a shop", ("a",))
    ),
    RowKind.TRACING: lambda request_id, name: changes.set_tracing(request_id, name, is_on=True),
    RowKind.USER: lambda request_id, name: changes.add_user(
        request_id, f"new-{name}", bytes(16), bytes(64), ("management",)
    ),
    RowKind.PERMISSION: lambda request_id, name: changes.set_permissions(
        request_id, name, "/", *[PATTERN.format(name + each) for each in "cwr"]
    ),
    RowKind.TOPIC_PERMISSION: lambda request_id, name: changes.set_topic_permission(
        request_id, name, "/", "amq.topic", *[PATTERN.format(name + each) for each in "wr"]
    ),
    RowKind.LIMITS: lambda request_id, name: changes.set_limits(
        request_id, Scope.USER, name, {"max-connections": 5}
    ),
    RowKind.ONLINE: lambda request_id, name: changes.change_queue(request_id, "/", name, {"x-max-length": 5}),
    RowKind.POLICY: lambda request_id, name: changes.set_policy(
        request_id, "/", name, pattern=PATTERN.format(name), definition={"max-length": 5}
    ),
    RowKind.PARAMETER: lambda request_id, name: changes.set_parameter(
        request_id, "/", "federation-upstream-set", name, [{"upstream": "a"}]
    ),
    RowKind.AUTHOR: lambda request_id, name: (
        SETTINGS[RowKind.PARAMETER](request_id, name)
        + changes.set_author("/", "federation-upstream-set", name, LinkCreator("guest"))
    ),
}


def _settings() -> Iterator[Row]:
    for kind, command in SETTINGS.items():
        covers = (kind, "federation-upstream-set") if kind is RowKind.PARAMETER else (kind,)
        yield Row(
            kind.name.lower().replace("_", " "), partial(_setting, command), ADMIN_CHANGE, covers, count=16
        )
    yield Row("parameter of 12 KB", partial(_setting, _large_parameter), {"large setting"}, count=16)
    yield Row(
        "connection that counts for a limit",
        _counted_connection,
        CONNECTED | {"channel"},
        (RowKind.CONNECTION,),
    )
    yield Row("full tap", _tap, set(), ("taps",), count=TAPS_MAX - WARM_UP, bound=TAPS_MAX)


def _large_parameter(request_id: int, name: str) -> Any:
    return changes.set_parameter(request_id, "", "", name, list(range(1_000, 3_000)))


def _setting(command: Callable[[int, str], Any], scene: Scene) -> Create:
    """There is a vhost, a user and a queue of each name."""
    names = [f"name-{number}" for number in range(WARM_UP + 16)]
    for name in names:
        scene.core.submit(0, changes.add_vhost(0, name) + changes.add_user(0, name, b"", b""))
    scene.here.declare(*names)
    return lambda number: scene.change(lambda request_id: command(request_id, names[number]))


def _counted_connection(scene: Scene) -> Create:
    scene.change(
        lambda request_id: changes.set_limits(request_id, Scope.USER, "guest", {"max-connections": 1_000})
    )
    return lambda _: scene.here.client()


def _tap(scene: Scene) -> Create:
    client = scene.here.client()

    def create(number: int) -> None:
        key = str(number)
        target = Target("/", "amq.topic", key, lambda each, _: each == key)
        context_of(scene.core).taps.read(key, key, target, TapRoom(COPIES_MAX))
        client.publish(key, *[bytes(1_000)] * COPIES_MAX, exchange="amq.topic")

    return create


# Links


def _links() -> Iterator[Row]:
    """The brokers at both ends count, with what they charge."""
    slow = {"count": 8, "settle_s": 2.0}
    shovel = (RowKind.LINK, RowKind.LINK_PROGRESS, "shovel")
    yield Row("shovel", _shovel, ADMIN_CHANGE | LINKED | {"queue"}, shovel, **slow)
    yield Row(
        "MQTT bridge",
        _bridge,
        ADMIN_CHANGE | {"running link", "connection", "login", "session"},
        ("mqtt-bridge",),
        **slow,
    )
    for name, declare in (("queue", m.QueueDeclare), ("exchange", partial(m.ExchangeDeclare, type="topic"))):
        yield Row(
            f"federated {name}",
            partial(_federated, declare),
            {"running link", name},
            ("federation-upstream",),
            **slow,
        )
    yield Row("message that a link holds", _held_message, {"message of a link"}, count=8)


def _set_link(scene: Scene, component: str, name: str, value: dict[str, Any]) -> None:
    scene.change(LinkChanges(NodeView(scene.core), GUEST).set(("/", component, name), value))


def _shovel(scene: Scene, **options: Any) -> Create:
    scene.run_links(**options)
    value = {"src-uri": "amqp://there", "dest-uri": "amqp://"}
    return lambda number: _set_link(
        scene, "shovel", f"s{number}", value | {"src-queue": f"in{number}", "dest-queue": f"out{number}"}
    )


def _bridge(scene: Scene) -> Create:
    scene.run_links()
    topics = [{"filter": "plant/#", "direction": "both", "qos": 1}]
    return lambda number: _set_link(
        scene, "mqtt-bridge", f"b{number}", {"uri": "mqtt://guest:guest@there", "topics": topics}
    )


def _federated(declare: Callable[..., m.Method], scene: Scene) -> Create:
    scene.run_links()
    _set_link(scene, "federation-upstream", "up", {"uri": "amqp://there"})
    definition = {"federation-upstream-set": "all"}
    scene.change(
        lambda request_id: changes.set_policy(request_id, "/", "p", pattern="^f", definition=definition)
    )
    client = scene.here.client()
    return lambda number: scene.call(client, declare(0, f"f{number}", durable=True))


def _held_message(scene: Scene) -> Create:
    """Each link gets one that its destination does not take. The budget of the links is used up."""
    shovel = _shovel(scene, held_bytes_max=0)
    for number in range(WARM_UP + 8):
        shovel(number)
    scene.wait(2)
    for wire in scene.wires:
        wire.is_mute = wire.uri.is_local
    client = scene.brokers["there"].client()
    return lambda number: (client.publish(f"in{number}", LARGE), scene.settle())
