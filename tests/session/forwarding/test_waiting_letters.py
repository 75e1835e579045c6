"""Dead letters that cannot go wait, let others pass, and arrive once when they can."""

from typing import Any

import pytest

from node.broker.queues import commands
from node.broker.queues.state import dead_letter_outbox, waiting_letters
from node.broker.queues.state.waiting_letters import Obstacle
from node.protocols.amqp091.wire import methods as m
from node.session.forwarding import route_samples
from node.session.forwarding.dead_letter_routing import DeadLetterRouter
from node.session.forwarding.dead_letter_windows import AWAY_MS
from tests.session.forwarding.letter_scene import FAR, HOLDS_ONE, NEAR, SOURCE, Scene


def _numbers(count: int) -> list[bytes]:
    return [b"%d" % number for number in range(count)]


def test_letters_wait_for_a_missing_exchange_and_then_for_its_binding() -> None:
    scene = Scene(exchange_type=None)
    scene.reject(FAR, b"1", b"2")
    scene.declare_exchange("direct")
    assert scene.waiting() == [(Obstacle.UNROUTABLE, 2)]
    scene.bind(FAR)
    scene.reject(FAR, b"3")
    assert scene.take(FAR) == [b"1", b"2", b"3"]
    assert scene.fates() == {"forwarded": 3} and scene.holds_nothing()


@pytest.mark.parametrize("strategy", [{}, {"dead_letter_strategy": "at-least-once"}])
def test_unroutable_letter_holds_up_no_other(strategy: dict[str, str]) -> None:
    scene = Scene(**strategy)
    scene.bind(FAR)
    scene.reject("nowhere", b"stranded")
    scene.reject(FAR, b"passes")
    assert scene.take(FAR) == [b"passes"]
    scene.bind(FAR, key="nowhere")
    assert scene.drain(FAR) == [b"stranded"]


def test_binding_for_some_letters_leaves_the_others_waiting() -> None:
    scene = Scene()
    for key in (FAR, NEAR, FAR, NEAR):
        scene.reject(key, key.encode())
    scene.bind(NEAR)
    assert scene.drain(NEAR) == [NEAR.encode()] * 2
    assert scene.waiting() == [(Obstacle.UNROUTABLE, 2)]


def test_letter_is_found_among_more_routes_than_are_sampled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(route_samples, "SAMPLES_MAX", 2)
    scene = Scene()
    scene.bind(NEAR)
    for key in ("a", "b", "c", FAR):
        scene.reject(key, key.encode())
    scene.drain(SOURCE)
    scene.bind(FAR)
    assert scene.drain(FAR) == [FAR.encode()]


def test_letters_with_one_key_are_told_apart_by_a_later_headers_exchange() -> None:
    scene = Scene(exchange_type=None)
    for kind in ("a", "b"):
        scene.reject("key", kind.encode(), headers={"kind": kind})
    scene.drain(SOURCE)
    scene.declare_exchange("headers")
    scene.declare(FAR)
    scene.client.call(m.QueueBind(queue=FAR, exchange="dead", arguments={"kind": "b"}), m.QueueBindOk)
    assert scene.drain(FAR) == [b"b"]


def test_full_target_holds_up_only_its_own_letters_and_gets_them_in_order() -> None:
    scene = Scene()
    scene.bind(FAR, HOLDS_ONE)
    scene.bind(NEAR)
    scene.reject(FAR, *_numbers(5))
    scene.reject(NEAR, b"passes")
    assert scene.take(NEAR) == [b"passes"]
    assert scene.waiting() == [(Obstacle.TARGET_FULL, 4)]
    assert scene.drain(FAR) == _numbers(5)
    assert scene.holds_nothing()


@pytest.mark.parametrize("other", [NEAR, "other"])
def test_other_queue_of_a_fanout_gets_each_letter_once_while_one_is_full(other: str) -> None:
    scene = Scene("fanout")
    scene.bind(FAR, HOLDS_ONE)
    scene.bind(other)
    scene.reject("key", *_numbers(5))
    assert scene.drain(other) == _numbers(5)
    assert scene.drain(FAR) == _numbers(5)
    assert scene.take(other) == [] and scene.fates() == {"forwarded": 5}


