"""What becomes of unacknowledged messages in the target of a move."""

import pytest

from node.broker.effects import ActiveConsumerChanged
from node.broker.queues import commands
from node.broker.queues.commands.links import attach_link
from node.broker.queues.moves import commands as moving
from node.broker.queues.moves.locating import decode_places, locate_held
from node.broker.queues.streams import commands as streams
from node.session.delivery.read_ahead import ReadAheadBuffer
from tests.broker.queues.driver import Driver, config, replies, slices_of
from tests.broker.queues.moved_queue import MOVE, UID, check_restart, moved, numbers_of, with_six
from tests.broker.queues.stream_scene import FIRST


def link(number: int) -> commands.Parts:
    return attach_link(0, number, number, UID, prefetch=2, priority=0, link=9, sequence=number)


def abandoned(source: Driver, end: str) -> Driver:
    target = Driver()
    target.queue(UID + 1)
    target.attach(1 if end == "id taken" else 5, UID + 1)
    moved(source, target)
    target.run(
        moving.drop_unclaimed(0, UID, MOVE, 1)
        if end == "dropped"
        else moving.claim_consumers(0, UID, MOVE, [])
    )
    check_restart(target)
    assert target.machine.counts(UID + 1) == (0, 0, 1)
    return target


EACH_END = pytest.mark.parametrize("end", ["dropped", "not claimed", "id taken"])


@EACH_END
@pytest.mark.parametrize("is_cancelled", [False, True])
def test_messages_of_an_abandoned_holder_are_redelivered(end, is_cancelled):
    source = with_six()
    source.attach(1, prefetch=2)
    if is_cancelled:
        source.run(commands.detach(0, 1))
    slices = slices_of(abandoned(source, end).attach(2), 2)
    assert [(each.count, bool(each.redelivery)) for each in slices] == [(2, True), (4, False)]


@EACH_END
def test_deliveries_of_an_abandoned_link_stay_reserved(end):
    source = with_six()
    source.run(link(1))
    target = moved(abandoned(source, end), move=MOVE + 1)
    assert numbers_of(target, slices_of(target.attach(3), 3)) == [2, 3, 4, 5]
    (inherited,) = slices_of(target.run(link(2)), 2)
    assert (inherited.ids, numbers_of(target, [inherited])) == ((1, 2), [0, 1])


@pytest.mark.parametrize(("settled", "found"), [(1, [2, 3, 4, 5]), (5, [2, 3])])
def test_unsent_messages_are_found_up_to_the_first_that_is_gone(settled, found):
    source, buffer = with_six(), ReadAheadBuffer()
    buffer.add(slices_of(source.attach(1), 1))
    buffer.take(2)
    source.run(commands.settle(1, [(settled, settled)]))
    target = moved(source)
    (reply,) = replies(target.run(locate_held(1, UID, MOVE, [(1, buffer.next_id), (8, 1)])))
    buffer.keep(buffer.relocate(decode_places(reply)[1]))
    assert (buffer.next_id, numbers_of(target, buffer.peek(6))) == (3, found)


def test_member_gets_its_turn_once_also_before_its_claim():
    source = Driver()
    source.queue(UID, config(x_queue_type="stream"))
    for node in (2, 1):
        attach = commands.attach(9, node, node, UID, prefetch=0, no_ack=True, exclusive=False, priority=0)
        source.run(streams.attach_reader(attach, FIRST, b"g", partition=-1), origin=node)
    source.run(moving.stop_publishing(0, UID, MOVE), origin=2)
    target = moved(source)
    assert target.run(moving.drop_unclaimed(0, UID, MOVE, 2)) == [ActiveConsumerChanged(1, is_active=True)]
    check_restart(target)
    assert target.run(moving.claim_consumers(0, UID, MOVE, [(1, 5)])) == []
    check_restart(target)
