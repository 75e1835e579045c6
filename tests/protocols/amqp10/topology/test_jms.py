"""What clients of JMS rely on: producers without a destination, the default priority, and temporary topics."""

from typing import Any

import pytest

from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Header, Message, Properties, data_body, value_body
from node.protocols.amqp10.wire.types import Byte, Symbol, Ubyte
from tests.protocols.amqp10.client import Link
from tests.protocols.amqp10.topology.application import Application, refusal, terminus, values

QUEUE, TOPIC, TEMPORARY_QUEUE, TEMPORARY_TOPIC = map(Byte, range(4))


def addressed(to: str, kind: int | None, **annotations: Any) -> Message:
    named = {"x-opt-jms-dest": kind} if kind is not None else {}
    named |= {f"x-{name}": value for name, value in annotations.items()}
    return Message(
        annotations={Symbol(name): value for name, value in named.items()},
        properties=Properties(to=to),
        body=value_body(to),
    )


def outcomes(app: Application, link: Link, *messages: Message) -> list[str]:
    """They come in one read. A rejection is given by its condition."""
    ids = [link.send(each) for each in messages]
    app.flush()
    states = [link.outcomes[each] for each in ids]
    return [each.error.condition if isinstance(each, p.Rejected) else type(each).__name__ for each in states]


def topic(name: str) -> p.Source:
    return p.Source(name, capabilities=("topic",))


@pytest.mark.parametrize("kind", [TOPIC, Ubyte(1), 1])
def test_annotation_tells_a_topic_from_the_queue_of_its_name(kind: int) -> None:
    app = Application()
    subscriber, consumer = app.receiver(topic("a/b")), app.receiver("a%2Fb")
    both = app.receiver(topic("n")), app.receiver("n")
    messages = addressed("a/b", kind), addressed("n", kind), addressed("n", QUEUE), addressed("n", None)
    assert outcomes(app, app.sender(None), *messages) == ["Accepted"] * 4
    assert list(map(values, (subscriber, consumer, *both))) == [["a/b"], [], ["n"], ["n", "n"]]


@pytest.mark.parametrize("to", ["news", "/topic/news", "/exchanges/amq.topic/news"])
def test_topic_needs_no_subscriber(to: str) -> None:
    app = Application()
    messages = addressed(to, TOPIC), addressed(to, TEMPORARY_TOPIC), addressed(to, None)
    assert (outcomes(app, app.sender(None), *messages), app.queue_names()) == (
        ["Accepted", "Accepted", "Released"],
        [],
    )


def test_first_message_declares_its_queue() -> None:
    app = Application()
    names = ["a", "b", "a", "/queues/c", "/queue/d", "b"]
    messages = [addressed(to, QUEUE) for to in names] + [addressed("e", TEMPORARY_QUEUE)]
    expected = ["Accepted", "Accepted", "Accepted", "Released", "Accepted", "Accepted", "Released"]
    assert (outcomes(app, app.sender(None), *messages), app.queue_names()) == (expected, ["a", "b", "d"])
    assert values(app.receiver("a")) == ["a", "a"]


def test_queue_is_declared_again_after_its_deletion() -> None:
    app = Application()
    sender = app.sender(None)
    for _ in range(2):
        assert outcomes(app, sender, addressed("q", QUEUE, delay=0)) == ["Accepted"]
        assert app.request("DELETE", "/queues/q")[1]["message_count"] == 1


def test_refused_declaration_rejects_only_its_messages() -> None:
    admin = Application()
    receiver, app = admin.receiver("old"), admin.restricted(write=".*")
    messages = [addressed(to, QUEUE) for to in ("old", "new", "new", "old", "/queues/none")]
    expected = ["Accepted", *["amqp:unauthorized-access"] * 2, "Accepted", "Released"]
    assert outcomes(app, app.sender(None), *messages) == expected
    assert (values(receiver), app.queue_names()) == (["old", "old"], ["old"])


