"""Declaring, binding and deleting: answers, texts and what follows."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.replication.state_machine import ApplyContext
from cluster.types import TRANSIENT_GROUP_BASE
from node.broker.effects import Reply
from node.broker.errors import UnknownCommand
from node.broker.metadata import changes as commands
from node.broker.metadata.conditions import Kind
from node.broker.metadata.effects import QueueDeleted, QueueEndReason, VhostDeleted
from node.broker.metadata.machine import MetadataMachine
from tests.broker.metadata.driver import NODE, SESSION, MetadataDriver, exchange, message, names, owner, queue

ON_DEFAULT = "403 operation not permitted on the default exchange"


def test_new_cluster_has_vhost_guest_and_predeclared_exchanges() -> None:
    """AMQP 3.1.3: the default exchange and one amq.* exchange for each type are there from the start."""
    machine = MetadataDriver().machine
    assert machine.vhosts.names() == ["/"]
    kinds = {record.name: record.type for record in machine.topology.exchanges("/")}
    assert kinds == {
        "": "direct",
        "amq.direct": "direct",
        "amq.fanout": "fanout",
        "amq.headers": "headers",
        "amq.match": "headers",
        "amq.topic": "topic",
        "amq.rabbitmq.event": "topic",
    }
    assert machine.accounts.check_vhost_access("guest", "/") is None
    assert machine.accounts.check_access("guest", "/", "write", "exchange", "") is None


def test_declare_queue_is_idempotent() -> None:
    """The uid is the entry's index and an ordinal; the second declaration finds the first."""
    driver = MetadataDriver()
    first, second = driver.run(queue("q"), queue("q"))
    assert (first.created, second.created, second.record) == (True, False, first.record)
    assert first.record.uid == driver.index << 16
    assert [type(effect) for effect in driver.effects] == [Reply, Reply]
    assert driver.machine.topology.queue_by_uid(first.record.uid) is first.record


def test_reply_goes_only_to_the_origin() -> None:
    """Other nodes apply the command without a reply."""
    driver = MetadataDriver()
    driver.run(queue("q"), origin=2)
    assert driver.effects == []
    assert driver.machine.topology.queue("/", "q") is not None


def test_names_lose_cr_and_lf() -> None:
    """As RabbitMQ strips them."""
    driver = MetadataDriver()
    driver.run(queue("q\r\n1"), exchange("x\n"))
    driver.bind("\rx", "q1\n", "k")
    assert driver.route("x", "k") == ["q1"]


@pytest.mark.parametrize(
    ("command", "text"),
    [
        (queue("amq.q"), "403 queue name 'amq.q' contains reserved prefix 'amq.*'"),
        (exchange("amq.x"), "403 exchange name 'amq.x' contains reserved prefix 'amq.*'"),
        (
            exchange("amq.direct", "fanout"),
            (
                "406 inequivalent arg 'type' for exchange 'amq.direct' in vhost '/': "
                "received 'fanout' but current is 'direct'"
            ),
        ),
        (exchange(""), ON_DEFAULT),
        (exchange("x", "no-such"), "406 unknown exchange type 'no-such'"),
        (commands.delete_exchange(1, "/", "", if_unused=False), ON_DEFAULT),
        (
            commands.delete_exchange(1, "/", "amq.topic", if_unused=False),
            "403 deletion of system exchange 'amq.topic' in vhost '/' not allowed",
        ),
        (commands.bind_queue(1, "/", "q", "", "k", {}, SESSION), ON_DEFAULT),
        (commands.bind_queue(1, "/", "q", "no", "k", {}, SESSION), "404 no exchange 'no' in vhost '/'"),
        (commands.bind_queue(1, "/", "no", "amq.topic", "k", {}, SESSION), "404 no queue 'no' in vhost '/'"),
        (commands.bind_exchange(1, "/", "no", "amq.topic", "k", {}), "404 no exchange 'no' in vhost '/'"),
        (commands.bind_exchange(1, "/", "", "amq.topic", "k", {}), ON_DEFAULT),
        (
            commands.bind_queue(1, "/", "q", "amq.match", "", {"x-match": 1}, SESSION),
            "406 Invalid x-match field type signedint (value 1); expected longstr",
        ),
        (queue("q", vhost="no"), "404 no vhost 'no'"),
        (commands.delete_vhost(1, "no"), "404 no vhost 'no'"),
        (commands.delete_user(1, "no"), "404 no user 'no'"),
        (commands.add_vhost(1, ""), "406 vhost name must have 1 to 255 characters"),
    ],
)
def test_command_is_refused(command: tuple[bytes, ...], text: str) -> None:
    """The reply is the spec's exception with RabbitMQ's text; nothing has changed."""
    driver = MetadataDriver()
    driver.queue("q")
    version = driver.machine.routes_version
    assert driver.error(command) == text
    assert driver.machine.routes_version == version


