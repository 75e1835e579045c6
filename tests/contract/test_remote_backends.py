"""Users whose logins and permissions a server decides. The server is a stand-in, in simulated time."""

import pytest

from cluster.cluster_time import TICK_MS
from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.session.access import remote_grant, revocation
from node.session.access.remote_grant import AccessQuestion
from tests.contract.broker import NONE, PASSWORD, USER, VHOST, Broker
from tests.contract.client import DONE, REFUSED, WAITING
from tests.contract.remote_backend import EVE, SECRET, URLS, Server, broker, server
from tests.node.parts import context_of

pytestmark = pytest.mark.rotates("dialect", 1)

__all__ = ["broker", "server"]

TTL_MS = 15_000


def eve(broker: Broker, name: str = ""):
    client = broker.attempt(EVE, SECRET, VHOST, name)
    broker.wait_until(lambda: client.outcome is not WAITING)
    return client


def kind_for(broker: Broker, kind: str) -> str:
    """A protocol without topics asks about the stream instead."""
    return kind if broker.dialect.has_topics or kind == "vhost" else "queue"


def done(broker: Broker, client):
    broker.wait_until(lambda: client.outcome is not WAITING)
    return client.outcome


def publish(broker: Broker, client, topic: str = "t"):
    client.publish(topic)
    return done(broker, client)


def subscribe(broker: Broker, client, topic: str = "t"):
    client.subscribe(topic)
    return done(broker, client)


def test_user_who_is_not_stored_publishes_and_subscribes(broker: Broker) -> None:
    subscriber, publisher = eve(broker), eve(broker)
    assert (subscribe(broker, subscriber), publish(broker, publisher)) == (DONE, DONE)
    broker.wait()
    assert subscriber.bodies == [b"x"]
    assert broker.attempt(EVE, "wrong").outcome is REFUSED


@pytest.mark.parametrize("kind", ["vhost", "exchange", "topic"])
def test_each_answer_counts(broker: Broker, server: Server, kind: str) -> None:
    witness, server.forbids = broker.subscriber(), lambda question: question.kind == kind_for(broker, kind)
    for act in (publish, subscribe):
        client = eve(broker)
        assert (client.outcome if kind == "vhost" else act(broker, client)) is REFUSED
    assert witness.messages == []


def test_stored_user_of_the_same_name_lends_nothing(broker: Broker, server: Server) -> None:
    server.forbids = lambda question: question.action == "write"
    client = broker.attempt(USER, SECRET)
    assert (done(broker, client), publish(broker, client)) == (DONE, REFUSED)
    assert broker.client(USER, PASSWORD).publish() is DONE


def test_stored_user_with_another_password_is_not_slowed_down(broker: Broker) -> None:
    assert [broker.attempt(USER, SECRET).outcome for _ in range(20)] == [DONE] * 20


def test_pair_takes_the_permissions_of_the_stored_user(start, server: Server) -> None:
    broker = start(auth_backends="http+internal", **URLS)
    assert [broker.attempt(*login).outcome for login in ((EVE, SECRET), (USER, PASSWORD))] == [REFUSED] * 2
    client = broker.client(USER, SECRET)
    assert client.publish() is DONE
    broker.permit(write=NONE)
    assert client.publish() is REFUSED
    assert not any(isinstance(each, AccessQuestion) for each in server.requests)


def test_pair_needs_both_to_accept_the_password(start, server: Server) -> None:
    broker = start(auth_backends="internal+http", **URLS)
    assert [broker.attempt(USER, each).outcome for each in (PASSWORD, SECRET)] == [REFUSED] * 2


def test_messages_keep_their_order_while_answers_are_awaited(
    broker: Broker, server: Server, monkeypatch
) -> None:
    monkeypatch.setattr(remote_grant, "CACHED_ANSWERS_MAX", 4)
    witness, client = broker.subscriber("t0"), eve(broker)
    for number in range(1, 10):
        assert witness.subscribe(f"t{number}") is DONE
    server.delay_s, bodies = 0.15, [b"%d" % number for number in range(30)]
    for number, body in enumerate(bodies):
        client.publish(f"t{number % 10}", body)
    assert done(broker, client) is DONE
    broker.wait()
    assert [body for body in witness.bodies if int(body) % 10 == 3] == [b"3", b"13", b"23"]
    assert sorted(witness.bodies) == sorted(bodies)


def test_what_a_client_has_sent_before_it_left_arrives(broker: Broker, server: Server) -> None:
    witness, client = broker.subscriber(), eve(broker)
    server.delay_s = 0.5
    assert client.publish() is WAITING
    client.hang_up()
    broker.wait_until(lambda: witness.bodies == [b"x"])


def test_answers_are_cached_across_connections(broker: Broker, server: Server) -> None:
    for _ in range(2):
        client = eve(broker, "same")
        assert [publish(broker, client) for _ in range(3)] == [DONE] * 3
        client.hang_up()
    assert 4 <= len(server.requests) == len(set(server.requests))


@pytest.mark.parametrize("ttl_ms", [0, TTL_MS])
def test_revocation_reaches_a_known_route(start, server: Server, ttl_ms: int) -> None:
    broker = start(auth_backends="internal,http", auth_cache_ttl_ms=ttl_ms, **URLS)
    witness, client = broker.subscriber(), eve(broker)
    assert [publish(broker, client) for _ in range(2)] == [DONE] * 2
    server.forbids = lambda question: question.kind == kind_for(broker, "topic")
    broker.wait(max(ttl_ms, 5_000) + 500)
    assert (publish(broker, client), len(witness.messages)) == (REFUSED, 2)