def test_letter_that_its_target_can_never_hold_lets_smaller_ones_pass() -> None:
    scene = Scene()
    scene.bind(FAR, {"x-max-length-bytes": 5, "x-overflow": "reject-publish"})
    scene.reject(FAR, b"far too large", b"small")
    assert scene.drain(FAR) == [b"small"]
    assert scene.waiting() == [(Obstacle.UNROUTABLE, 1)]


def test_target_that_dead_letters_what_it_refuses_passes_each_letter_on_once() -> None:
    scene = Scene()
    scene.declare(NEAR)
    onward = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": NEAR}
    scene.bind(FAR, {"x-max-length": 1, "x-overflow": "reject-publish-dlx", **onward})
    scene.reject(FAR, *_numbers(3))
    assert (scene.drain(NEAR), scene.drain(FAR)) == ([b"1", b"2"], [b"0"])


def test_target_that_is_away_holds_up_no_other_and_gets_each_letter_once() -> None:
    scene = Scene()
    scene.bind(FAR)
    scene.bind(NEAR)
    far = scene.broker.place("/", FAR)
    scene.broker.held[far] = None
    scene.expire(FAR, *_numbers(600))
    scene.reject(NEAR, b"passes")
    scene.broker.tick(AWAY_MS)
    assert scene.take(NEAR) == [b"passes"]
    assert scene.waiting() == [(Obstacle.TARGET_AWAY, 600)]
    del scene.broker.held[far]
    assert scene.drain(FAR) == _numbers(600)


def test_letters_go_to_the_queue_that_replaces_their_full_target() -> None:
    scene = Scene()
    scene.bind(FAR, HOLDS_ONE)
    scene.reject(FAR, *_numbers(3))
    scene.client.call(m.QueueDelete(queue=FAR), m.QueueDeleteOk)
    scene.drain(SOURCE)
    scene.bind(FAR)
    assert scene.drain(FAR) == [b"1", b"2"]


def test_deleting_one_full_queue_of_a_fanout_gives_the_other_no_duplicates() -> None:
    scene = Scene("fanout")
    scene.bind(FAR, HOLDS_ONE)
    scene.bind(NEAR)
    scene.reject("key", *_numbers(4))
    scene.drain(SOURCE)
    scene.client.call(m.QueueDelete(queue=FAR), m.QueueDeleteOk)
    assert scene.drain(NEAR) == _numbers(4) and scene.holds_nothing()


def _with_both_kinds_waiting(**arguments: Any) -> Scene:
    scene = Scene(**arguments)
    scene.bind(FAR, {**HOLDS_ONE, "x-max-length": 0})
    scene.reject(FAR, b"refused")
    scene.reject("nowhere", b"unroutable")
    return scene


def test_waiting_letters_follow_a_new_route() -> None:
    scene = _with_both_kinds_waiting()
    scene.declare(NEAR)
    scene.change(dead_letter_exchange="", dead_letter_routing_key=NEAR)
    assert sorted(scene.drain(NEAR)) == [b"refused", b"unroutable"]


def test_at_most_once_discards_what_waits() -> None:
    scene = _with_both_kinds_waiting()
    scene.change(dead_letter_strategy="at-most-once")
    scene.drain(SOURCE)
    assert scene.fates() == {"unroutable": 1, "target_refused": 1} and scene.holds_nothing()


def test_purge_discards_what_waits() -> None:
    scene = _with_both_kinds_waiting()
    scene.client.call(m.QueuePurge(queue=SOURCE), m.QueuePurgeOk)
    assert scene.fates() == {"abandoned": 2} and scene.holds_nothing()


@pytest.mark.parametrize(("end", "fates"), [(1, {}), (1 << 60, {"abandoned": 2})])
def test_bounded_purge_discards_only_letters_from_before_its_end(end: int, fates: dict[str, int]) -> None:
    scene = _with_both_kinds_waiting()
    scene.broker.submit_elsewhere(scene.group, commands.purge(0, scene.uid, commands.PurgeBound(0, end, 0)))
    scene.broker.run()
    assert scene.fates() == fates


def test_queue_with_waiting_letters_is_not_empty() -> None:
    scene = _with_both_kinds_waiting()
    closed = scene.client.call(m.QueueDelete(queue=SOURCE, if_empty=True), m.ChannelClose)
    assert closed.reply_code == 406


