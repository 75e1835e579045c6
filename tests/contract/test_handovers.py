"""No client notices that its connection goes to another process, and no request is executed twice or not at all."""

from collections.abc import Callable

import pytest

from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.session.clients import handovers, opening
from tests.contract.broker import USER, VHOST, WITNESS
from tests.contract.client import DONE, REFUSED, WAITING, Client
from tests.contract.driver import Dialect
from tests.contract.drivers import as_params, dialects
from tests.contract.two_processes import FIRST, SECOND, TwoProcesses
from tests.node.parts import context_of
from tests.sim.cutovers import counts_of

pytestmark = pytest.mark.rotates("dialect", 1)

DIALECTS = [each for each in dialects() if each.protocol != "mqtt" or each.variant == "persistent"]
"""A clean session has no queue in a shard."""
EVERY_DIALECT = pytest.mark.rotates("dialect", len(DIALECTS))


@pytest.fixture(params=as_params(DIALECTS), ids=str)
def dialect(request: pytest.FixtureRequest) -> Dialect:
    return request.param


def only_in(*protocols: str) -> pytest.MarkDecorator:
    chosen = [each for each in DIALECTS if each.protocol in protocols]
    return pytest.mark.parametrize("dialect", as_params(chosen), ids=str)


def publisher_of(node: TwoProcesses, count: int = 1) -> Client:
    """It has logged in and published, as far as it was answered."""
    client = node.attempt()
    client.publish(count=count)
    return client


def stored(node: TwoProcesses, uid: int) -> int:
    node.wait()
    return counts_of(node, uid)[0]


@EVERY_DIALECT
def test_publisher_goes_to_its_queue_and_each_message_is_stored_once(node: TwoProcesses) -> None:
    store = node.add_store()
    client = publisher_of(node, count=3)
    assert (client.outcome, node.connections()) == (DONE, (0, 1))
    assert (client.publish(), client.seen, stored(node, store.uid)) == (DONE, "nothing", 4)


@EVERY_DIALECT
def test_subscriber_gets_its_messages_in_whichever_process_has_its_queue(node: TwoProcesses) -> None:
    subscriber = node.subscriber()
    has_own_queue = node.dialect.protocol in ("stomp", "amqp10") and node.dialect.variant != "durable"
    assert node.connections() == ((1, 0) if has_own_queue else (0, 1))
    assert node.client(WITNESS, node=SECOND).publish(body=b"1") is DONE
    subscriber.ack()
    assert (subscriber.bodies, subscriber.seen) == ([b"1"], "nothing")


def test_connection_is_counted_once_and_keeps_its_name(node: TwoProcesses) -> None:
    node.add_store()
    client = publisher_of(node)
    (session,) = node.cores[SECOND].frontend.sessions()
    name = node.shells[SECOND].listener.name_of(session.conn)
    assert (session.user, session.vhost, name) == (USER, VHOST, f"127.0.0.1:{client.port} -> 127.0.0.1:1")
    client.hang_up()
    churns = [core.frontend.counters.churn for core in node.cores.values()]
    assert (
        sum(each.connection_created for each in churns) == sum(each.connection_closed for each in churns) == 1
    )
    assert sum(each.channel_created - each.channel_closed for each in churns) == 0


def test_password_is_not_checked_again(node: TwoProcesses, monkeypatch: pytest.MonkeyPatch) -> None:
    node.add_store()
    monkeypatch.setattr(node.shells[SECOND].listener, "_check_login", pytest.fail)
    assert (publisher_of(node).outcome, node.connections()) == (DONE, (0, 1))


def test_client_stays_if_the_other_process_does_not_answer(node: TwoProcesses) -> None:
    store, node.is_held = node.add_store(), True
    client = publisher_of(node)
    assert (client.outcome, node.connections(), stored(node, store.uid)) == (WAITING, (1, 1), 0)
    node.give_up()
    node.wait()
    assert (client.outcome, node.connections(), stored(node, store.uid)) == (DONE, (1, 0), 1)


@only_in("amqp091", "amqp10", "stomp")
def test_message_of_a_client_that_breaks_off_is_stored_once(node: TwoProcesses) -> None:
    """A client of another protocol waits before its first message."""
    store, node.is_held = node.add_store(), True
    publisher_of(node).link.reset()
    node.wait()
    node.answer()
    assert (stored(node, store.uid), node.connections()) == (1, (0, 0))


def delete_user(node: TwoProcesses) -> None:
    node.change(changes.delete_user(0, USER))


def close_by_operator(node: TwoProcesses) -> None:
    node.cores[FIRST].frontend.close_all("closed")
    node.world.wake(node.world.nodes[FIRST])
    node.wait()


