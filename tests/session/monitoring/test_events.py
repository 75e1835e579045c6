"""`amq.rabbitmq.event`. The expected keys and headers were observed on RabbitMQ 4.2 with rabbitmq_event_exchange."""

from collections.abc import Callable

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.events import ACTOR_HEADER, EVENT_EXCHANGE, OMITTED_HEADERS_KEY, erlang_table_terms
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import Scope, VhostMetadata
from node.message.field_types import Decimal, Long
from node.protocols.amqp091.wire import methods as m
from node.session.access.token_scopes import Identity, read_scopes
from node.session.interfaces import HTTP_API
from node.session.monitoring import events, sender
from node.session.pending_requests import Script, Task
from tests.node.parts import context_of
from tests.session.client import content
from tests.session.loopback import OTHER_NODE, Loopback
from tests.session.monitoring.listeners import Audit, Headers, Parts, declare, hold_shards, refusal


def test_event_is_a_persistent_message_with_headers_and_no_body() -> None:
    audit = Audit("queue.created")
    audit.client().call(
        m.QueueDeclare(queue="q", durable=True, arguments={"x-max-length": 5}), m.QueueDeclareOk
    )
    (got,) = audit.listener.take()
    assert (got.method.exchange, got.method.routing_key, got.body) == (EVENT_EXCHANGE, "queue.created", b"")
    assert (got.properties.delivery_mode, got.properties.timestamp) == (2, 1)
    assert got.properties.headers == {
        "name": "q",
        "vhost": "/",
        "type": "rabbit_classic_queue",
        "durable": True,
        "auto_delete": False,
        "exclusive": False,
        "owner_pid": "",
        "arguments": ['{<<"x-max-length">>,signedint,5}', '{<<"x-queue-type">>,longstr,<<"classic">>}'],
        ACTOR_HEADER: "guest",
        "timestamp_in_ms": 1000,
    }


def test_first_binding_is_the_first_event() -> None:
    assert [(key, headers["destination_name"]) for key, headers in Audit("#").first] == [
        ("binding.created", "audit")
    ]


def test_life_of_a_client_makes_pairs_of_events() -> None:
    """Also what only follows from something else: an auto-delete exchange goes with the exclusive queue."""
    audit = Audit("#")
    client = audit.client()
    client.call(m.ExchangeDeclare(exchange="x", type="topic", auto_delete=True), m.ExchangeDeclareOk)
    for _ in range(2):  # the second time changes nothing
        client.call(m.QueueDeclare(queue="q", exclusive=True), m.QueueDeclareOk)
        client.call(m.QueueBind(queue="q", exchange="x", routing_key="k"), m.QueueBindOk)
    client.call(m.BasicConsume(queue="q", consumer_tag="c"), m.BasicConsumeOk)
    begun = audit.take()
    assert [key for key, _ in begun] == [
        "user.authentication.success",
        *[
            f"{kind}.created"
            for kind in ("connection", "channel", "exchange", "queue", "binding", "consumer")
        ],
    ]
    audit.broker.lose(client)
    ended = audit.take()
    assert sorted(key for key, _ in ended) == [
        "binding.deleted", "channel.closed", "connection.closed", "consumer.deleted", "exchange.deleted",
        "queue.deleted",
    ]  # fmt: skip
    seen = dict(begun + ended)
    connection = seen["connection.created"]
    assert connection["name"] == seen["connection.closed"]["name"] == "127.0.0.1:4000 -> [::1]:5672"
    assert (connection["peer_host"], connection["host"]) == ("{127,0,0,1}", "{0,0,0,0,0,0,0,1}")
    assert type(connection["peer_port"]) is Long
    assert connection["pid"] == seen["channel.created"]["connection"] == seen["queue.created"]["owner_pid"]
    assert seen["channel.closed"]["pid"] == seen["consumer.deleted"]["channel"]
    assert seen["queue.deleted"][ACTOR_HEADER] == "rmq-internal"


@pytest.mark.parametrize(
    "end",
    [
        m.BasicCancel("c"),
        m.QueueDelete(queue="q"),
        m.ChannelClose(),
        m.QueueDeclare(queue="no", passive=True),
    ],
    ids=lambda method: type(method).__name__,
)
def test_consumer_is_deleted_once_however_it_ends(end: m.Method) -> None:
    audit = Audit("consumer.deleted")
    client = audit.client()
    client.send(1, m.QueueDeclare(queue="q"), m.BasicConsume(queue="q", consumer_tag="c"), end)
    assert [(headers["queue"], headers["consumer_tag"]) for _, headers in audit.take()] == [("q", "c")]
    audit.broker.lose(client)
    assert audit.take() == []


