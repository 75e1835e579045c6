"""Dead letters without a route: which of them wait, which queues get them, and what their wait costs."""

from itertools import pairwise
from typing import Any

import pytest

from node.broker.metadata import changes
from node.broker.queues import commands
from node.broker.queues.commands.framing import CommandKind
from node.broker.queues.state.waiting_letters import Obstacle
from node.broker.version import Behaviour
from node.protocols.amqp091.wire import methods as m
from node.session.forwarding import route_samples
from node.session.forwarding.dead_letter_routing import DeadLetterRouter
from node.session.forwarding.route_samples import RouteSamples
from node.session.forwarding.route_watch import BINDING_GRACE_MS
from tests.session.forwarding.letter_scene import FAR, NEAR, SOURCE, Scene

TEMPORARY: dict[str, dict[str, Any]] = {
    "exclusive": {"exclusive": True},
    "auto-delete": {"durable": True, "auto_delete": True},
    "expiring": {"durable": True, "arguments": {"x-expires": 600_000}},
}


def _watch(scene: Scene, key: str, kind: str = "exclusive", name: str = "watcher") -> None:
    scene.client.call(m.QueueDeclare(queue=name, **TEMPORARY[kind]), m.QueueDeclareOk)
    scene.client.call(m.QueueBind(queue=name, exchange="dead", routing_key=key), m.QueueBindOk)


def _declare_exchange(scene: Scene, name: str, kind: str, alternate: str | None = None) -> None:
    arguments = {} if alternate is None else {"alternate-exchange": alternate}
    scene.client.call(m.ExchangeDeclare(exchange=name, type=kind, arguments=arguments), m.ExchangeDeclareOk)


def _bind_to(scene: Scene, exchange: str) -> None:
    scene.declare(FAR)
    scene.client.call(m.QueueBind(queue=FAR, exchange=exchange), m.QueueBindOk)


def _outlast_grace(scene: Scene) -> None:
    scene.broker.tick(100)
    scene.broker.tick(BINDING_GRACE_MS + 100)


# --- which letters wait ---


def test_expired_letter_without_a_binding_is_dropped_and_a_rejected_one_waits() -> None:
    scene = Scene()
    scene.expire(FAR, b"expired")
    scene.reject(FAR, b"rejected")
    assert scene.fates() == {"unroutable": 1}
    _outlast_grace(scene)
    scene.bind(FAR)
    assert scene.drain(FAR) == [b"rejected"]


def test_what_a_length_limit_pushes_out_is_dropped_without_a_binding() -> None:
    scene = Scene(max_length=1)
    scene.client.publish(SOURCE, b"1", b"2", b"3")
    assert (scene.fates(), scene.waiting()) == ({"unroutable": 2}, [])


