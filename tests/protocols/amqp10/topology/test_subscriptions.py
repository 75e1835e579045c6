"""Durable and shared subscriptions, with the frames that Qpid JMS sends."""

from dataclasses import replace
from itertools import product

import pytest

from node.broker.metadata import changes
from node.protocols.amqp10.session.subscriptions import queue_name
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.types import Symbol
from tests.protocols.amqp10.client import Link
from tests.protocols.amqp10.session.simulated import Site, numbered, numbers
from tests.protocols.amqp10.topology.application import Application, refusal, terminus, values

QUEUE = "jms-subscription:test:s"
VOLATILE = p.Source("t", capabilities=("topic", "shared"))


def durable(topic: str = "t", *capabilities: str) -> p.Source:
    return p.Source(topic, 2, "never", distribution_mode="copy", capabilities=("topic", *capabilities))


def leave(app: Application, link: Link, *, closed: bool = False) -> str | None:
    link.detach(closed=closed)
    app.flush()
    assert link.detached
    return refusal(link)


def unsubscribe(app: Application) -> str | None:
    return leave(app, app.receiver(None, name="s"), closed=True)


def kept(app: Application) -> list[str]:
    return values(Application(app.broker).receiver(durable(), name="s"))


@pytest.fixture
def app() -> Application:
    """Its subscription `s` has no consumer, and one message."""
    app = Application()
    leave(app, app.receiver(durable(), name="s"))
    app.send(app.sender("/topic/t"), "a")
    return app


@pytest.mark.parametrize("end", ["detach", "its error", "our error", "end", "close"])
def test_subscription_outlives_its_link(app: Application, end: str) -> None:
    link = app.receiver(durable(), name="s", max_message_size=1 if end == "our error" else None)
    if end == "its error":
        link.is_detaching = True
        app.session.write(p.Detach(link.attach.handle, True, p.Error("amqp:internal-error")))
    {"end": app.session.end, "close": app.client.close}.get(end, lambda: link.detach(closed=False))()
    app.flush()
    assert (app.queue_names(), kept(app)) == ([QUEUE], ["a"])


def test_lookup_resumes_and_its_close_unsubscribes_once(app: Application) -> None:
    link = app.receiver(None, name="s")
    assert (terminus(link).address, values(link)) == ("/topic/t", ["a"])
    assert (leave(app, link, closed=True), app.queue_names(), unsubscribe(app)) == (None, [], "not-found")
    assert not any(machine.live() for machine in app.broker.machines.values())


def test_subscription_in_use_is_not_taken_changed_or_deleted(app: Application) -> None:
    link, other = app.receiver(durable(), name="s"), Application(app.broker)
    for source in (durable(), durable("t", "shared"), durable("u"), None):
        assert refusal(other.receiver(source, name="s")) == "resource-locked"
    assert app.send(app.sender("/topic/u"), "b") == p.RELEASED
    assert (leave(app, link), unsubscribe(other), app.queue_names()) == (None, None, [])


def test_other_topic_replaces_the_subscription(app: Application) -> None:
    link = app.receiver(durable("u"), name="s")
    for topic in "tu":
        app.send(app.sender(f"/topic/{topic}"), topic)
    assert values(link) == ["u"]


@pytest.mark.parametrize(
    ("source", "condition"),
    [
        (durable("/exchange/none/u"), "not-found"),
        (durable("secret"), "unauthorized-access"),
        (replace(durable("u"), filter={Symbol("jms-selector"): "a = 1"}), "not-implemented"),
        (replace(durable("u"), filter={Symbol("rabbitmq:stream-filter"): "a"}), "not-implemented"),
    ],
)
def test_refusal_deletes_and_declares_nothing(app: Application, source: p.Source, condition: str) -> None:
    app.broker.submit_elsewhere(0, changes.set_topic_permission(0, "guest", "/", "amq.topic", ".*", "^.$"))
    app.broker.run()
    assert [refusal(app.receiver(source, name=name)) for name in ("s", "new")] == [condition] * 2
    assert (app.queue_names(), kept(app)) == ([QUEUE], ["a"])


def test_client_id_gives_no_permission(app: Application) -> None:
    own = "^(amq.topic$|jms-subscription:u:)"
    other = app.restricted(own, own, own)
    for source, name in product((durable(), durable("u"), None), ("s", "missing")):
        assert refusal(other.receiver(source, name=name)) == "unauthorized-access"
    assert kept(app) == ["a"]


def test_only_resuming_needs_no_permission_to_configure(app: Application) -> None:
    other = app.restricted(write=".*", read=".*")
    assert unsubscribe(other) == refusal(other.receiver(durable("u"), name="s")) == "unauthorized-access"
    assert values(other.receiver(durable(), name="s")) == ["a"]


def test_forbidden_topic_ends_the_link_and_keeps_the_queue(app: Application) -> None:
    link = app.receiver(durable(), name="s")
    app.broker.submit_elsewhere(0, changes.set_topic_permission(0, "guest", "/", "amq.topic", ".*", "^u$"))
    app.broker.run()
    assert (unsubscribe(app), refusal(link), app.queue_names()) == (*["unauthorized-access"] * 2, [QUEUE])