def test_failed_login_names_the_user_and_no_connection() -> None:
    audit = Audit("#")
    audit.broker.lose(audit.connect().login(user="eve"))
    ((key, headers),) = audit.take()
    assert (key, headers["name"]) == ("user.authentication.failure", "eve")
    assert bytes(headers["error"]) == b"user 'eve' - invalid credentials"


def test_node_as_its_own_client_makes_no_events_of_connections() -> None:
    audit = Audit("#")
    audit.connect(HTTP_API).login().open().call(m.QueueDeclare(queue="q"), m.QueueDeclareOk)
    assert audit.keys() == ["queue.created"]


def policy(name: str, priority: int = 0, *, is_operator: bool = False) -> Parts:
    return changes.set_policy(
        0,
        "/",
        name,
        pattern="^audit$",
        definition={"max-length": 99},
        apply_to="queues",
        priority=priority,
        is_operator=is_operator,
    )


def test_administration_makes_the_events_of_rabbitmq() -> None:
    audit = Audit("#")
    steps: list[tuple[Parts, str]] = [
        (changes.add_vhost(0, "v"), "exchange.created " * 6 + "vhost.created"),
        (changes.set_vhost_metadata(0, "v", VhostMetadata("shop")), "vhost.updated"),
        (changes.add_user(0, "u", b"salt", b"one"), "user.created user.tags.set"),
        (changes.add_user(0, "u", b"salt", b"two"), "user.password.changed user.tags.set"),
        (changes.add_user(0, "u", b"", b""), "user.password.cleared user.tags.set"),
        (changes.set_permissions(0, "u", "v", "a", "b", "c"), "permission.created"),
        (changes.clear_permissions(0, "u", "v"), "permission.deleted"),
        (changes.set_permissions(0, "nobody", "v", "a", "b", "c"), ""),
        (changes.set_topic_permission(0, "u", "v", "amq.topic", "a", "b"), "topic.permission.created"),
        (changes.clear_topic_permissions(0, "u", "v"), "topic.permission.deleted"),
        (changes.set_limits(0, Scope.USER, "u", {"max-channels": 3}), "user.limits.set"),
        (changes.set_limits(0, Scope.VHOST, "v", {"max-queues": 3}), "parameter.set vhost.limits.set"),
        (policy("p"), "queue.policy.updated policy.set"),
        (policy("weak", -1), "policy.set"),
        (changes.clear_policy(0, "/", "p"), "queue.policy.updated policy.cleared"),
        (changes.clear_policy(0, "/", "weak"), "queue.policy.cleared policy.cleared"),
        (policy("o", is_operator=True), "parameter.set policy.set"),
        (changes.clear_policy(0, "/", "o", is_operator=True), "parameter.cleared operator.policy.cleared"),
        (changes.set_parameter(0, "", "", "g", 1), "parameter.set"),
        (changes.clear_parameter(0, "", "", "g"), "parameter.cleared"),
        (changes.delete_user(0, "u"), "user.limits.cleared user.deleted"),
        (
            changes.delete_vhost(0, "v"),
            "parameter.cleared vhost.limits.cleared " + "exchange.deleted " * 6 + "vhost.deleted",
        ),
    ]
    for command, expected in steps:
        audit.change(command)
        assert audit.keys() == expected.split()


def test_event_names_the_user_for_whom_the_node_asks() -> None:
    def add_vhost(task: Task) -> Script:
        context.node.submit(0, changes.add_vhost(task.request(0), "v"))
        yield

    audit = Audit("vhost.*")
    context = context_of(audit.broker)
    context.requests.run(add_vhost, user="anna")
    audit.broker.run()
    assert [headers[ACTOR_HEADER] for _, headers in audit.take()] == ["anna"]


def test_events_hold_no_password_and_no_hash() -> None:
    audit = Audit("#")
    audit.change(
        changes.add_user(0, "u", b"hidden", b"hidden"),
        changes.set_parameter(0, "/", "shovel", "s", {"src-uri": "amqp://u:hidden@far"}),
        changes.set_parameter(0, "", "", "g", {"Password": "hidden"}),
        changes.set_parameter(0, "", "", "api_token", "hidden"),
    )
    client = audit.connect()
    client.write(b"AMQP\x00\x00\x09\x01")
    client.send(0, m.ConnectionStartOk({}, "PLAIN", b"\0u\0hidden", "en_US"))
    seen = audit.take()
    assert len(seen) == 6
    assert "hidden" not in repr(seen)


