"""The shard has the last word on an eviction."""

from node.broker.queues.commands.eviction import take_eviction_turn
from node.broker.queues.evictions import TURN_MS
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt.state import MqttState
from tests.broker.queues.mqtt.shard import QUEUE, VHOST, WILL, Shard


def test_only_a_disconnected_session_is_evicted_and_only_once() -> None:
    shard = Shard()
    client = shard.subscriber(will=WILL, will_delay_s=30)
    evict = mqtt.evict(1, client.opened.session, QUEUE)
    assert shard.ask(evict) == 0
    shard.close(client)
    assert [shard.ask(evict, node) for node in (1, 2)] == [1, 0]
    evictions = shard.machine.state_of(MqttState).evictions
    assert (evictions.recent_count, evictions.recent_clients) == (1, ((VHOST, "c"),))
    assert shard.wills() == [(1, "c")]
    assert not shard.open().opened.is_present


def test_session_stays_whose_client_is_back_but_has_not_attached_its_queue() -> None:
    shard = Shard()
    client = shard.subscriber()
    shard.close(client)
    shard.open()
    assert shard.ask(mqtt.evict(1, client.opened.session, QUEUE)) == 0


def test_connected_session_is_evicted_if_it_has_stalled() -> None:
    shard = Shard()
    client = shard.subscriber()
    assert shard.ask(mqtt.evict(1, client.opened.session, QUEUE, is_stalled=True)) == 1
    assert not shard.open().opened.is_present


def test_one_node_at_a_time_has_the_turn() -> None:
    shard = Shard()
    assert [shard.ask(take_eviction_turn(1), node) for node in (2, 1, 2)] == [1, 0, 1]
    shard.wait(TURN_MS)
    assert [shard.ask(take_eviction_turn(1), node) for node in (1, 2)] == [1, 0]


def test_processes_of_one_node_share_its_turn() -> None:
    shard = Shard()
    asked = [(1, 1), (2, 1), (2, 2)]
    assert [shard.ask(take_eviction_turn(1, holder), node) for node, holder in asked] == [1, 1, 0]