def test_error_names_the_method() -> None:
    """AMQP 1.5.2.5: the close method carries class and method of the failing method."""
    error = MetadataDriver().one(exchange("amq.x"))
    assert (error.class_id, error.method_id) == (40, 10)


def test_predeclared_exchange_may_be_declared_again() -> None:
    """The reserved prefix only matters for a new exchange."""
    assert MetadataDriver().one(exchange("amq.topic", "topic")).created is False


def test_deletes_and_unbinds_are_idempotent() -> None:
    """What is not there is as good as deleted."""
    driver = MetadataDriver()
    command = [
        commands.delete_exchange(1, "/", "no", if_unused=True),
        commands.delete_queue(1, 99),
        commands.unbind_queue(1, "/", "no", "no", "k", {}, SESSION),
        commands.unbind_exchange(1, "/", "no", "no", "k", {}),
        commands.close_session(1, 99),
    ]
    assert driver.run(*command) == [None] * len(command)


def test_binding_of_a_locked_queue_is_undone_by_its_owner_only() -> None:
    """What is not bound is unbound, by any session."""
    driver = MetadataDriver()
    driver.queue("q", exclusive=True)
    driver.bind("amq.direct", "q", "k")
    other = SESSION + 1
    assert driver.one(commands.unbind_queue(1, "/", "q", "amq.direct", "no", {}, other)) is None
    assert driver.error(commands.unbind_queue(1, "/", "q", "amq.direct", "k", {}, other)).startswith("405")


def test_exchange_in_use_is_not_deleted_if_unused() -> None:
    """406 while there is a binding that leaves it; bindings that lead to it do not count."""
    driver = MetadataDriver()
    driver.exchange("x")
    driver.queue("q")
    driver.link("amq.direct", "x")
    driver.bind("x", "q")
    delete = commands.delete_exchange(1, "/", "x", if_unused=True)
    assert driver.error(delete) == "406 exchange 'x' in vhost '/' in use"
    driver.unbind("x", "q")
    assert driver.one(delete) is None
    assert driver.machine.topology.exchange("/", "x") is None
    assert [b for b in driver.machine.topology.bindings("/") if b.source] == []


