"""A source that locks its deliveries for a time, and dead-letters those that it has delivered too often."""

from collections import Counter

import pytest

from node.broker.metadata.records import LinkAction
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Header, Message, data_body, decode_message, encode_message
from node.protocols.amqp10.wire.types import Symbol, Timestamp, Uint
from tests.links.amqp10.mock_peer import PULL, PUSH, MockPeer
from tests.links.managed import Site, numbered

LOCK_TICKS, DELIVERIES_MAX = 20, 5


class LockingPeer(MockPeer):
    """Its queue has pairs of a sequence number and a body. It shows locks and numbers if it `annotates`."""

    annotates = True

    def __init__(self, bodies, **options):
        super().__init__(**options)
        self.queue = list(enumerate(bodies))
        self.deliveries, self.dead, self._locked_until, self._ticks = Counter(), [], {}, 0

    def wait(self, turns):
        self._ticks += 1
        for number in [each for each in self.unsettled if self._locked_until[each] < self._ticks]:
            self._give_back(number)
        super().wait(turns)

    def disconnect(self, conn):
        for number in list(self.unsettled) if conn == self.connections else ():
            self._give_back(number)
        super().disconnect(conn)

    def _give_back(self, number):
        entry = self.unsettled.pop(number)
        (self.dead if self.deliveries[entry] >= DELIVERIES_MAX else self.queue).append(entry)
        self.queue.sort()

    def _on_frame(self, channel, body, payload):
        if isinstance(body, p.Disposition):  # an expired lock settles nothing
            for each in range(body.first, body.last + 1):
                self.unsettled.pop(each, None)
        else:
            super()._on_frame(channel, body, payload)

    def _deliver(self, entry):
        until = self._ticks + LOCK_TICKS
        notes = {Symbol("x-opt-sequence-number"): entry[0], Symbol("x-opt-locked-until"): Timestamp(until)}
        header, body = Header(delivery_count=Uint(self.deliveries[entry])), data_body(entry[1])
        super()._deliver(
            encode_message(Message(header, annotations=notes if self.annotates else {}, body=body))
        )
        number = next(reversed(self.unsettled))
        self.unsettled[number], self._locked_until[number] = entry, until
        self.deliveries[entry] += 1


def pull(bodies, destination, *, annotates=True, **keys):
    site = Site()
    source = site.network.brokers["mock"] = LockingPeer(bodies, annotates=annotates)
    site.network.brokers["other"] = destination
    site.shovel(**PULL | PUSH | {"dest_uri": "amqp://other", "src_prefetch_count": 20} | keys)
    return site, source


@pytest.mark.parametrize(("annotates", "copies"), [(True, 1), (False, 2)])
def test_blocked_link_takes_no_expired_message_again(annotates, copies):
    destination = MockPeer(credit=0)
    site, source = pull(numbered(5), destination, annotates=annotates)
    site.wait(40)
    assert (site.row["state"], set(source.deliveries.values())) == ("blocked", {1})
    destination.credit = 100
    site.wait(3)
    assert destination.bodies == numbered(5) * copies
    assert (source.queue, source.unsettled, source.dead) == ([], {}, [])


def test_link_whose_destination_is_down_takes_no_expired_message_again():
    destination = MockPeer(credit=0)
    site, source = pull(numbered(5), destination)
    destination.is_down, destination.credit = True, 100
    site.network.wire_to("other").cut()
    site.wait(40)
    assert (site.row["state"], set(source.deliveries.values())) == ("failed", {1})
    destination.is_down = False
    site.wait(12)
    assert (destination.bodies, source.queue, source.dead) == (numbered(5), [], [])


@pytest.mark.parametrize(("annotates", "copies_max"), [(True, 1), (False, 3)])
def test_slow_destination_gets_few_copies_and_nothing_is_dead_lettered(annotates, copies_max):
    destination = MockPeer(credit=1, delay_ticks=3)
    site, source = pull(numbered(40), destination, annotates=annotates)
    site.wait(70)
    copies = Counter(destination.bodies)
    assert (set(copies), max(copies.values())) == (set(numbered(40)), copies_max)
    assert (source.queue, source.unsettled, source.dead) == ([], {}, [])


@pytest.mark.parametrize("annotates", [True, False])
def test_equal_message_is_not_taken_for_one_that_was_forwarded(annotates):
    destination = MockPeer(credit=0)
    site, source = pull([b"same"], destination, annotates=annotates)
    destination.credit = 100
    site.wait(1)
    source.queue.append((1, b"same"))
    source.deliveries[1, b"same"] = 1
    site.wait(1)
    assert destination.bodies == [b"same"] * 2


def test_pauses_of_a_blocked_link_dead_letter_nothing():
    destination = MockPeer(credit=0)
    site, source = pull(numbered(5), destination)
    for _ in range(DELIVERIES_MAX + 1):
        site.control(LinkAction.PAUSE)
        site.wait(5)
        site.control(LinkAction.RESUME)
    destination.credit = 100
    site.wait(3)
    assert (destination.bodies, source.queue, source.dead) == (numbered(5), [], [])
    assert decode_message(destination.queue[0]).annotations["x-opt-sequence-number"] == 0
