"""The processes of a single node go on without the first one, the metadata's only voter, while they know it is gone."""

from functools import partial

from node.broker.metadata import changes
from node.control.processes import with_process_count
from tests.amqp_client import Confirmed, Received
from tests.node.parts import health_of
from tests.protocols.mqtt.session.fleet import GRACE_MS, Fleet
from tests.sim.scenarios.latency import answer_ms

FIRST, SECOND, THIRD = 1, 2, 3
POLL_MS = 100


class Scene:
    """A client of the second process has a queue there, which is bound to a fanout."""

    def __init__(self) -> None:
        self.fleet = fleet = Fleet(1)
        for name in ("n1+2", "n1+3"):
            fleet.cluster.join(name)
            fleet.wait(GRACE_MS)
        fleet.cluster.request(FIRST, partial(with_process_count, first=FIRST, processes=3))
        fleet.wait(8_000)
        placements = enumerate(fleet.cluster.roster.placements)
        shard = next(group for group, each in placements if each.voters == (SECOND,))
        flags = {"durable": True, "exclusive": False, "auto_delete": False}
        fleet.change(changes.declare_queue(0, "/", "own", arguments={}, group=shard, session=0, **flags))
        self.client = fleet.amqp(SECOND)
        self.client.amqp.bind(1, "own", "amq.fanout")
        self.client.amqp.consume(1, "own", no_ack=True)
        fleet.finish(self.client)

    def watch(self, ms: int) -> None:
        """Let time pass, in which the other processes find the first one absent."""
        for _ in range(ms // POLL_MS):
            for node in (SECOND, THIRD):
                sim = self.fleet.world.nodes[node]
                if not sim.paused:
                    now_ms = self.fleet.world.now_ms + sim.clock_ms
                    health_of(self.fleet.cores[node]).note_absent(FIRST, before_ms=now_ms, after_ms=now_ms)
            self.fleet.wait(POLL_MS)

    def publish(self) -> None:
        self.client.events.clear()
        self.client.amqp.publish(1, "amq.fanout", "", b"x")
        self.client.flush()

    @property
    def is_served(self) -> bool:
        kinds = {type(each) for each in self.client.events}
        return kinds == {Confirmed, Received} and all(
            each.ok for each in self.client.events if isinstance(each, Confirmed)
        )


def test_client_of_another_process_is_served_during_the_absence_and_after_it() -> None:
    scene = Scene()
    scene.fleet.cluster.crash(FIRST)
    scene.watch(4 * GRACE_MS)
    scene.publish()
    scene.watch(2 * POLL_MS)
    assert scene.is_served
    scene.fleet.world.start(FIRST)
    scene.fleet.wait(4 * GRACE_MS)
    scene.publish()
    scene.fleet.wait()
    assert scene.is_served


def test_exclusive_queue_of_the_first_process_holds_up_no_publisher() -> None:
    scene = Scene()
    subscriber = scene.fleet.amqp(FIRST)
    subscriber.amqp.declare(1, "mine", exclusive=True)
    subscriber.amqp.bind(1, "mine", "amq.fanout")
    scene.fleet.finish(subscriber)
    scene.fleet.cluster.crash(FIRST)
    scene.publish()
    scene.watch(GRACE_MS)
    assert scene.is_served


def test_process_that_has_missed_an_answered_change_gets_no_lease_from_the_absence() -> None:
    scene = Scene()
    fleet, writer = scene.fleet, scene.fleet.amqp(FIRST)
    fleet.world.isolate(SECOND)
    writer.amqp.declare_exchange(1, "new")
    answer_ms(fleet, writer)
    fleet.cluster.crash(FIRST)
    scene.watch(GRACE_MS)
    assert [fleet.cores[node].lease.is_valid for node in (SECOND, THIRD)] == [False, True]


def test_first_process_that_is_back_answers_no_change_while_a_lease_from_its_absence_lasts() -> None:
    scene = Scene()
    fleet, writer = scene.fleet, scene.fleet.amqp(THIRD)
    fleet.cluster.crash(FIRST)
    scene.watch(2 * GRACE_MS)
    fleet.world.isolate(SECOND)
    fleet.world.start(FIRST)
    assert fleet.cores[SECOND].lease.is_valid
    writer.amqp.declare_exchange(1, "new")
    answer_ms(fleet, writer)
    assert not fleet.cores[SECOND].lease.is_valid


def test_absence_of_one_of_several_voters_gives_no_lease() -> None:
    fleet = Fleet(3)
    fleet.world.isolate(SECOND)
    for _ in range(GRACE_MS // POLL_MS):
        now_ms = fleet.world.now_ms + fleet.world.nodes[SECOND].clock_ms
        health_of(fleet.cores[SECOND]).note_absent(FIRST, before_ms=now_ms, after_ms=now_ms)
        fleet.wait(POLL_MS)
    assert not fleet.cores[SECOND].lease.is_valid
