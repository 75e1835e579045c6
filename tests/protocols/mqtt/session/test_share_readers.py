"""What a member of a shared subscription may not read neither blocks it nor is lost for the others."""

from dataclasses import replace
from typing import Any

import pytest

from node.broker.topics.subscriptions import share_queue_name
from node.broker.version import Behaviour
from node.protocols.mqtt.session.delivery import share_consumer, withheld
from node.session.access.token_scopes import Identity, read_scopes
from node.session.flow_control.output_budget import STALL_TIMEOUT_MS
from tests.node.parts import context_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet, kinds
from tests.protocols.mqtt.session.permissions import add_user, topics
from tests.sim.cutovers import counts_of

SHARE = "$share/g/cars/#"
NO_KEYS = "(*MQTT) !cars/+/key cars/#"
KEYS = [f"cars/{number}/key" for number in range(60)]
"""More than a member withholds."""


@pytest.fixture(autouse=True)
def small_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(share_consumer, "WITHHELD_MAX", 20)
    monkeypatch.setattr(share_consumer, "SHARE_WINDOW_MAX", 2)
    monkeypatch.setattr(withheld, "SEARCH_TOPICS_MAX", 8)
    for module in (share_consumer, withheld):
        monkeypatch.setattr(module, "STRANDED_MAX", 10)


def join(device: Device, qos: int = 0) -> Device:
    assert device.subscribe((SHARE, qos)) == [qos]
    return device


def worker(fleet: Fleet, node: int = 1) -> Device:
    return join(fleet.connect(node=node, **add_user(fleet, "worker", NO_KEYS)))


def publish(fleet: Fleet, *sent: str, qos: int = 1) -> None:
    fleet.connect().send(*[wire.publish(each, qos=qos, packet_id=at) for at, each in enumerate(sent, 1)])
    fleet.wait(3_000)


def waiting_count(fleet: Fleet) -> int:
    record = fleet.cores[1].metadata.topology.queue("/", share_queue_name(SHARE))
    return sum(counts_of(fleet.cluster, record.uid)[:2])


def come_back(fleet: Fleet, client_id: str, **login: Any) -> list[str]:
    """The topics of all that the client then gets and acknowledges."""
    device, got = fleet.persistent(client_id, node=3, **login), []
    for _ in range(20):
        packets = device.take()
        device.socket.send(*[wire.ack("PUBACK", each.packet_id) for each in packets if each.qos])
        got += [each.topic for each in packets]
        fleet.wait()
    return sorted(got)


def test_what_no_member_may_read_is_dropped(fleet: Fleet) -> None:
    workers = [worker(fleet, node) for node in (1, 2)]
    join(fleet.persistent("away", **add_user(fleet, "worker", NO_KEYS))).drop()
    publish(fleet, *KEYS, "cars/1/speed")
    assert ([topic for each in workers for topic in topics(each)], waiting_count(fleet)) == (
        ["cars/1/speed"],
        0,
    )


def test_each_client_id_gets_its_own_topics(fleet: Fleet) -> None:
    login = add_user(fleet, "car", "(*MQTT) cars/{client_id}/# cars/+")
    first, second = [join(fleet.connect(name, **login)) for name in "12"]
    join(fleet.persistent("3", **login)).drop()
    publish(fleet, *KEYS)
    assert (topics(first), topics(second), waiting_count(fleet)) == ([KEYS[1]], [KEYS[2]], 1)
    assert come_back(fleet, "3", **login) == [KEYS[3]]


def test_member_on_another_node_gets_all_that_only_it_may_read(fleet: Fleet) -> None:
    narrow, wide = worker(fleet), join(fleet.connect(node=2))
    publish(fleet, *KEYS)
    assert (topics(narrow), sorted(topics(wide))) == ([], sorted(KEYS))


def test_member_that_may_not_read_them_leaves_a_backlog_to_the_one_that_may(fleet: Fleet) -> None:
    worker(fleet)
    join(fleet.persistent("vault"), qos=1).drop()
    publish(fleet, *KEYS[:9])
    assert come_back(fleet, "vault", properties={"receive_maximum": 1}) == KEYS[:9]


def test_few_messages_wait_for_whichever_member_comes_first(fleet: Fleet) -> None:
    worker(fleet)
    for client_id in "ab":
        join(fleet.persistent(client_id)).drop()
    publish(fleet, *KEYS[:5])
    assert come_back(fleet, "a") == KEYS[:5]


def test_many_messages_for_an_absent_member_block_nobody(fleet: Fleet) -> None:
    narrow = worker(fleet)
    join(fleet.persistent("vault", node=2)).drop()
    publish(fleet, *KEYS, "cars/1/speed")
    assert (topics(narrow), come_back(fleet, "vault")) == (["cars/1/speed"], sorted(KEYS))


