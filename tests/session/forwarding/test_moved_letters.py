"""Waiting dead letters are moved or removed while their leader offers them to their targets."""

from collections.abc import Callable

import pytest

from node.broker.argument_tables import encode_table
from node.broker.queues import commands
from node.broker.queues.browse import START_POSITION, MessageState, cursor_after
from node.broker.queues.commands import MessageAction, MessageRange
from node.broker.queues.commands.admin import WAITING_LETTERS
from node.protocols.amqp091.wire import methods as m
from node.session.forwarding.dead_letter_windows import AWAY_MS
from tests.broker.queues.whole_state import unbalanced
from tests.session.forwarding.letter_scene import FAR, HOLDS_ONE, NEAR, SOURCE, Scene

BODIES = [b"a", b"b", b"c", b"d", b"e"]


class Selections(Scene):
    def place_of(self, queue: str) -> tuple[int, int]:
        record = self.broker.metadata.topology.queue("/", queue)
        assert record is not None
        return record.uid, record.group

    def take_waiting(self, positions: slice, *, to: str | None = None) -> None:
        """Move some of the letters that wait, or without a target remove them."""
        steps = self.machine.browse(self.uid, MessageState.WAITING, START_POSITION)
        places = [cursor_after(run, at)[3:] for step in steps for run in step for at in range(run.messages)]
        selection = [MessageRange(*place, 1, WAITING_LETTERS) for place in places[positions]]
        action, uid = (MessageAction.MOVE, self.place_of(to)[0]) if to else (MessageAction.DELETE, 0)
        self.broker.submit_elsewhere(self.group, commands.message_op(0, self.uid, action, uid, selection))
        self.broker.run()
        assert not unbalanced(self.machine)

    def wait_until_away(self) -> None:
        for _ in range(3):
            self.broker.tick(AWAY_MS)


def test_target_that_lacks_them_gets_the_rest_and_the_one_that_has_them_gets_none_twice() -> None:
    scene = Selections("fanout")
    scene.bind(NEAR)
    scene.bind(FAR, HOLDS_ONE)
    scene.declare("saved")
    scene.reject("key", *BODIES)
    scene.take_waiting(slice(1, None, 2), to="saved")
    scene.reject("key", b"f")
    assert scene.drain(FAR) == [b"a", b"b", b"d", b"f"]
    assert (scene.take(NEAR), scene.take("saved")) == ([*BODIES, b"f"], [b"c", b"e"])
    assert scene.holds_nothing()


@pytest.mark.parametrize("to", [NEAR, None])
def test_letter_that_is_being_offered_takes_no_other_with_it(to: str | None) -> None:
    scene = Selections()
    scene.bind(FAR, HOLDS_ONE)
    scene.declare(NEAR)
    scene.reject(FAR, *BODIES)
    assert scene.take(FAR) == [b"a"]
    scene.broker.held[scene.place_of(FAR)[1]] = None
    scene.broker.tick(1000)
    scene.take_waiting(slice(2), to=to)
    scene.broker.held.clear()
    assert scene.drain(FAR) == [b"b", b"d", b"e"], "the first one was on its way, so it arrives too"
    assert scene.take(NEAR) == ([b"b", b"c"] if to else []) and scene.holds_nothing()


@pytest.mark.parametrize("is_away", [False, True])
@pytest.mark.parametrize("die", [Scene.reject, Scene.expire])
def test_those_that_the_target_of_their_move_refuses_wait_again(
    die: Callable[..., None], *, is_away: bool
) -> None:
    scene = Selections(None)
    scene.declare(FAR, {"x-max-length": 2})
    die(scene, "key", *BODIES)
    scene.broker.tick(1000)
    if is_away:
        scene.broker.held[scene.place_of(FAR)[1]] = None
    scene.take_waiting(slice(None), to=FAR)
    scene.wait_until_away()
    scene.broker.held.clear()
    scene.wait_until_away()
    assert (scene.take(FAR), scene.take(SOURCE), scene.fates()) == (BODIES[:2], [], {"transferred": 2})
    scene.declare_exchange("fanout")
    scene.bind(NEAR)
    assert scene.drain(NEAR) == BODIES[2:] and scene.holds_nothing()


def test_refused_ones_become_ready_if_their_queue_has_lost_its_dead_letter_exchange() -> None:
    scene = Selections(None)
    scene.declare(FAR, {"x-max-length": 2})
    scene.reject("key", *BODIES)
    scene.broker.tick(1000)
    scene.broker.held[scene.place_of(FAR)[1]] = None
    scene.take_waiting(slice(None), to=FAR)
    scene.broker.submit_elsewhere(scene.group, commands.change_queue(0, scene.uid, 1, encode_table({})))
    scene.broker.run()
    scene.broker.held.clear()
    assert (scene.drain(FAR), scene.take(SOURCE)) == (BODIES[:2], BODIES[2:])
    assert not unbalanced(scene.machine)


def test_purge_leaves_those_that_are_being_moved() -> None:
    scene = Selections(None)
    scene.declare(FAR)
    scene.reject("key", *BODIES)
    scene.broker.tick(1000)
    scene.broker.held[scene.place_of(FAR)[1]] = None
    scene.take_waiting(slice(2), to=FAR)
    scene.wait_until_away()
    scene.client.call(m.QueuePurge(queue=SOURCE), m.QueuePurgeOk)
    scene.broker.held.clear()
    assert scene.drain(FAR) == BODIES[:2] and scene.holds_nothing()
