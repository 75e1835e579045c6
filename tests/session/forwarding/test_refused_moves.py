"""A move pushes nothing out of its target. What that cannot store goes back to its place in the source.

No room is checked beforehand here, so each target is as one that publishers have filled since that check.
"""

from typing import Any

import pytest

from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.browse import START_POSITION, MessageState, cursor_after
from node.broker.queues.commands import MessageAction, MessageRange, waiting_letters
from node.broker.queues.state.books import LOSS_EXITS
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.forwarding.dead_letter_windows import AWAY_MS
from tests.broker.queues.whole_state import unbalanced
from tests.session.forwarding.letter_scene import FAR, NEAR, SOURCE, Scene

DEAD_LETTERS = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "overflow"}


class Moves(Scene):
    def fill(self, queue: str, bodies: bytes, **properties: Any) -> None:
        """Each byte is a message."""
        for body in _each(bodies):
            headers = {"x-deduplication-header": body.lower(), "key": body[0] % 2}
            self.client.publish(queue, body, properties=BasicProperties(headers=headers, **properties))

    def record(self, queue: str) -> QueueRecord:
        record = self.broker.metadata.topology.queue("/", queue)
        assert record is not None
        return record

    def move(self, target: str, positions: slice = slice(None)) -> None:
        runs = [
            run for step in self.machine.browse(self.uid, MessageState.READY, START_POSITION) for run in step
        ]
        places = [cursor_after(run, at)[3:] for run in runs for at in range(run.messages)]
        selection = [MessageRange(*place, 1) for place in places[positions]]
        uid = self.record(target).uid
        self.broker.submit_elsewhere(
            self.group, commands.message_op(0, self.uid, MessageAction.MOVE, uid, selection)
        )
        self.broker.run()

    def bodies(self, queue: str) -> bytes:
        assert not any(map(unbalanced, self.broker.machines.values()))
        return b"".join(self.take(queue))


def _each(bodies: bytes) -> list[bytes]:
    return [bytes([body]) for body in bodies]


@pytest.mark.parametrize("target", [NEAR, FAR])
@pytest.mark.parametrize("limit", ["x-max-length", "x-max-length-bytes"])
@pytest.mark.parametrize("overflow", ["drop-head", "reject-publish", "reject-publish-dlx"])
def test_what_does_not_fit_stays_in_the_source(target: str, limit: str, overflow: str) -> None:
    scene = Moves()
    scene.declare("overflow")
    scene.declare(target, {limit: 4, "x-overflow": overflow, **DEAD_LETTERS})
    scene.fill(target, b"12")
    scene.fill(SOURCE, b"abcdef")
    scene.move(target)
    assert [scene.bodies(each) for each in (target, SOURCE, "overflow")] == [b"12ab", b"cdef", b""]
    assert scene.fates() == {"transferred": 2, "taken_back": 4} and scene.holds_nothing()


@pytest.mark.parametrize(
    "arguments",
    [{}, {"order_by": "header:key"}, {"fair_by": "header:key"}, {"max_priority": 3}, {"message_ttl": 10**6}],
)
def test_refused_messages_return_to_their_places(arguments: dict[str, Any]) -> None:
    scene, untouched = Moves(**arguments), Moves(**arguments)
    scene.declare(FAR, {"x-max-length": 0})
    for each in (scene, untouched):
        each.fill(SOURCE, b"abcdefgh", priority=1)
    scene.move(FAR, slice(1, 7, 2))
    assert scene.fates() == {"taken_back": 3}
    assert scene.bodies(SOURCE) == untouched.bodies(SOURCE)
    assert scene.holds_nothing()


def test_redelivered_message_returns_to_the_front() -> None:
    scene = Moves()
    scene.declare(FAR, {"x-max-length": 0})
    scene.fill(SOURCE, b"abc")
    scene.client.send(1, m.BasicGet(queue=SOURCE))
    scene.client.send(1, m.BasicReject(delivery_tag=scene.client.take()[0].method.delivery_tag, requeue=True))
    scene.move(FAR, slice(2))
    assert scene.bodies(SOURCE) == b"abc"


def test_small_message_does_not_overtake_a_large_one() -> None:
    scene = Moves()
    scene.declare(FAR, {"x-max-length-bytes": 3})
    for body, priority in ((b"a", 1), (b"large", 2), (b"c", 3)):  # each priority is a batch of its own
        scene.client.publish(SOURCE, body, properties=BasicProperties(priority=priority))
    scene.move(FAR)
    assert (scene.take(FAR), scene.take(SOURCE)) == ([b"a"], [b"large", b"c"])