def test_running_subscription_ends_when_the_server_refuses_reading(
    broker: Broker, server: Server, sees
) -> None:
    client, publisher = eve(broker), broker.client()
    assert subscribe(broker, client) is DONE
    broker.wait(TTL_MS + 500)
    publisher.publish(body=b"still allowed")
    server.forbids = lambda question: question.action == "read"
    broker.wait(TTL_MS + 500)
    publisher.publish()
    assert client.bodies == [b"still allowed"]
    sees("a running subscription, after a server refuses read", client)


def test_running_subscription_ends_when_the_server_refuses_the_vhost(broker: Broker, server: Server) -> None:
    """A directory often decides nothing else."""
    server.open_kinds = frozenset({"queue", "exchange", "topic"})
    client = eve(broker)
    broker.wait(TTL_MS + 500)
    assert subscribe(broker, client) is DONE
    server.forbids = lambda _question: True
    broker.wait(TTL_MS + 500)
    assert not client.is_open


def test_server_is_asked_again_at_a_bounded_rate_and_only_for_subscribers(
    broker: Broker, server: Server, monkeypatch
) -> None:
    monkeypatch.setattr(revocation, "RECHECKS_PER_S_MAX", 1000 // TICK_MS)
    assert publish(broker, eve(broker)) is DONE
    clients = [eve(broker) for _ in range(3)]
    assert {subscribe(broker, client) for client in clients} == {DONE}
    frontend = broker.cores[1].frontend
    for session in frontend.sessions():
        session.grant.on_timer(0)
    waiting = context_of(frontend).readers.unconfirmed
    assert len(waiting) == 3
    frontend.tick()
    assert len(waiting) == 2


def test_revocation_by_a_slow_server_is_not_lost(start, server: Server) -> None:
    broker = start(auth_backends="internal,http", auth_cache_ttl_ms=0, **URLS)
    client = eve(broker)
    assert publish(broker, client) is DONE
    server.forbids, server.delay_s = lambda question: question.kind == kind_for(broker, "topic"), 1.0
    broker.wait(6_000)
    assert publish(broker, client) is DONE
    broker.wait(6_000)
    assert publish(broker, client) is REFUSED


@pytest.mark.each_choice
@pytest.mark.parametrize("fault", ["hangs", "fails"])
def test_bad_server_holds_nobody_who_is_in(broker: Broker, server: Server, fault: str) -> None:
    subscriber, publisher = eve(broker), eve(broker)
    assert (subscribe(broker, subscriber), publish(broker, publisher)) == (DONE, DONE)
    server.delay_s, server.is_failing = (3600, False) if fault == "hangs" else (0, True)
    newcomers = [broker.attempt(f"new{number}", SECRET) for number in range(10)]
    for _ in range(3):
        broker.wait(TTL_MS // 2)
        began_ms = broker.world.now_ms
        assert (publish(broker, publisher), broker.client().publish()) == (DONE, DONE)
        assert broker.world.now_ms - began_ms < 1000
    broker.wait()
    assert len(subscriber.messages) == 7 and {each.outcome for each in newcomers} == {REFUSED}
    assert publish(broker, publisher, "other") is REFUSED
    server.delay_s, server.is_failing = 0, False
    broker.wait(5_000)
    assert publish(broker, eve(broker), "other") is DONE


def test_message_that_nobody_has_decided_is_not_dropped_as_forbidden(start, server: Server) -> None:
    broker = start(auth_backends="http", mqtt_drop_forbidden=True, **URLS)
    client, server.is_failing = eve(broker), True
    assert publish(broker, client) is REFUSED


def test_stored_user_behind_a_dead_server_waits_only_at_first(start, server: Server) -> None:
    broker, server.delay_s = start(auth_backends="http,internal", **URLS), 3600
    waits_ms = []
    for _ in range(5):
        began_ms = broker.world.now_ms
        assert done(broker, broker.attempt()) is DONE
        waits_ms.append(broker.world.now_ms - began_ms)
    assert max(waits_ms[:3]) < 6000 and max(waits_ms[3:]) < 500


def test_guessing_is_limited_and_an_old_password_is_no_guess(broker: Broker, server: Server) -> None:
    assert {broker.attempt(EVE, "outdated").outcome for _ in range(20)} == {REFUSED}
    assert eve(broker).outcome is DONE
    server.requests.clear()
    assert {broker.attempt(EVE, f"guess{number}").outcome for number in range(30)} == {REFUSED}
    assert 9 <= len(server.requests) <= 15


@pytest.mark.parametrize("user", ["", " ", "a\nb", "x" * 256])
def test_name_that_no_user_could_have_is_not_asked_about(broker: Broker, server: Server, user: str) -> None:
    assert (broker.attempt(user, SECRET).outcome, server.requests) == (REFUSED, [])


def test_limits_and_the_deletion_of_the_vhost_hold(broker: Broker) -> None:
    broker.limit(Scope.VHOST, "max-connections", 1)
    client = eve(broker)
    assert (client.outcome, eve(broker).outcome) == (DONE, REFUSED)
    broker.change(changes.delete_vhost(0, VHOST))
    assert not client.is_open