@pytest.mark.parametrize(("is_away", "expected"), [(False, []), (True, sorted(KEYS))])
def test_token_counts_only_while_its_member_is_connected(
    fleet: Fleet, is_away: bool, expected: list[str]
) -> None:
    def log_in(sim: Any, core: Any, login: Any) -> None:
        grant = read_scopes(["configure:*/*", "write:*/*/*", f"read:*/*/{readable}"], "", 1 << 50)
        core.frontend.login_result(login.conn, Identity(login.user, grant if login.user == "vault" else None))
        fleet.world.wake(sim)

    for context in map(context_of, fleet.cores.values()):
        context.options = replace(context.options, takes_tokens=True)
    fleet.cluster._login, readable = log_in, "cars.%23"
    worker(fleet)
    vault = join(fleet.persistent("vault", node=2, user="vault", password="p"))
    if is_away:
        vault.drop()
    publish(fleet, *KEYS)
    readable = "*"
    assert (topics(vault), come_back(fleet, "vault", user="vault", password="p")) == ([], expected)


def test_what_was_handed_over_goes_back_if_the_member_may_no_longer_read_it(fleet: Fleet) -> None:
    worker(fleet)
    join(fleet.persistent("vault", **add_user(fleet, "vault"))).drop()
    publish(fleet, *KEYS)
    heir = join(fleet.connect(node=2))
    assert come_back(fleet, "vault", **add_user(fleet, "vault", NO_KEYS)) == []
    assert sorted(topics(heir)) == sorted(KEYS)


def test_what_was_handed_over_keeps_to_the_qos_of_a_share_that_was_left(fleet: Fleet) -> None:
    worker(fleet)
    join(fleet.persistent("vault"), qos=1).drop()
    publish(fleet, *KEYS, qos=2)
    device = fleet.persistent("vault", properties={"receive_maximum": 1})
    first, _ = device.send(wire.unsubscribe(2, SHARE))
    assert [each.qos for each in (first, *device.send(wire.ack("PUBACK", first.packet_id)))] == [1, 1]


@pytest.mark.each_choice
@pytest.mark.parametrize("is_persistent", [False, True])
@pytest.mark.parametrize("stall", ["reads nothing", "acknowledges nothing"])
def test_stalled_member_that_alone_may_read_many_messages_blocks_nobody(
    fleet: Fleet, stall: str, is_persistent: bool
) -> None:
    narrow = worker(fleet)
    stalled = join((fleet.persistent if is_persistent else fleet.connect)("vault", node=2), qos=1)
    stalled.socket.set_writable(is_writable=stall != "reads nothing")
    publish(fleet, *KEYS, "cars/1/speed")
    assert stalled.socket.is_open
    fleet.wait(STALL_TIMEOUT_MS)
    assert (topics(narrow), stalled.socket.is_open) == (["cars/1/speed"], is_persistent)
    if is_persistent:
        stalled.drop()
        assert come_back(fleet, "vault") == sorted(KEYS)
    else:
        assert kinds(stalled.take())[-1] == ("DISCONNECT", 0x97)


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_member_that_reads_nothing_keeps_no_message_from_the_others(fleet: Fleet, qos: int) -> None:
    stalled, healthy = join(fleet.persistent("stalled", node=2), qos), join(fleet.connect())
    stalled.socket.set_writable(is_writable=False)
    publish(fleet, *KEYS, qos=qos)
    assert sorted(topics(healthy)) == sorted(KEYS)


def test_member_that_was_stalled_passes_forbidden_messages_again(fleet: Fleet) -> None:
    narrow = worker(fleet)
    narrow.socket.set_writable(is_writable=False)
    publish(fleet, *KEYS, "cars/1/speed")
    narrow.socket.set_writable(is_writable=True)
    fleet.wait(3_000)
    assert (topics(narrow), waiting_count(fleet)) == (["cars/1/speed"], 0)


def test_slow_member_is_not_taken_for_stalled(fleet: Fleet) -> None:
    worker(fleet)
    slow = join(fleet.connect(node=2, properties={"receive_maximum": 1}), qos=1)
    publish(fleet, *KEYS)
    for _ in range(3):
        (packet,) = slow.take()
        slow.socket.send(wire.ack("PUBACK", packet.packet_id))
        fleet.wait(STALL_TIMEOUT_MS // 2)
    assert (slow.socket.is_open, waiting_count(fleet)) == (True, len(KEYS) - 3)


def test_nothing_is_dropped_while_nodes_of_the_last_release_cannot_be_asked() -> None:
    fleet = Fleet(upgraded_from=Behaviour.RELEASE_1_3)
    fleet.upgrade(1)
    worker(fleet)
    publish(fleet, *KEYS[:5])
    assert waiting_count(fleet) == 5
    for node in (2, 3):
        fleet.upgrade(node)
    assert waiting_count(fleet) == 0


def test_member_whose_node_dies_keeps_its_messages(fleet: Fleet) -> None:
    narrow = worker(fleet)
    join(fleet.persistent("vault", node=2), qos=1)
    publish(fleet, *KEYS, "cars/1/speed")
    fleet.kill(2)
    fleet.wait(5_000)
    assert (topics(narrow), come_back(fleet, "vault")) == (["cars/1/speed"], sorted(KEYS))