def test_operator_may_declare_the_queue_and_add_bindings() -> None:
    app = Application()
    app.request("PUT", f"/queues/{QUEUE}", {"arguments": {"x-max-length": 5}})
    leave(app, app.receiver(durable(), name="s"))
    app.request("POST", "/bindings", {"source": "amq.fanout", "destination_queue": QUEUE})
    app.send(app.sender("/exchanges/amq.fanout"), "a")
    assert kept(app) == ["a"]


def test_volatile_subscription_is_another_one_and_ends_with_its_last_consumer(app: Application) -> None:
    links = [app.receiver(VOLATILE, name=f"s|volatile{number}") for number in (1, 2)]
    for value in "bc":
        app.send(app.sender("/topic/t"), value)
    assert sorted(map(values, links)) == [["b"], ["c"]]
    assert [(leave(app, each, closed=True), len(app.queue_names())) for each in links] == [
        (None, 2),
        (None, 1),
    ]


def test_names_are_distinct_and_fit() -> None:
    texts = ["", "%", "a", "a:", ":a", "a%3A", "a\n", "a|b", "é" * 200, "é" * 201, "a" * 236, "a" * 237]
    cases = list(product([None, *texts], texts, (False, True)))
    names = {queue_name(client, name, is_durable=is_durable) for client, name, is_durable in cases}
    assert (len(names), max(len(each.encode()) for each in names)) == (len(cases), 255)
    app = Application()
    assert [refusal(app.receiver(durable(), name=each)) for each in texts] == [None] * len(app.queue_names())


def test_global_name_is_shared_across_clients_and_nodes() -> None:
    site = Site(3)
    sessions = [site.session(node, container_id=f"c{node}") for node in (1, 2)]
    links = [each.receiver(durable("t", "shared", "global"), 1, name="s|global") for each in sessions]
    own = [each.receiver(durable("t", "shared"), 2, name="s") for each in sessions]
    site.until(lambda: all(each.attached for each in links + own))
    site.outcomes(site.sender("/topic/t"), numbered(0), numbered(1))
    site.until(lambda: sorted(map(numbers, links + own)) == [[0], [0, 1], [0, 1], [1]])
    links[0].detach()
    site.until(lambda: refusal(links[0]) == "resource-locked")
    links[1].detach(closed=False)
    lookup = site.receiver(0, None, name="s|global", desired_capabilities=("shared", "global"))
    lookup.detach()
    site.until(lambda: lookup.detached)
    assert (refusal(lookup), site.core.metadata.topology.queue("/", "jms-subscription::s")) == (None, None)


@pytest.mark.parametrize("node", [1, 2, 3])
def test_subscriber_resumes_in_order_when_its_node_is_killed(node: int) -> None:
    site, other = Site(3), node % 3 + 1
    site.receiver(1, durable(), site.session(node), name="s")
    site.outcomes(site.sender("/topic/t"), numbered(0), numbered(1))
    assert refusal(site.receiver(5, durable(), site.session(other), name="s")) == "resource-locked"
    site.crash(node)
    link = site.receiver(5, durable(), site.session(other), name="s")
    site.until(lambda: numbers(link) == [0, 1])


@pytest.mark.parametrize("source", [VOLATILE, pytest.param(durable(), marks=pytest.mark.long)])
def test_link_that_follows_a_close_at_once_gets_a_new_subscription(source: p.Source) -> None:
    site = Site(3)
    for pause_ms in range(8):
        old = site.receiver(0, source, name=f"s{pause_ms}")
        if source is not VOLATILE:
            old.detach()
            site.wait(pause_ms)
        new = old.session.receiver(source, 1, name=old.attach.name + "|2" * (source is VOLATILE))
        site.wait(pause_ms)
        old.detach()
        site.wait(200)
        site.outcomes(site.sender("/topic/t"), numbered(0))
        site.wait()
        assert (refusal(new), numbers(new)) == (None, [0])


@pytest.mark.parametrize(("client", "is_kept"), [("QpidJMS", True), ("other", False)])
def test_closing_a_link_with_a_source_unsubscribes_except_for_qpid_jms(client: str, is_kept: bool) -> None:
    site = Site()
    link = site.receiver(0, durable(), site.session(properties={"product": client}), name="s")
    link.detach()
    link.session.client.close()
    site.until(lambda: link.session.client.closed)
    assert (site.core.metadata.topology.queue("/", QUEUE) is not None) == is_kept


def test_durable_source_at_a_queue_is_no_subscription() -> None:
    app = Application()
    link = app.receiver(p.Source("q", 2, "never"), name="s")
    assert (leave(app, link, closed=True), app.queue_names()) == (None, ["q"])


def test_refused_unsubscribe_can_be_repeated(app: Application) -> None:
    assert unsubscribe(app.restricted(read=".*")) == "unauthorized-access"
    assert (unsubscribe(app), kept(app)) == (None, [])


def test_subscription_outlives_a_restart_of_its_only_node() -> None:
    site = Site()
    site.receiver(1, durable(), name="s")
    site.outcomes(site.sender("/topic/t"), numbered(0))
    site.crash(1)
    site.world.start(1)
    site.wait(3000)
    assert numbers(site.receiver(1, durable(), name="s")) == [0]
