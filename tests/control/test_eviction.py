"""Backlogs are evicted only if they fill the disk and that averts its alarm, and no more of them than it takes."""

from functools import partial

import pytest

from node.broker.queues.evictions import TURN_MS
from node.broker.queues.state.books import Exit
from node.broker.topics.subscriptions import session_queue_name
from node.broker.version import Behaviour
from node.control.eviction import loop as eviction
from node.control.eviction import stalls
from node.control.usage_reports import BacklogReport, DiskGauges, Space
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet
from tests.sim.cluster import SimClient

MESSAGE_BYTES = 1_000
MARGIN_BYTES = 10 * MESSAGE_BYTES
REVIEW_MS = 8_000


@pytest.fixture(autouse=True)
def small_margin(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(eviction, "MARGIN_BYTES_MIN", MARGIN_BYTES)


@pytest.fixture
def fleet(monkeypatch: pytest.MonkeyPatch) -> Fleet:
    """One node, for the rules by which each node judges alone."""
    monkeypatch.setattr(stalls, "STALL_MS", 4_000)
    return Fleet(1)


def subscribe(fleet: Fleet, client_id: str, *filters: str) -> Device:
    device = fleet.persistent(client_id)
    device.subscribe(*[(each, 1) for each in filters or [client_id]])
    return device


def fill(fleet: Fleet, topic: str, count: int) -> None:
    publisher = fleet.connect()
    publisher.send(
        *[wire.publish(topic, bytes(MESSAGE_BYTES), qos=1, packet_id=1 + at) for at in range(count)]
    )


def leave_backlogs(fleet: Fleet, **counts: int) -> None:
    for client_id, count in counts.items():
        subscribe(fleet, client_id).drop()
        fill(fleet, client_id, count)


def set_disks(
    fleet: Fleet,
    free_bytes: int,
    *,
    nodes: tuple[int, ...] = (),
    shard_bytes: int = 0,
    space_bytes: int = 0,
) -> None:
    gauges = DiskGauges(lambda _: shard_bytes, lambda: free_bytes, space=lambda: Space(space_bytes))
    for node in nodes or fleet.cores:
        fleet.cores[node].loops.usage_reports._disk = gauges


def survivors(fleet: Fleet, *client_ids: str) -> list[str]:
    return [each for each in client_ids if session_queue_name(each) in fleet.queue_names()]


def test_all_nodes_at_once_end_only_the_largest_and_its_client_is_told() -> None:
    fleet = Fleet()
    leave_backlogs(fleet, a=40, b=50, c=41, d=3)
    set_disks(fleet, MARGIN_BYTES)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, *"abcd") == [*"abcd"]
    set_disks(fleet, MARGIN_BYTES - 1)
    fleet.wait(3 * REVIEW_MS)  # in which no disk gets the space back
    assert survivors(fleet, *"abcd") == [*"acd"]
    ended, kept = fleet.persistent("b"), fleet.persistent("a")
    assert (ended.connack.is_present, len(ended.messages())) == (False, 0)
    assert (kept.connack.is_present, len(kept.messages())) == (True, 40)


