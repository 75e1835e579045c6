"""Sessions: takeover, expiry, QoS 2 state, and how operators see them."""

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.effects import Rejection, TakenOver
from node.broker.queues import commands
from node.broker.queues.commands.internal import announce
from node.broker.queues.machine import QueueMachine
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt import handlers, lifecycle, pages
from node.broker.queues.mqtt.state import MqttState
from node.broker.version import Behaviour
from tests.broker.old_commands import list_sessions
from tests.broker.queues.driver import packed
from tests.broker.queues.mqtt.shard import QUEUE, VHOST, WILL, Shard
from tests.broker.queues.whole_state import state_bytes


def open_command(will: bytes) -> bytes:
    options = {"expiry_s": 0, "will_delay_s": 0}
    return b"".join(mqtt.open_session(1, 1, VHOST, "c", "ann", clean_start=True, will=will, **options))


def test_takeover_tells_the_old_owner_and_rejects_its_commands() -> None:
    shard = Shard()
    old = shard.open()
    new = shard.open(node=2)
    assert (1, TakenOver(old.connection)) in shard.effects
    assert (old.opened.is_present, new.opened.is_present) == (False, True)
    assert new.opened.session == old.opened.session
    state = state_bytes(shard.machine)
    for command in (
        mqtt.attach_session(1, *old.owner, QUEUE, 1, window=1),
        mqtt.receive_qos2(1, *old.owner, 1, [1]),
        mqtt.forget_received(1, *old.owner, [1]),
        mqtt.release_qos2(1, *old.owner, 1, [(1, 1)]),
        mqtt.end_connection(1, *old.owner, has_will=True, expiry_s=0, first_unsent=0),
        mqtt.end_connection(1, *new.owner, has_will=True, expiry_s=0, first_unsent=0),  # from the wrong node
    ):
        assert shard.ask(command) is Rejection.TAKEN_OVER
    assert state_bytes(shard.machine) == state


@pytest.mark.parametrize("cause", ["clean start", "expiry of 0", "deleted queue", "expired queue"])
def test_session_starts_afresh(cause: str) -> None:
    shard = Shard()
    old = shard.subscriber(expiry_s=0 if cause == "expiry of 0" else 60)
    if cause == "deleted queue":
        shard.submit(commands.delete_queue(0, QUEUE, if_unused=False, if_empty=False))
    elif cause == "expired queue":
        shard.close(old)
        shard.submit(mqtt.expire_queue(QUEUE))
    replaces = old.opened.session if cause in ("clean start", "expiry of 0") else 0
    if cause == "deleted queue":
        shard.close(old)
    new = shard.open(clean_start=cause == "clean start", user="bob", replaces=replaces).opened
    assert (new.is_present, new.queue_uid) == (False, 0)
    assert new.session > old.opened.session and not shard.machine.state_of(MqttState).has_session(
        old.opened.session
    )
    assert not shard.machine.has_queue(QUEUE) and not shard.machine.live()


@pytest.mark.parametrize("options", [{}, {"clean_start": True}, {"clean_start": True, "replaces": 1}])
@pytest.mark.parametrize("expiry_s", [0, 60])
def test_another_user_cannot_resume_or_disturb_a_session(expiry_s: int, options: dict[str, int]) -> None:
    shard = Shard()
    shard.open(will=WILL, expiry_s=expiry_s)
    state = state_bytes(shard.machine)
    assert shard.open(user="bob", **options).opened is Rejection.OTHER_USER
    assert len(shard.effects) == 1 and state_bytes(shard.machine) == state


def test_client_ids_of_different_vhosts_do_not_meet() -> None:
    shard = Shard()
    shard.open()
    assert not shard.open(vhost=6).opened.is_present
    assert shard.machine.state_of(MqttState).counts()[:2] == (2, 2)


def test_session_expires_with_its_queue_after_the_interval_of_its_disconnect() -> None:
    shard = Shard()
    shard.close(shard.subscriber(), expiry_s=2)
    shard.wait(1999)
    assert shard.machine.state_of(MqttState).counts()[:2] == (1, 0)
    shard.wait(1)
    assert shard.machine.state_of(MqttState).vhosts() == []
    assert shard.machine.leader_tasks().expired == [QUEUE] and not shard.machine.live()


def test_resumed_session_and_one_without_expiry_stay() -> None:
    shard = Shard()
    shard.close(shard.open("resumed"), expiry_s=2)
    shard.close(shard.open("for ever"), expiry_s=mqtt.NEVER_EXPIRES_S)
    shard.open("resumed")
    shard.wait(1000 << 33)
    assert shard.machine.state_of(MqttState).counts().sessions == 2


def test_node_is_served_while_it_owns_a_session() -> None:
    shard = Shard()
    shard.open()
    assert shard.machine.serves()
    shard.open(node=2)
    assert not shard.machine.serves()


def test_sessions_of_a_dead_node_end_over_several_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifecycle, "FIRED_TIMERS_MAX", 1)
    shard = Shard()
    for client_id in "abcde":
        shard.open(client_id, node=2, expiry_s=0, will=WILL)
    shard.end(2)
    assert shard.machine.state_of(MqttState).counts()[:2] == (4, 0)
    assert shard.machine.has_leader_tasks and shard.machine.leader_tasks().unfinished
    opened = shard.open("e").opened  # its timer has not fired yet
    assert opened.has_will_pending and not opened.is_present
    shard.wait(0)
    assert shard.wills() == [(1, "a"), (2, "b"), (3, "e"), (4, "c"), (5, "d")]
    assert not shard.machine.leader_tasks().unfinished