@pytest.mark.parametrize(
    "route", [{}, {"dead_letter_routing_key": "unbound"}], ids=["no binding", "fixed key"]
)
def test_letters_that_no_binding_can_match_are_dropped_unread(
    route: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    scene = Scene(max_length=1, **route)
    if route:
        scene.bind(FAR)
    read, prepare = [], DeadLetterRouter.prepare
    monkeypatch.setattr(DeadLetterRouter, "prepare", lambda *given: read.append(1) or prepare(*given))
    scene.client.publish(SOURCE, *[b"picture"] * 2000)
    assert scene.fates() == {"unroutable": 1999} and len(read) < 10


def test_unroutable_letter_takes_no_other_with_it() -> None:
    scene = Scene()
    scene.bind(FAR)
    scene.broker.held[scene.group] = None
    for key in ("nowhere", FAR, "nowhere"):
        scene.expire(key, key.encode())
    del scene.broker.held[scene.group]
    assert (scene.drain(FAR), scene.fates()) == ([FAR.encode()], {"unroutable": 2, "forwarded": 1})


def test_one_barrier_covers_all_letters_that_have_died_before_it(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene()
    barriers, barrier = [], scene.broker.barrier
    monkeypatch.setattr(scene.broker, "barrier", lambda request: barriers.append(1) or barrier(request))
    scene.broker.held[scene.group] = None
    for _ in range(20):
        scene.expire(FAR, b"expired")
    del scene.broker.held[scene.group]
    scene.broker.tick(100)
    assert (scene.fates(), len(barriers)) == ({"unroutable": 20}, 1)


def test_expired_letter_for_a_queue_that_ends_meanwhile_is_dropped() -> None:
    scene = Scene()
    scene.bind(FAR)
    target = scene.broker.metadata.topology.queue("/", FAR)
    assert target is not None
    scene.expire(FAR, b"first")
    scene.broker.submit_elsewhere(
        target.group, commands.delete_queue(0, target.uid, if_unused=False, if_empty=False)
    )
    scene.expire(FAR, b"too late")
    assert (scene.fates(), scene.waiting()) == ({"forwarded": 1, "unroutable": 1}, [])


def test_expired_letter_waits_for_the_queue_that_it_names() -> None:
    scene = Scene(dead_letter_exchange="")
    scene.expire(FAR, b"expired")
    _outlast_grace(scene)
    scene.declare(FAR)
    assert scene.drain(FAR) == [b"expired"]


def test_expired_letters_wait_for_their_exchange_and_for_each_binding_that_soon_follows() -> None:
    scene = Scene(exchange_type=None)
    for key in (NEAR, FAR):
        scene.expire(key, key.encode())
    _outlast_grace(scene)
    scene.declare_exchange("direct")
    for queue in (NEAR, FAR):
        scene.broker.tick(BINDING_GRACE_MS // 2)
        scene.bind(queue)
        assert scene.drain(queue) == [queue.encode()]


def test_expired_letters_that_wait_are_dropped_if_their_exchange_gets_no_binding() -> None:
    scene = Scene(exchange_type=None)
    scene.expire(FAR, b"1", b"2")
    scene.reject(FAR, b"rejected")
    scene.declare_exchange("direct")
    _outlast_grace(scene)
    assert (scene.fates(), scene.waiting()) == ({"unroutable": 2}, [(Obstacle.UNROUTABLE, 1)])


def test_expired_letters_stay_while_the_upgrade_is_held() -> None:
    scene = Scene(exchange_type=None)
    scene.expire(FAR, b"expired")
    scene.broker.metadata.version = Behaviour.RELEASE_1_3
    scene.declare_exchange("direct")
    _outlast_grace(scene)
    assert scene.waiting() == [(Obstacle.UNROUTABLE, 1)]
    scene.broker.metadata.version = Behaviour.RELEASE_1_4
    _outlast_grace(scene)
    assert scene.fates() == {"unroutable": 1} and scene.holds_nothing()


def test_at_least_once_drops_no_letter_as_unroutable() -> None:
    scene = Scene(dead_letter_strategy="at-least-once")
    scene.expire(FAR, b"expired")
    _outlast_grace(scene)
    scene.bind(FAR)
    assert scene.drain(FAR) == [b"expired"]


def test_expired_letter_waits_for_a_bound_queue_that_is_too_small() -> None:
    scene = Scene()
    scene.bind(FAR, {"x-max-length-bytes": 5, "x-overflow": "reject-publish"})
    scene.expire(FAR, b"far too large")
    _outlast_grace(scene)
    scene.broker.submit_elsewhere(0, changes.change_queue(0, "/", FAR, {"x-max-length-bytes": 50}))
    scene.broker.run()
    assert scene.waiting() != [(Obstacle.UNROUTABLE, 1)] and "unroutable" not in scene.fates()


# --- which queues get them ---


@pytest.mark.parametrize("kind", TEMPORARY)
def test_temporary_queue_gets_only_what_dies_while_it_is_bound(kind: str) -> None:
    scene = Scene("topic")
    for key in (NEAR, FAR):
        scene.reject(key, key.encode())
    _watch(scene, "#", kind)
    scene.reject("other", b"new")
    for queue in (NEAR, FAR):  # the first releases both letters
        scene.bind(queue)
        assert scene.drain(queue) == [queue.encode()]
    assert scene.take("watcher") == [b"new"]


@pytest.mark.parametrize("kind", TEMPORARY)
def test_at_least_once_goes_to_the_temporary_queue_that_it_names(kind: str) -> None:
    scene = Scene(dead_letter_exchange="", dead_letter_routing_key=FAR, dead_letter_strategy="at-least-once")
    scene.reject("key", b"job")
    scene.broker.tick(100)
    scene.client.call(m.QueueDeclare(queue=FAR, **TEMPORARY[kind]), m.QueueDeclareOk)
    assert scene.drain(FAR) == [b"job"]


@pytest.mark.parametrize("kind", ["auto-delete", "expiring"])
def test_at_least_once_goes_to_a_bound_temporary_queue_unless_it_is_exclusive(kind: str) -> None:
    scene = Scene(dead_letter_strategy="at-least-once")
    scene.reject(FAR, b"job")
    _watch(scene, FAR)
    scene.broker.tick(100)
    _watch(scene, FAR, kind, name=FAR)
    assert (scene.drain(FAR), scene.take("watcher")) == ([b"job"], [])


def test_queue_that_is_not_durable_lasts() -> None:
    scene = Scene(dead_letter_exchange="")
    scene.reject(FAR, b"job")
    scene.client.call(m.QueueDeclare(queue=FAR), m.QueueDeclareOk)
    assert scene.drain(FAR) == [b"job"]


def test_letters_of_a_deleted_target_go_to_no_temporary_queue() -> None:
    scene = Scene()
    scene.bind(FAR, {"x-max-length": 0, "x-overflow": "reject-publish"})
    scene.reject(FAR, b"job")
    _watch(scene, FAR)
    scene.client.call(m.QueueDelete(queue=FAR), m.QueueDeleteOk)
    assert scene.drain("watcher") == []
    scene.bind(FAR)
    assert scene.drain(FAR) == [b"job"]


def test_letter_that_has_waited_has_the_reason_of_its_death() -> None:
    scene = Scene()
    scene.reject(FAR, b"job")
    scene.bind(FAR)
    scene.client.send(1, m.BasicGet(queue=FAR))
    (got,) = scene.client.take()
    assert got.properties.headers["x-last-death-reason"] == "rejected"


# --- what ends the wait ---


@pytest.mark.parametrize("length", [1, 20])
def test_binding_behind_other_exchanges_ends_the_wait(length: int) -> None:
    scene = Scene("fanout")
    scene.reject("key", b"job")
    names = ["dead", *[f"hop {number}" for number in range(length)]]
    for source, destination in pairwise(names):
        _declare_exchange(scene, destination, "fanout")
        scene.client.call(m.ExchangeBind(destination=destination, source=source), m.ExchangeBindOk)
    _bind_to(scene, names[-1])
    assert scene.drain(FAR) == [b"job"]


def test_late_alternate_exchange_ends_the_wait() -> None:
    scene = Scene(exchange_type=None)
    _declare_exchange(scene, "dead", "direct", alternate="other")
    scene.reject("key", b"job")
    _declare_exchange(scene, "other", "fanout")
    _bind_to(scene, "other")
    assert scene.drain(FAR) == [b"job"]


def test_end_of_a_watcher_opens_the_way_to_the_alternate_exchange() -> None:
    scene = Scene(exchange_type=None)
    _declare_exchange(scene, "dead", "direct", alternate="other")
    scene.reject("key", b"job")
    _watch(scene, "key")
    _declare_exchange(scene, "other", "fanout")
    _bind_to(scene, "other")
    scene.client.call(m.QueueDelete(queue="watcher"), m.QueueDeleteOk)
    assert scene.drain(FAR) == [b"job"]


def test_binding_that_comes_while_a_letter_is_set_aside_ends_its_wait() -> None:
    scene = Scene()
    scene.reject("nowhere", b"keeps the watch asleep")
    scene.client.publish(FAR, b"job", exchange="amq.fanout")
    scene.client.send(1, m.BasicGet(queue=SOURCE))
    (got,) = scene.client.take()
    submit = scene.broker.submit

    def hold_back(group: int, parts: tuple[bytes, ...], **options: bool) -> None:
        if group == scene.group and parts[0][0] == CommandKind.SET_ASIDE_DEAD_LETTERS:
            scene.broker.held[group] = None
        submit(group, parts, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(scene.broker, "submit", hold_back)
        scene.client.send(1, m.BasicReject(delivery_tag=got.method.delivery_tag, requeue=False))
    scene.bind(FAR)
    del scene.broker.held[scene.group]
    assert scene.drain(FAR) == [b"job"]


def test_deletion_of_their_queue_ends_the_wait() -> None:
    scene = Scene()
    scene.reject(FAR, b"job")
    scene.client.call(m.QueueDelete(queue=SOURCE), m.QueueDeleteOk)
    scene.broker.tick(100)
    assert scene.holds_nothing() and not scene.broker.metadata.topology.on_opening


@pytest.mark.parametrize("route", [{}, {"dead_letter_exchange": "", "dead_letter_routing_key": FAR}])
def test_waiting_costs_nothing_until_the_exchange_changes(
    route: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    scene = Scene(**route)
    scene.reject(FAR, b"job")
    scene.broker.tick(100)
    looks, look = [], RouteSamples.look
    monkeypatch.setattr(RouteSamples, "look", lambda *given: looks.append(1) or look(*given))
    for kind in TEMPORARY:
        _watch(scene, FAR, kind)
        scene.client.call(m.QueueDelete(queue="watcher"), m.QueueDeleteOk)
    scene.declare(NEAR)
    _declare_exchange(scene, "other", "fanout")
    scene.client.call(m.QueueBind(queue=NEAR, exchange="other"), m.QueueBindOk)
    _outlast_grace(scene)
    assert not looks
    scene.bind(FAR)
    assert scene.take(FAR) == [b"job"]


def test_no_letter_is_read_while_the_exchange_leads_nowhere(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(route_samples, "SCAN_LETTERS_MAX", 1)
    reads, read_on = [], RouteSamples._read_on
    monkeypatch.setattr(RouteSamples, "_read_on", lambda *given: reads.append(1) or read_on(*given))
    scene = Scene()
    for key in ("a", "b", "c", FAR):
        scene.reject(key, key.encode())
    scene.broker.tick(1000)
    assert not reads
    scene.bind(FAR)
    assert (scene.take(FAR), scene.waiting()) == ([FAR.encode()], [(Obstacle.UNROUTABLE, 3)])