def test_user_who_may_not_write_declares_nothing() -> None:
    app = Application().restricted(configure=".*")
    assert outcomes(app, app.sender(None), addressed("q", QUEUE)) == ["amqp:unauthorized-access"]
    assert app.queue_names() == []


def test_refused_declaration_ends_the_link_of_settled_messages() -> None:
    app = Application()
    sender = app.sender(None, snd_settle_mode=p.SEND_SETTLED)
    for to in ("q", "amq.reserved"):
        sender.send(addressed(to, QUEUE), settled=True)
    app.flush()
    assert (refusal(sender), values(app.receiver("q"))) == ("unauthorized-access", ["q"])


@pytest.mark.parametrize("header", [Header(), Header(durable=True)])
def test_message_without_a_priority_has_4(header: Header) -> None:
    app = Application()
    app.request("PUT", "/queues/q", {"arguments": {"x-max-priority": 9}})
    headers = {
        0: Header(priority=Ubyte(0)),
        3: Header(priority=Ubyte(3)),
        4: header,
        5: Header(priority=Ubyte(5)),
    }
    outcomes(app, app.sender("q"), *[Message(each, body=value_body(key)) for key, each in headers.items()])
    receiver = app.receiver("q")
    assert values(receiver) == [5, 4, 3, 0]
    assert [each.message.header.priority for each in receiver.deliveries] == [5, None, 3, 0]


@pytest.mark.parametrize("first", [{}, {"x-max-priority": 9}])
@pytest.mark.parametrize("body", [value_body(b"none"), data_body(b"none")])
def test_default_priority_outlasts_a_detour_of_dead_letters(body: Any, first: dict[str, int]) -> None:
    app = Application()
    app.request("PUT", "/queues/c", {"arguments": {"x-max-priority": 9}})
    for name, target, more in (("a", "b", first), ("b", "c", {})):
        onward = {"x-max-length": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": target}
        app.request("PUT", f"/queues/{name}", {"arguments": onward | more})
    outcomes(app, app.sender("c"), *[Message(Header(priority=Ubyte(each)), body=body) for each in (3, 5)])
    outcomes(app, app.sender("a"), Message(body=body))
    app.broker.pass_time(1000)
    assert [each.message.header.priority for each in app.receiver("c").deliveries] == [5, None, 3]


def test_temporary_topic_reaches_no_wildcard() -> None:
    """The ordinary key comes first, so that its route is cached."""
    app = Application()
    wildcards = [app.receiver(topic(pattern)) for pattern in ("#", "amq.#", "*.*.*")]
    creator = app.sender(p.Target(dynamic=True, capabilities=("temporary-topic",)))
    address, anonymous = terminus(creator).address, app.sender(None)
    outcomes(app, anonymous, addressed("amq.a.b", TOPIC), addressed(address, TEMPORARY_TOPIC))
    requester = app.receiver(p.Source(address, capabilities=("temporary-topic",)))
    copied = addressed("amq.a.b", TOPIC, cc=[address.removeprefix("/topic/")])
    outcomes(app, anonymous, addressed(address, TEMPORARY_TOPIC), copied)
    app.send(creator, "by its link")
    assert values(requester) == [address, "amq.a.b", "by its link"]
    assert list(map(values, wildcards)) == [["amq.a.b"] * 2] * 3


def test_group_id_is_the_key_of_an_ordered_queue() -> None:
    app = Application()
    app.request("PUT", "/queues/q", {"arguments": {"x-order-by": "group-id"}})
    sender = app.sender("q")
    for name in ("a1", "a2", "b1"):
        app.send(sender, name, group_id=name[0])
    receiver = app.receiver("q")
    assert values(receiver) == ["a1", "b1"]
    app.session.settle(receiver.deliveries[0].id)
    app.flush()
    assert values(receiver) == ["a1", "b1", "a2"]