def test_binding_is_identified_by_key_and_arguments() -> None:
    """Binding twice is binding once; other arguments are another binding."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.bind("amq.direct", "q", "k")
    driver.bind("amq.direct", "q", "k")
    driver.bind("amq.direct", "q", "k", {"a": 1})
    assert driver.route("amq.direct", "k") == ["q"]
    driver.unbind("amq.direct", "q", "k")
    assert driver.route("amq.direct", "k") == ["q"]
    driver.unbind("amq.direct", "q", "k", {"a": 1})
    assert driver.route("amq.direct", "k") == []


def test_auto_delete_exchange_goes_with_its_last_binding() -> None:
    """And takes along the auto-delete exchange that only led to it; one that never had a binding stays."""
    driver = MetadataDriver()
    for name in ("first", "second", "fresh"):
        driver.exchange(name, "fanout", auto_delete=True)
    uid = driver.queue("q").uid
    driver.link("first", "second")
    driver.bind("second", "q")
    assert driver.route("first") == ["q"]
    driver.run(commands.delete_queue(1, uid))
    assert "fresh" in names(driver.machine.topology.exchanges("/"))
    assert {"first", "second"}.isdisjoint(names(driver.machine.topology.exchanges("/")))
    assert driver.route("first") is None


def test_deleted_queue_takes_its_bindings() -> None:
    """Whoever declares the name again gets a new uid and no old binding."""
    driver = MetadataDriver()
    old = driver.queue("q")
    driver.bind("amq.fanout", "q")
    driver.run(commands.delete_queue(1, old.uid))
    assert driver.effects[0] == QueueDeleted(old, QueueEndReason.DELETED)
    assert driver.queue("q").uid > old.uid
    assert driver.route("amq.fanout") == []
    assert driver.route("", "q") == ["q"]


def test_exclusive_queue_lives_with_its_session() -> None:
    """It is in the memory of its node, not durable, and only its own session binds it."""
    driver = MetadataDriver()
    record = driver.queue("q", exclusive=True)
    assert (record.group, record.durable, record.owner) == (TRANSIENT_GROUP_BASE + NODE, False, owner())
    foreign = commands.bind_queue(1, "/", "q", "amq.fanout", "", {}, 8)
    assert driver.error(foreign).startswith("405 cannot obtain exclusive access to locked queue 'q'")
    own = commands.bind_queue(1, "/", "q", "amq.fanout", "", {}, SESSION)
    assert driver.run(own, origin=2) == []
    assert driver.route("amq.fanout") == []  # the same session number on another node is another session
    assert driver.one(own) is None
    driver.run(commands.close_session(0, SESSION), origin=2)
    assert driver.route("amq.fanout") == ["q"]
    driver.run(commands.close_session(0, SESSION))
    assert driver.effects == [QueueDeleted(record, QueueEndReason.SESSION_CLOSED)]
    assert driver.route("amq.fanout") == []


def test_exclusive_queues_go_with_their_node() -> None:
    """origin_gone ends all sessions of that node, and none of the others."""
    driver = MetadataDriver()
    driver.queue("mine", exclusive=True)
    gone = [driver.queue(f"q{n}", exclusive=True, origin=2, session=n) for n in (1, 2)]
    driver.queue("kept", origin=2)
    effects = driver.machine.origin_gone(ApplyContext(99, 0, 2))
    assert effects == [QueueDeleted(record, QueueEndReason.ORIGIN_GONE) for record in gone]
    assert names(driver.machine.topology.queues()) == ["mine", "kept"]
    assert driver.machine.origin_gone(ApplyContext(100, 0, 2)) == []


def test_deleted_vhost_takes_everything() -> None:
    """Each queue gets an effect, because its shard must drop it; permissions in it are gone."""
    driver = MetadataDriver()
    driver.run(commands.add_vhost(1, "v"), commands.set_permissions(1, "guest", "v", ".*", ".*", ".*"))
    record = driver.queue("q", vhost="v")
    flags = {"durable": True, "auto_delete": True, "internal": False}
    driver.run(
        commands.declare_exchange(1, "v", "x", "topic", arguments={}, **flags),
        commands.bind_exchange(1, "v", "x", "x", "#", {}),
        commands.bind_exchange(1, "v", "amq.topic", "x", "#", {}),
        commands.bind_queue(1, "v", "q", "amq.topic", "#", {}, SESSION),
    )
    driver.run(commands.delete_vhost(1, "v"))
    assert driver.effects[:2] == [QueueDeleted(record, QueueEndReason.VHOST_DELETED), VhostDeleted("v")]
    assert driver.machine.topology.route("v", "amq.topic", "", message()) is None
    assert driver.machine.accounts.permission("guest", "v") is None
    error = driver.machine.accounts.check_vhost_access("guest", "v")
    assert error is not None and error.text == "vhost v not found"
    assert driver.machine.checkpoint(full=True)[1:] == MetadataDriver().machine.checkpoint(full=True)[1:]


def test_unknown_command_halts_before_anything_ran() -> None:
    """A newer version's command must not be skipped: replicas would differ."""
    driver = MetadataDriver()
    with pytest.raises(UnknownCommand):
        driver.run(queue("q"), (b"\xfa\x00\x00\x00\x00",))
    assert driver.machine.topology.queue("/", "q") is None