@pytest.mark.parametrize(("is_acknowledging", "expected"), [(False, ""), (True, "a")])
def test_connected_client_loses_its_session_only_if_it_has_stalled(
    fleet: Fleet, is_acknowledging: bool, expected: str
) -> None:
    device = subscribe(fleet, "a")
    fill(fleet, "a", 50)
    set_disks(fleet, 0)
    for packet in device.take()[: 2 * REVIEW_MS // 1_000]:
        fleet.wait(1_000)
        if is_acknowledging:
            device.send(wire.ack("PUBACK", packet.packet_id))
    assert survivors(fleet, "a") == [*expected]
    assert fleet.persistent("a").connack.is_present == bool(expected)


def test_node_does_not_act_in_the_turn_of_another() -> None:
    fleet = Fleet()
    leave_backlogs(fleet, a=50, b=40, c=30)
    for node, expected in ((1, "bc"), (2, "bc"), (1, "c")):
        if node == 2:
            fill(fleet, "b", 50)  # it takes the space that the first has left
        set_disks(fleet, 0, nodes=(node,))
        fleet.wait(REVIEW_MS)
        assert survivors(fleet, *"abc") == [*expected]
        set_disks(fleet, 1 << 40)
        fleet.wait(2_000)


@pytest.mark.long
def test_next_session_ends_if_the_disk_stays_full() -> None:
    fleet = Fleet()
    leave_backlogs(fleet, a=50, b=40)
    set_disks(fleet, 0)
    fleet.wait(TURN_MS + 2 * REVIEW_MS)
    assert survivors(fleet, *"ab") == []


@pytest.mark.parametrize(
    ("free_bytes", "shard_bytes"),
    [
        pytest.param(-100_000, 0, id="it frees too little"),
        pytest.param(0, 1 << 20, id="others fill the disk"),
    ],
)
def test_session_stays_if_its_end_does_not_avert_the_alarm(
    fleet: Fleet, free_bytes: int, shard_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(eviction, "MARGIN_BYTES_MAX", MARGIN_BYTES)
    leave_backlogs(fleet, a=50)
    set_disks(fleet, free_bytes, shard_bytes=shard_bytes)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, "a") == ["a"]


def test_session_stays_while_the_disk_gains_space(fleet: Fleet) -> None:
    leave_backlogs(fleet, a=50)
    for free_bytes in range(-REVIEW_MS, 0, 500):
        set_disks(fleet, free_bytes)
        if free_bytes == -REVIEW_MS:
            for core in fleet.cores.values():
                core.loops.eviction._free_bytes.clear()
        fleet.wait(500)
    assert survivors(fleet, "a") == ["a"]


@pytest.mark.parametrize(("is_one_connected", "expected"), [(True, "abcd"), (False, "d")])
def test_sessions_with_the_same_messages_end_all_or_none(is_one_connected: bool, expected: str) -> None:
    fleet = Fleet(1, shards=1)
    devices = [subscribe(fleet, each, "t") for each in "abc"]
    for device in devices[is_one_connected:]:
        device.drop()
    fill(fleet, "t", 50)
    leave_backlogs(fleet, d=3)
    set_disks(fleet, 0)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, *"abcd") == [*expected]


@pytest.mark.parametrize(("is_one_connected", "expected"), [(True, "abc"), (False, "c")])
def test_backlog_of_a_shared_subscription_ends_with_all_its_members(
    fleet: Fleet, is_one_connected: bool, expected: str
) -> None:
    members = [subscribe(fleet, each, "$share/g/t") for each in "ab"]
    for member in members[is_one_connected:]:
        member.drop()
    fill(fleet, "t", 50)
    leave_backlogs(fleet, c=3)
    set_disks(fleet, 0)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, *"abc") == [*expected]
    assert ("mqtt-share-g/t" in fleet.queue_names()) == is_one_connected
    assert fleet.persistent("b").connack.is_present == is_one_connected


@pytest.mark.parametrize(("space_bytes", "expected"), [(100_000, ""), (120_000, "a")])
def test_backlogs_must_have_taken_half_of_the_space_that_the_node_once_had(
    fleet: Fleet, space_bytes: int, expected: str
) -> None:
    """The rest has gone to the files of another program."""
    leave_backlogs(fleet, a=50)
    set_disks(fleet, 0, space_bytes=space_bytes)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, "a") == [*expected]


def test_space_that_is_taken_again_before_it_shows_lets_the_next_session_end(fleet: Fleet) -> None:
    leave_backlogs(fleet, a=50, b=40)
    set_disks(fleet, 0)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, *"ab") == ["b"]
    fill(fleet, "b", 50)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, *"ab") == []
    losses = fleet.cores[1].loops.eviction.losses
    assert (losses.backlogs, losses.messages) == ({"mqtt_session": 2}, {"mqtt_session": 140})


def test_space_that_has_come_and_gone_to_a_sibling_lets_the_next_session_end(fleet: Fleet) -> None:
    leave_backlogs(fleet, a=50, b=40)
    for used_bytes, expected in ((100_000, "b"), (45_000, "")):
        space = partial(Space, used_bytes=used_bytes)
        fleet.cores[1].loops.usage_reports._disk = DiskGauges(free_bytes=lambda: 0, space=space)
        fleet.wait(REVIEW_MS)
        assert survivors(fleet, *"ab") == [*expected]