@pytest.mark.parametrize("close", [delete_user, close_by_operator])
def test_client_that_is_closed_meanwhile_does_not_go_on_elsewhere(
    node: TwoProcesses, close: Callable[[TwoProcesses], None], caplog: pytest.LogCaptureFixture
) -> None:
    store, node.is_held = node.add_store(), True
    client = publisher_of(node)
    close(node)
    node.answer()
    node.wait(5_000)
    assert (client.outcome, node.connections(), stored(node, store.uid)) == (REFUSED, (0, 0), 0)
    caplog.clear()


def test_permission_that_ends_meanwhile_holds_in_the_other_process(
    node: TwoProcesses, caplog: pytest.LogCaptureFixture
) -> None:
    store, node.is_held = node.add_store(), True
    client = publisher_of(node)
    node.permit(write="^$")
    node.answer()
    assert stored(node, store.uid) == 0
    assert (client.publish(), stored(node, store.uid)) == (REFUSED, 0)
    caplog.clear()


@only_in("amqp091")
def test_declarations_are_not_made_again(node: TwoProcesses, monkeypatch: pytest.MonkeyPatch) -> None:
    """The subscriptions of the other protocols declare in the same way."""
    offers = []
    monkeypatch.setattr(node, "offer", lambda *offer: offers.append(offer))
    client = node.client(USER, "right", VHOST, "c")
    assert client.subscribe() is WAITING
    topology = node.cores[FIRST].metadata.topology
    node.change(changes.unbind_queue(0, VHOST, "c-t", "amq.topic", "t", {}, 0))
    node.world.after(1, lambda: TwoProcesses.offer(node, *offers[0]))
    node.wait()
    assert (client.outcome, node.connections()) == (DONE, (0, 1))
    assert not topology.bindings_from(VHOST, "amq.topic")


def test_copy_that_would_answer_otherwise_is_discarded(
    node: TwoProcesses, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, offer = node.add_store(), node.offer

    def with_other_output(output, client) -> None:
        transcript = output.session.transcript
        changed = transcript._replace(output=transcript.output[:-1] + b"\xff")
        offer(output._replace(session=output.session._replace(transcript=changed)), client)

    monkeypatch.setattr(node, "offer", with_other_output)
    assert (publisher_of(node).outcome, node.connections(), stored(node, store.uid)) == (DONE, (1, 0), 1)


def test_client_stays_during_an_alarm(node: TwoProcesses) -> None:
    """A tunnel would read on, although the client is blocked."""
    store, node.is_held = node.add_store(), True
    client = publisher_of(node)
    pressure = context_of(node.cores[FIRST].frontend).pressure
    pressure.shortage = "low on memory"
    node.answer()
    pressure.shortage = None
    node.wait()
    assert (client.outcome, node.connections(), stored(node, store.uid)) == (DONE, (1, 0), 1)


def limit_connections(node: TwoProcesses, _patch: pytest.MonkeyPatch) -> None:
    node.limit(Scope.USER, "max-connections", 1)


def bind_events(node: TwoProcesses, _patch: pytest.MonkeyPatch) -> None:
    flags = {"durable": True, "exclusive": False, "auto_delete": False}
    node.change(
        changes.declare_queue(0, "/", "events", arguments={}, group=1, session=0, **flags),
        changes.bind_queue(0, "/", "events", "amq.rabbitmq.event", "#", {}, session=0),
    )


def drain_second(node: TwoProcesses, _patch: pytest.MonkeyPatch) -> None:
    node.cores[SECOND].frontend.set_retired(is_retired=True)


def crowd_second(_node: TwoProcesses, patch: pytest.MonkeyPatch) -> None:
    patch.setattr(handovers, "CROWD_MIN", -3)


def shorten_openings(_node: TwoProcesses, patch: pytest.MonkeyPatch) -> None:
    patch.setattr(opening, "OPENING_BYTES_MAX", 0)


@EVERY_DIALECT
@pytest.mark.each_choice
@pytest.mark.parametrize(
    "obstacle", [limit_connections, bind_events, drain_second, crowd_second, shorten_openings]
)
def test_client_that_cannot_go_works_where_it_is(
    node: TwoProcesses, obstacle: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    if obstacle is shorten_openings and node.dialect.protocol == "mqtt":
        pytest.skip("its first packet names its queue")
    store = node.add_store()
    obstacle(node, monkeypatch)
    assert (publisher_of(node).outcome, node.connections(), stored(node, store.uid)) == (DONE, (1, 0), 1)
    assert node.cores[FIRST].frontend.sessions()[0].opening is None