@given(st.sampled_from(sorted(commands.FIELD_FORMATS)), st.data())
def test_apply_is_total_for_any_bytes_in_the_fields(kind: int, data: st.DataObject) -> None:
    """Also for invalid tables and invalid UTF-8, which no builder produces. The state stays readable."""
    driver = MetadataDriver()
    driver.queue("q")
    raw_bytes = st.binary(max_size=12)
    shapes = {"Q": st.integers(0, (1 << 64) - 1), "B": st.booleans(), "x": raw_bytes}
    text = raw_bytes.map(lambda raw: raw.decode("utf-8", "surrogateescape")) | st.sampled_from(
        ["/", "q", "amq.topic"]
    )
    values = [data.draw(shapes.get(shape, text)) for shape in commands.FIELD_FORMATS[kind]]
    body = commands.pack_fields(commands.FIELD_FORMATS[kind], tuple(values))
    driver.run((bytes([kind]) + len(body).to_bytes(4, "big") + body,))
    assert len(list(driver.machine.topology.bindings("/"))) <= 2
    assert driver.machine.checkpoint(full=True)


@pytest.mark.parametrize("kind", [0, *Kind, len(Kind) + 1])
def test_condition_with_any_fields_fails_what_it_guards(kind: int) -> None:
    driver = MetadataDriver()
    fields = (0, (1 << 64) - 1, kind, "/", "\udcff", "\udcff", '"other"', "")
    body = commands.pack_fields(commands.FIELD_FORMATS[commands.ChangeKind.CONDITION], fields)
    driver.run((bytes([commands.ChangeKind.CONDITION]) + len(body).to_bytes(4, "big") + body,), queue("q"))
    assert driver.machine.topology.queue("/", "q") is None


TEXT = st.text(st.characters(codec="utf-8"), max_size=8) | st.sampled_from(
    ["", "/", "q", "amq.topic", "x-match"]
)
VALUES = st.one_of(
    st.none(), st.booleans(), st.integers(-5, 1 << 40), st.floats(), TEXT, st.binary(max_size=3)
)
ARGUMENTS = st.dictionaries(
    st.sampled_from(["x-match", "x-expires", "x-overflow", "alternate-exchange", "x-max-length", "k"]), VALUES
)


@given(TEXT, TEXT, TEXT, TEXT, ARGUMENTS, st.booleans(), st.integers(0, (1 << 64) - 1))
def test_apply_is_total(  # noqa: PLR0917 - hypothesis gives them by position
    vhost: str, one: str, other: str, key: str, arguments: dict[str, object], flag: bool, number: int
) -> None:
    """No content of any command makes apply raise."""
    driver = MetadataDriver()
    driver.queue("q")
    flags = {"durable": flag, "auto_delete": not flag}
    driver.run(
        commands.declare_exchange(1, "/", one, key, internal=flag, arguments=arguments, **flags),
        commands.declare_exchange(1, "/", other, "headers", internal=flag, arguments=arguments, **flags),
        queue(
            one, vhost=vhost, exclusive=flag, arguments=arguments, session=number, server_named=flag, **flags
        ),
        queue(one, arguments=arguments, group=number, **flags),
        commands.bind_queue(1, "/", one, other, key, arguments, number),
        commands.bind_exchange(1, "/", one, other, key, arguments),
        commands.add_vhost(1, vhost),
        commands.add_user(1, one, b"", key.encode(), (other,)),
        commands.set_permissions(1, one, vhost, "", ".*", "a"),
        commands.unbind_queue(1, "/", one, other, key, arguments, number),
        commands.unbind_exchange(1, "/", one, other, key, arguments),
        commands.delete_exchange(1, "/", other, if_unused=flag),
        commands.delete_queue(1, number),
        commands.close_session(number, number),
        commands.clear_permissions(1, one, vhost),
        commands.delete_user(1, one),
        commands.delete_vhost(1, vhost),
    )
    copy = MetadataMachine(NODE)
    copy.restore([(k, v) for k, v in driver.machine.checkpoint(full=True) if v is not None])
    assert copy.checkpoint(full=True) == driver.machine.checkpoint(full=True)