def test_next_move_finds_the_room_that_a_consumer_has_made() -> None:
    scene = Moves()
    scene.declare(FAR, {"x-max-length": 2})
    scene.fill(SOURCE, b"abcde")
    arrived = b""
    for _ in range(3):
        scene.move(FAR)
        arrived += scene.bodies(FAR)
    assert arrived == b"abcde" and scene.holds_nothing()


def test_unique_target_leaves_its_duplicates_in_the_source() -> None:
    scene = Moves()
    scene.declare(FAR, {"x-message-deduplication": True})
    scene.fill(FAR, b"B")
    scene.fill(SOURCE, b"abcAd")
    scene.move(FAR)
    assert (scene.bodies(FAR), scene.bodies(SOURCE)) == (b"Bacd", b"bA")


def test_target_that_would_expire_them_at_once_takes_none() -> None:
    scene = Moves()
    scene.declare(FAR, {"x-message-ttl": 0})
    scene.fill(SOURCE, b"ab")
    scene.move(FAR)
    assert scene.bodies(SOURCE) == b"ab"


def test_stream_keeps_its_oldest_messages() -> None:
    scene = Moves()
    scene.declare(FAR, {"x-queue-type": "stream", "x-max-length-bytes": 4})
    scene.fill(FAR, b"123")
    scene.fill(SOURCE, b"abc")
    scene.move(FAR)
    stream = scene.record(FAR)
    books = scene.broker.machines[stream.group].books(stream.uid)
    assert books is not None and (books.waiting, books.left) == (4, [])
    assert scene.bodies(SOURCE) == b"bc"


def test_messages_return_when_their_target_is_deleted_on_their_way() -> None:
    scene = Moves()
    scene.declare(FAR)
    scene.fill(SOURCE, b"abcd")
    target = scene.record(FAR)
    scene.record = lambda _: target  # type: ignore[method-assign,assignment]  # as a request that has looked it up
    scene.client.call(m.QueueDelete(queue=FAR), m.QueueDeleteOk)
    scene.move(FAR, slice(2))
    assert scene.bodies(SOURCE) == b"abcd"


def test_messages_that_have_waited_for_their_target_return_too() -> None:
    scene = Moves()
    scene.declare(FAR, {"x-max-length": 2})
    scene.fill(FAR, b"1")
    scene.fill(SOURCE, b"abcd")
    group = scene.record(FAR).group
    scene.broker.held[group] = None
    scene.move(FAR, slice(3))
    for _ in range(3):
        scene.broker.tick(AWAY_MS)
    assert [count for _, count in scene.waiting()] == [3]
    scene.broker.held.clear()
    for _ in range(5):
        scene.broker.tick(1000)
    assert (scene.bodies(FAR), scene.bodies(SOURCE)) == (b"1a", b"bcd")
    outbox = scene.machine.stored_queues()[scene.uid].outbox
    assert [outbox.count_taken_back(number, number) for number in (1, 2, 3)] == [0, 1, 1]


def test_messages_count_as_taken_back_if_their_target_is_deleted_while_they_wait() -> None:
    scene = Moves()
    scene.declare(FAR)
    scene.fill(SOURCE, b"abcd")
    target = scene.record(FAR)
    scene.broker.held[target.group] = None
    scene.move(FAR, slice(3))
    for _ in range(3):
        scene.broker.tick(AWAY_MS)
    scene.broker.submit_elsewhere(scene.group, waiting_letters.release(scene.uid, target.uid))
    scene.broker.run()
    assert scene.machine.stored_queues()[scene.uid].outbox.count_taken_back(1, 3) == 3


def test_deleted_source_offers_them_until_they_fit() -> None:
    scene = Moves()
    scene.declare(FAR, {"x-max-length": 1})
    scene.fill(SOURCE, b"abc")
    group = scene.record(FAR).group
    scene.broker.held[group] = None
    scene.move(FAR)
    scene.client.call(m.QueueDelete(queue=SOURCE), m.QueueDeleteOk)
    scene.broker.held.clear()
    assert scene.drain(FAR) == _each(b"abc")
    books = scene.broker.machines[group].books(scene.record(FAR).uid)
    assert books is not None and not books.by_reason(LOSS_EXITS)