def test_qos2_state_outlives_the_node() -> None:
    shard = Shard()
    client = shard.subscriber(node=2)
    shard.ask(mqtt.receive_qos2(1, *client.owner, 1, [9, 4, 6]), 2)
    shard.ask(mqtt.forget_received(1, *client.owner, [4, 77]), 2)
    shard.ask(mqtt.release_qos2(1, *client.owner, client.connection, [(3, 30), (1, 10), (2, 20)]), 2)
    assert shard.machine.counts(QUEUE) == (0, 2, 1)
    shard.submit(mqtt.forget_released(*client.owner, [10, 77]), 2)
    shard.end(2)
    assert shard.open().opened[1:6] == (True, QUEUE, 4, ((9, 1), (6, 3)), (30, 20))


def test_pinned_qos_lasts_while_a_delivery_is_unacked() -> None:
    shard = Shard()
    client = shard.subscriber(node=2)
    shard.ask(mqtt.pin_qos(1, *client.owner, {1: 2, 3: 0}, 1), 2)
    shard.end(2)
    client = shard.open()
    assert (client.opened.pinned_qos, client.opened.removed_qos) == (((1, 2), (3, 0)), 1)
    shard.attach(client)
    shard.submit(commands.settle(client.connection, [(1, 3)]))
    shard.close(client, first_unsent=4)
    opened = shard.open().opened
    assert (opened.pinned_qos, opened.removed_qos) == ((), 1)


def test_operator_deletes_a_session() -> None:
    shard = Shard()
    client = shard.subscriber(node=2, will=WILL, will_delay_s=30)
    assert shard.ask(mqtt.delete_session(1, VHOST, "c")) == 1
    assert (2, TakenOver(client.connection, is_deleted=True)) in shard.effects
    assert shard.wills() == [(1, "c")] and not shard.machine.has_queue(QUEUE)
    assert shard.ask(mqtt.delete_session(1, VHOST, "c")) == 0


def test_dropped_vhost_goes_in_parts_and_without_wills(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(handlers, "VHOST_DROP_BATCH_MAX", 2)
    shard = Shard()
    shard.close(shard.open("gone", will=WILL, will_delay_s=9))
    shard.open("a", will=WILL)
    last = shard.open("b", will=WILL)
    shard.open(vhost=6)
    items = [mqtt.Retained(topic, WILL) for topic in ("$a", "b", "c")]
    shard.ask(mqtt.store_retained(1, VHOST, items, count_max=9, bytes_max=999))
    shard.submit(mqtt.drop_vhost(VHOST))
    assert shard.machine.state_of(MqttState).counts()[:3] == (2, 2, 1)
    assert shard.submit(mqtt.drop_vhost(VHOST)) == [(1, TakenOver(last.connection, is_deleted=True))]
    assert shard.machine.state_of(MqttState).vhosts() == [6] and shard.wills() == []


def test_sessions_are_listed_by_client_id() -> None:
    shard = Shard()
    for client_id, vhost in (("c", 6), ("b", 6), ("b", VHOST), ("a", VHOST)):
        shard.open(client_id, vhost=vhost)

    def listed(command: commands.Parts) -> list[tuple[str, int]]:
        return [(info.client_id, info.vhost) for info in pages.decode_sessions(shard.ask(command))]

    assert listed(list_sessions(1, 0, "", 2)) == [("a", VHOST), ("b", VHOST), ("b", 6)]
    assert listed(list_sessions(1, 0, "b", 2)) == [("c", 6)]
    assert listed(list_sessions(1, 6, "", 1)) == [("b", 6)]
    assert listed(mqtt.find_session(1, VHOST, "c")) == []
    client = shard.subscriber(will=WILL, will_delay_s=9)
    shard.close(client)
    assert pages.decode_sessions(shard.ask(mqtt.find_session(1, VHOST, "c"))) == [
        (
            "c",
            "ann",
            client.opened.session,
            VHOST,
            0,
            0,
            60,
            shard.now_ms + 60_000,
            QUEUE,
            True,
            False,
            False,
            0,
            0,
        )
    ]


def test_commands_do_nothing_before_their_version() -> None:
    machine = QueueMachine(1)
    machine.version = Behaviour.RELEASE_0_3
    assert machine.apply(ApplyContext(1, 1000, 1), open_command(WILL), 0) == []
    assert state_bytes(machine) == state_bytes(QueueMachine(1))


def test_damaged_messages_do_not_get_into_the_log() -> None:
    machine, damaged = QueueMachine(1), packed(1, 4)[:-1]
    stored = mqtt.store_retained(1, VHOST, [mqtt.Retained("a", damaged)], count_max=1, bytes_max=99)
    assert machine.understands(open_command(b""), 0)
    assert not machine.understands(open_command(damaged), 0)
    assert not machine.understands(b"".join(stored), 0)


def test_only_commands_with_a_reply_have_request_ids() -> None:
    parts = mqtt.forget_released(1, 2, [3]) + mqtt.wills_done(4) + mqtt.drop_vhost(5) + mqtt.expire_queue(6)
    assert commands.request_ids(parts + mqtt.await_will(7, 1, "c") + announce(8, b"")) == [7, 8]


def test_a_session_knows_the_kind_of_its_last_login() -> None:
    shard = Shard()
    for is_external in (False, True, False):
        shard.open(is_external=is_external)
        (found,) = pages.decode_sessions(shard.ask(mqtt.find_session(1, VHOST, "c")))
        assert (found.is_external, found.has_will) == (is_external, False)