@pytest.mark.parametrize("value", ["x" * 5000, 1 << 70, {"n" * 300: 1}, "\ud800"], ids=range(4))
def test_header_that_cannot_be_encoded_is_named_instead(value: object) -> None:
    audit = Audit("parameter.set")
    audit.change(changes.set_parameter(0, "", "", "g", value))
    ((_, headers),) = audit.take()
    assert (headers["name"], headers[OMITTED_HEADERS_KEY], "value" in headers) == ("g", ["value"], False)


def test_tables_are_shown_as_erlang_terms() -> None:
    table: Headers = {"t": {"b": True, "v": None}, "a": ['"', "", b"\xff", Long(1), Decimal(1, 5), 0.5]}
    assert erlang_table_terms(table) == [
        '{<<"t">>,table,[{<<"b">>,bool,true},{<<"v">>,void,undefined}]}',
        '{<<"a">>,array,[{longstr,<<"\\"">>},{longstr,<<>>},{binary,<<255>>},{long,1},{decimal,{1,5}},{double,0.5}]}',
    ]


def test_change_is_published_by_the_node_that_asked_for_it() -> None:
    audit = Audit("#")
    audit.broker.submit_elsewhere(0, declare("q"))
    audit.broker.run()
    assert audit.broker.metadata.topology.queue("/", "q") is not None
    assert audit.keys() == []


@pytest.mark.parametrize(("is_leader", "expected"), [(True, ["queue.deleted"]), (False, [])])
def test_queues_of_a_lost_node_are_published_by_the_leader(is_leader: bool, expected: list[str]) -> None:
    audit = Audit("#")
    broker = audit.broker
    broker.is_leader = is_leader
    broker.submit_elsewhere(0, declare("q", exclusive=True))
    broker.run()
    broker.frontend.on_effects(0, broker.metadata.origin_gone(ApplyContext(99, 1000, OTHER_NODE)))
    broker.run()
    assert audit.keys() == expected


def test_nothing_is_made_while_nothing_is_bound() -> None:
    assert MetadataMachine(1).apply(ApplyContext(1, 0, 1), b"".join(declare("q")), 0) == []


def test_alarms_are_published_when_they_change() -> None:
    audit = Audit("alarm.*")
    for memory in (True, True, False):
        audit.broker.frontend.set_alarms(disk=False, memory=memory)
        audit.broker.run()
    seen = [(key, headers["node"], headers["source"]) for key, headers in audit.take()]
    assert seen == [("alarm.set", "n1", "memory"), ("alarm.cleared", "n1", "memory")]


def test_large_change_is_published_over_several_ticks(monkeypatch: pytest.MonkeyPatch) -> None:
    audit = Audit("queue.deleted")
    audit.change(changes.add_vhost(0, "v"), *[declare(f"q{number}", vhost="v") for number in range(25)])
    monkeypatch.setattr(events, "EVENTS_PER_TICK_MAX", 10)
    audit.broker.tick(50)
    audit.change(changes.delete_vhost(0, "v"))
    counts = [len(audit.take())]
    for _ in range(3):
        audit.broker.tick(50)
        counts.append(len(audit.take()))
    assert counts == [10, 10, 5, 0]


@pytest.mark.parametrize(
    ("bound", "hinder"),
    [
        ("IN_FLIGHT_BYTES_MAX", hold_shards),
        ("ALARM_SENT_BYTES_MAX", lambda broker: broker.frontend.set_shortage("low on disk")),
    ],
)
def test_events_above_a_bound_are_dropped_and_counted(
    monkeypatch: pytest.MonkeyPatch, bound: str, hinder: Callable[[Loopback], None]
) -> None:
    monkeypatch.setattr(sender, bound, 1000)
    audit = Audit("user.#")
    hinder(audit.broker)
    for _ in range(10):
        audit.connect().login(user="eve")
    audit.broker.held = {}
    audit.broker.frontend.set_shortage(None)
    audit.broker.tick(50)
    (dropped,) = audit.broker.dropped_events
    assert 0 < len(audit.take()) == 10 - dropped
    audit.connect().login(user="eve")
    assert len(audit.take()) == 1


def test_event_that_a_full_queue_refuses_is_counted_as_dropped() -> None:
    audit, limit = Audit(), {"x-max-length": 1, "x-overflow": "reject-publish"}
    audit.listener.call(m.QueueDeclare(queue="full", durable=True, arguments=limit), m.QueueDeclareOk)
    audit.listener.call(
        m.QueueBind(queue="full", exchange=EVENT_EXCHANGE, routing_key="vhost.*"), m.QueueBindOk
    )
    audit.change(*[changes.add_vhost(0, name) for name in "abc"])
    audit.broker.tick(50)
    assert audit.broker.dropped_events == [2]