@pytest.mark.parametrize(
    ("sibling", "expected"),
    [
        pytest.param(BacklogReport(), "a", id="its ordinary queues fill the disk"),
        pytest.param(BacklogReport(60_000, 30_000), "", id="the backlogs of both do"),
        pytest.param(BacklogReport(60_000, 60_000), "a", id="it has the largest"),
    ],
)
def test_process_reckons_with_the_others_on_its_disk(
    fleet: Fleet, sibling: BacklogReport, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(eviction, "MARGIN_BYTES_MAX", MARGIN_BYTES)
    leave_backlogs(fleet, a=50)
    monkeypatch.setattr(fleet.cores[1].loops.usage_reports, "sibling_backlogs", lambda: {4: sibling})
    set_disks(fleet, 0, space_bytes=200_000)
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, "a") == [*expected]


def test_replica_goes_to_a_node_with_room_before_anything_is_lost() -> None:
    """These gauges raise no alarm, so the replica does not leave, as if its zone forbade that."""
    fleet = Fleet(4, shards=1)
    leave_backlogs(fleet, a=50)
    set_disks(fleet, -1, nodes=(next(node for node, core in fleet.cores.items() if core.shards),))
    fleet.wait(eviction.EVACUATION_MS_MAX - 2_000)
    assert survivors(fleet, "a") == ["a"]
    fleet.wait(REVIEW_MS)
    assert survivors(fleet, "a") == []


def reject_into_nowhere(fleet: Fleet, count: int, *, also_to: str = "", **arguments: str) -> SimClient:
    """The queue `jobs` has so many waiting dead letters, and one ready message."""
    client = fleet.amqp()
    client.amqp.declare(1, "jobs", {"x-dead-letter-exchange": "missing", **arguments}, durable=True)
    client.amqp.bind(1, "jobs", "amq.fanout")
    if also_to:
        client.amqp.declare(1, also_to, durable=True)
        client.amqp.bind(1, also_to, "amq.fanout")
    fleet.finish(client)
    for _ in range(count + 1):
        client.amqp.publish(1, "amq.fanout", "", bytes(MESSAGE_BYTES))
    for tag in range(1, count + 1):
        client.amqp.get(1, "jobs")
        fleet.finish(client)
        client.amqp.reject(1, tag, requeue=False)
    fleet.finish(client)
    return client


@pytest.mark.parametrize(
    ("options", "evicted"),
    [
        pytest.param({}, 25, id="by default"),
        pytest.param(
            {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}, 0, id="at-least-once"
        ),
        pytest.param({"also_to": "archive"}, 0, id="another queue keeps their space"),
    ],
)
def test_waiting_dead_letters_are_evicted_and_their_queue_stays(
    options: dict[str, str], evicted: int
) -> None:
    fleet = Fleet(3 if evicted else 1, shards=1)
    reject_into_nowhere(fleet, 25, **options)
    set_disks(fleet, 0)
    fleet.wait(REVIEW_MS)
    for core in fleet.cores.values():
        uid, machine = core.metadata.topology.queue("/", "jobs").uid, core.shards[1]
        assert (machine.counts(uid)[0], machine.waiting(uid)[1]) == (1, 25 - evicted)
        assert machine.stored_queues()[uid].books.left.get(Exit.EVICTED, 0) == evicted
    assert sum([core.loops.eviction.losses.messages.total() for core in fleet.cores.values()]) == evicted


def test_dead_letters_stay_until_the_upgrade_has_ended() -> None:
    fleet = Fleet(1, shards=1, upgraded_from=Behaviour.RELEASE_1_3)
    reject_into_nowhere(fleet, 25)
    set_disks(fleet, 0)
    fleet.wait(REVIEW_MS)
    core = fleet.cores[1]
    assert core.shards[1].waiting(core.metadata.topology.queue("/", "jobs").uid)[1] == 25