def test_letters_of_a_deleted_queue_still_reach_their_full_target() -> None:
    scene = Scene()
    scene.bind(FAR, HOLDS_ONE)
    scene.reject(FAR, *_numbers(3))
    scene.client.call(m.QueueDelete(queue=SOURCE), m.QueueDeleteOk)
    assert scene.drain(FAR) == _numbers(3) and scene.holds_nothing()


def test_waiting_letters_take_no_room_of_live_messages() -> None:
    scene = _with_both_kinds_waiting(max_length=2, overflow="reject-publish")
    scene.client.publish(SOURCE, b"1", b"2")
    assert scene.take(SOURCE) == [b"1", b"2"]


@pytest.mark.parametrize(("bound", "value"), [("WAITING_MAX", 3), ("WAITING_BYTES_MAX", 3)])
def test_at_the_bound_only_the_oldest_expired_letters_go(
    bound: str, value: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waiting_letters, bound, value)
    scene = Scene(exchange_type=None)
    scene.reject(FAR, *[b"r"] * 4)
    scene.expire(FAR, *_numbers(5))
    assert scene.fates() == {"waiting_limit": 2} and not scene.machine.holds_up_publishers(scene.uid)
    scene.declare_exchange("direct")
    scene.bind(FAR)
    assert scene.drain(FAR) == [*[b"r"] * 4, b"2", b"3", b"4"]


def test_at_least_once_drops_nothing_at_the_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting_letters, "WAITING_MAX", 3)
    scene = Scene(dead_letter_strategy="at-least-once")
    scene.expire(FAR, *_numbers(5))
    assert scene.machine.holds_up_publishers(scene.uid)
    scene.bind(FAR)
    assert scene.drain(FAR) == _numbers(5)


def test_failed_letters_beyond_the_bound_let_others_pass_a_target_that_is_away(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(waiting_letters, "WAITING_MAX", 2)
    scene = Scene()
    scene.bind(FAR)
    scene.bind(NEAR)
    scene.broker.held[scene.broker.place("/", FAR)] = None
    scene.reject(FAR, *_numbers(3))
    scene.broker.tick(AWAY_MS)
    scene.reject(FAR, b"one more")
    scene.reject(NEAR, b"passes")
    assert scene.take(NEAR) == [b"passes"]


@pytest.mark.parametrize("is_replaced", [True, False])
def test_backlog_of_failed_letters_leaves_its_line_by_blocks(
    is_replaced: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dead_letter_outbox, "RUNS_PER_BLOCK", 4)
    scene = Scene("fanout")
    scene.bind(FAR, {**HOLDS_ONE, "x-max-length": 0})
    if not is_replaced:
        scene.bind(NEAR)
    scene.reject("key", *_numbers(21))
    scene.drain(SOURCE)
    taken, take = [], waiting_letters.WaitingLetters.take
    monkeypatch.setattr(
        waiting_letters.WaitingLetters, "take", lambda *given: taken.append(1) or take(*given)
    )
    scene.client.call(m.QueueDelete(queue=FAR), m.QueueDeleteOk)
    scene.bind(NEAR)
    assert scene.drain(NEAR) == _numbers(21) and scene.holds_nothing()
    assert len(taken) <= 2


def test_burst_for_a_target_that_fails_over_loses_nothing_to_the_bound(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(waiting_letters, "WAITING_MAX", 1100)
    scene = Scene()
    scene.bind(FAR)
    far = scene.broker.place("/", FAR)
    scene.broker.held[far] = None
    scene.expire(FAR, *_numbers(2000))
    scene.drain(SOURCE)
    del scene.broker.held[far]
    assert scene.drain(FAR) == _numbers(2000)


@pytest.mark.parametrize("key", [FAR, "nowhere"])
def test_work_does_not_grow_with_the_letters_that_wait(key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    routed, make_template = [], DeadLetterRouter.make_template
    monkeypatch.setattr(
        DeadLetterRouter, "make_template", lambda *given: routed.append(1) or make_template(*given)
    )

    def work_with(count: int) -> tuple[int, int]:
        scene = Scene(dead_letter_strategy="at-least-once")
        scene.bind(FAR, HOLDS_ONE)
        scene.expire(key, *_numbers(count))
        scene.drain(SOURCE)
        routed.clear()
        submitted = scene.broker.submitted
        for number in range(10):
            scene.declare(f"unrelated {number}")
            scene.broker.tick(5000)
        return len(routed), scene.broker.submitted - submitted

    assert work_with(2000) == work_with(5)