def test_clients_cannot_publish_to_the_exchange_or_delete_it() -> None:
    audit = Audit("queue.*")
    publisher, deleter = audit.client(), audit.client()
    publisher.write(content(1, "queue.created", b"", exchange=EVENT_EXCHANGE))
    deleter.send(1, m.ExchangeDelete(exchange=EVENT_EXCHANGE))
    assert (refusal(publisher), refusal(deleter), audit.take()) == (403, 403, [])


def test_binding_needs_the_permission_to_read_the_exchange() -> None:
    audit = Audit()
    audit.change(
        changes.add_user(0, "u", b"s", b"h", ("monitoring",)),
        changes.set_permissions(0, "u", "/", ".*", ".*", "^audit$"),
    )
    client = audit.client("u")
    client.send(1, m.QueueBind(queue="audit", exchange=EVENT_EXCHANGE, routing_key="#"))
    assert refusal(client) == 403


@pytest.mark.parametrize("has_token", [False, True])
@pytest.mark.parametrize(
    "bind",
    [
        m.QueueBind(queue="audit", exchange=EVENT_EXCHANGE),
        m.QueueBind(queue="audit", exchange=EVENT_EXCHANGE + "\n"),
        m.ExchangeBind(destination="amq.topic", source=EVENT_EXCHANGE),
    ],
)
@pytest.mark.parametrize(
    ("tag", "needs_tag", "is_bound"),
    [
        ("policymaker", True, False),
        ("monitoring", True, True),
        ("administrator", True, True),
        ("other", False, True),
    ],
)
def test_binding_needs_a_tag_that_sees_all_vhosts(
    bind: m.Method, tag: str, *, needs_tag: bool, is_bound: bool, has_token: bool
) -> None:
    audit = Audit(events_need_tag=needs_tag, takes_tokens=True)
    if has_token:
        grant = read_scopes([f"tag:{tag}", "read:*/*/*", "write:*/*/*"], "", 3600)
        audit.broker.tokens["eyJh.b.c"] = Identity("u", grant)
    else:
        audit.change(
            changes.add_user(0, "u", b"s", b"h", (tag,)),
            changes.set_permissions(0, "u", "/", ".*", ".*", ".*"),
        )
    client = audit.connect().login(user="eyJh.b.c" if has_token else "u").open()
    client.send(1, bind)
    assert audit.broker.metadata.topology.has_event_bindings == is_bound
    if not is_bound:
        (closed,) = client.take_methods()
        assert closed.reply_code == 403
        assert closed.reply_text.endswith("the tag monitoring, or set events_need_tag to false on the nodes")


def test_exchange_is_no_destination_of_a_binding() -> None:
    client = Audit().client()
    client.send(1, m.ExchangeBind(destination=EVENT_EXCHANGE, source="amq.topic", routing_key="#"))
    assert refusal(client) == 403


@pytest.mark.parametrize(("exchange", "expected"), [("amq.topic", ["alarm.set"] * 2), (EVENT_EXCHANGE, [])])
def test_dead_letters_and_unrouted_messages_do_not_pass_for_events(
    exchange: str, expected: list[str]
) -> None:
    audit = Audit("alarm.*")
    client = audit.client()
    client.call(m.QueueBind(queue="audit", exchange="amq.topic", routing_key="#"), m.QueueBindOk)
    client.call(
        m.ExchangeDeclare(exchange="x", type="direct", arguments={"alternate-exchange": exchange}),
        m.ExchangeDeclareOk,
    )
    arguments = {"x-dead-letter-exchange": exchange, "x-max-length": 0}
    client.call(m.QueueDeclare(queue="alarm.set", durable=True, arguments=arguments), m.QueueDeclareOk)
    client.write(content(1, "alarm.set", b"", exchange="x"))
    client.write(content(1, "alarm.set", b""))
    audit.broker.tick(50)
    assert audit.keys() == expected


def test_bindings_of_the_exchange_are_restored_and_only_its_vhost_has_it() -> None:
    audit = Audit("#")
    audit.change(changes.add_vhost(0, "v"))
    restored = MetadataMachine(1)
    restored.restore([(key, value) for key, value in audit.broker.metadata.checkpoint(full=True) if value])
    assert restored.topology.has_event_bindings
    assert restored.topology.exchange("v", EVENT_EXCHANGE) is None
