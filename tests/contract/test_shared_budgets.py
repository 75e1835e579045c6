"""A budget that clients share pushes back on who holds most of it, and a small user goes on."""

import pytest

from cluster.replication.envelope import Health
from node.broker.metadata import changes
from node.errors import FrameError
from node.runtime.core_factory import ASSEMBLY_MEMORY_DIVISOR
from node.session.flow_control import input_budget, output_budget
from tests.contract.broker import PASSWORD, VHOST, WITNESS, Broker, user_with_permissions
from tests.contract.client import DONE, REFUSED, WAITING, Client
from tests.contract.driver import Message
from tests.contract.drivers import main_dialects
from tests.contract.drivers.stream import OF_PUBLISHER
from tests.contract.situations import TRANSACTIONAL, set_alarm
from tests.management.simulated_status import status_of
from tests.node.parts import context_of, pressure_of, transaction_budget_of
from tests.protocols.mqtt import client as mqtt
from tests.protocols.stream import frames as stream

pytestmark = pytest.mark.rotates("dialect", 1)

BUDGET_BYTES = 512 << 10
SMALL_NODE = {"memory_bytes_max": 1, "message_size_bytes_max": BUDGET_BYTES // 2}
MAIN = pytest.mark.parametrize("dialect", main_dialects(), ids=str)
VHOSTS = pytest.mark.parametrize("vhost", [VHOST, "other"])


def neighbour(broker: Broker, vhost: str) -> Client:
    """A client of another user."""
    broker.change(changes.add_vhost(0, vhost), *user_with_permissions("bob", vhost))
    return broker.client("bob", PASSWORD, vhost)


def holding(broker: Broker, size_bytes: int) -> Client:
    client = broker.client()
    assert client.begin() is DONE
    client.publish(body=bytes(size_bytes), is_confirmed=False)
    return client


@pytest.mark.each_choice
@TRANSACTIONAL
@VHOSTS
def test_transactions_of_many_small_connections_give_way_to_a_larger_one_of_another_user(
    start, sees, vhost: str
) -> None:
    broker = start(**SMALL_NODE)
    subscriber, small = broker.subscriber(), neighbour(broker, vhost)
    reader = broker.client("bob", PASSWORD, vhost)
    assert (reader.subscribe("own"), small.begin()) == (DONE, DONE)
    small.publish("own", bytes(100_000), is_confirmed=False)
    holders = [holding(broker, 50_000) for _ in range(12)]
    small.publish("own", b"last", is_confirmed=False)
    assert (small.commit(), reader.bodies) == (DONE, [bytes(100_000), b"last"])
    refused = [each for each in holders if each.outcome is REFUSED or each.commit() is REFUSED]
    assert (len(refused), len(subscriber.messages)) == (4, 8)
    sees("open transactions fill their budget, and its user holds most", refused[0])
    assert transaction_budget_of(broker.cores[1]).holders == {}


@TRANSACTIONAL
def test_largest_transaction_of_a_user_gives_way_to_its_small_one(start) -> None:
    broker = start(**SMALL_NODE)
    subscriber = broker.subscriber(user=WITNESS)
    holders = [holding(broker, size_bytes) for size_bytes in (150_000, 250_000, 150_000, 5)]
    outcomes = [REFUSED if each.outcome is REFUSED else each.commit() for each in holders]
    assert outcomes == [DONE, REFUSED, DONE, DONE]
    assert [len(body) for body in subscriber.bodies] == [150_000, 150_000, 5]


def ready(client: Client) -> Client:
    """It has made what its protocol needs for the topic `t`."""
    assert client.publish() is DONE
    return client


def begin_message(broker: Broker, size_bytes: int) -> Client:
    client = broker.client()
    client.driver.publish(Message("t", bytes(size_bytes)), is_confirmed=True)
    client.link.send(client.driver.data_to_send()[:1_000])
    broker.wait(10)
    return client


def is_read(broker: Broker, client: Client) -> bool:
    paused = context_of(broker.cores[1]).gate.paused.values()
    return not any(each.peer.endswith(f":{client.port}") for each in paused)


@pytest.mark.each_choice
@MAIN
@VHOSTS
def test_small_user_is_read_while_many_connections_fill_the_node(start, sees, vhost: str) -> None:
    broker = start(**SMALL_NODE)
    broker.add_store()
    small, large = ready(neighbour(broker, vhost)), [ready(broker.client()) for _ in range(16)]
    reader = broker.client("bob", PASSWORD, vhost)
    assert reader.subscribe() is DONE
    broker.world.stall_disk(1)
    for client in large:
        client.driver.publish(Message("t", bytes(40_000)), is_confirmed=True)
        client.link.send(client.driver.data_to_send())
    broker.wait()
    small.publish(body=bytes(20_000))
    assert (is_read(broker, small), is_read(broker, large[-1])) == (True, False)
    broker.world.stall_disk(1, is_stalled=False)
    broker.wait(500)
    assert all(each.is_open and is_read(broker, each) for each in large) and small.outcome is DONE
    sees("messages that are not stored yet fill their budget", large[-1])
    assert pressure_of(broker.cores[1]).submitted.holders == {}


@MAIN
@VHOSTS
def test_unfinished_messages_of_many_connections_hold_up_no_small_user(start, vhost: str) -> None:
    """The greatest size is about theirs, because a protocol that does not announce a size reserves that."""
    broker = start(
        memory_bytes_max=2 * BUDGET_BYTES * ASSEMBLY_MEMORY_DIVISOR, message_size_bytes_max=101_000
    )
    small = neighbour(broker, vhost)
    for _ in range(12):
        begin_message(broker, 100_000)
    assert broker.cores[1].frontend.waiting_count
    assert small.publish(body=bytes(100_000)) is DONE


@MAIN
def test_alarm_names_the_user_whose_unfinished_messages_fill_the_budget(start) -> None:
    broker = start(**SMALL_NODE)
    for _ in range(6):
        begin_message(broker, 250_000)
    (text,) = [alarm.text for alarm in status_of(broker, 1, {}).alarms() if alarm.name == "memory"]
    assert f"close the connections of user 'ann', who holds most in vhost '{VHOST}'" in text


@MAIN
def test_users_take_turns_with_their_large_messages(start) -> None:
    broker = start(**SMALL_NODE)
    other, stuck = neighbour(broker, VHOST), [begin_message(broker, 250_000) for _ in range(6)]
    assert other.publish(body=bytes(250_000)) is WAITING
    stuck[0].link.reset()
    broker.wait()
    assert other.outcome is WAITING
    stuck[1].link.reset()
    broker.wait()
    assert other.outcome is DONE


@MAIN
def test_large_message_passes_those_of_a_user_who_keeps_the_budget(start) -> None:
    broker = start(**SMALL_NODE)
    other, slow = neighbour(broker, VHOST), [begin_message(broker, 250_000) for _ in range(6)]
    assert other.publish(body=bytes(250_000)) is WAITING
    broker.wait(input_budget.POLL_MS + 100)
    assert other.outcome is DONE and all(each.is_open for each in slow)


@MAIN
def test_small_user_that_pauses_its_reading_is_not_cut_off_with_a_large_one(start, monkeypatch) -> None:
    monkeypatch.setattr(output_budget, "STALL_TIMEOUT_MS", 1_000)
    broker = start(memory_bytes_max=1, message_size_bytes_max=BUDGET_BYTES)
    small, stuck = neighbour(broker, VHOST), [broker.subscriber("large") for _ in range(6)]
    assert small.subscribe() is DONE
    for client in (small, *stuck):
        client.link.set_reading(is_reading=False)
    publisher = broker.client()
    publisher.publish(body=bytes(80_000))
    publisher.publish("large", bytes(250_000))
    broker.wait(output_budget.STALL_TIMEOUT_MS + 2 * output_budget.POLL_MS)
    assert (small.is_open, stuck[0].is_open) == (True, False)


def compressed_batches() -> bytes:
    entry = stream.sub_entry([stream.data_message(bytes(50_000))] * 2, "gzip")
    return stream.publish(0, [(1000 + number, entry) for number in range(5)])


def aliased_topics() -> bytes:
    def publish(topic: bytes) -> bytes:
        return mqtt.publish(topic, b"x", version=5, qos=0, properties=[("topic_alias", 1)])

    return publish(b"t/" + b"x" * 10_000) + publish(b"") * 50


EXPANDING = {"stream": (compressed_batches, 10), "MQTT 5": (aliased_topics, 51)}
"""Small input that becomes half a megabyte, and its messages."""


@pytest.mark.parametrize("dialect", [each for each in main_dialects() if each.column in EXPANDING], ids=str)
def test_input_that_expands_waits_for_room_and_nothing_is_lost(start, dialect) -> None:
    broker, (expanding, count) = start(**SMALL_NODE), EXPANDING[dialect.column]
    store, frontend = broker.add_store(), broker.cores[1].frontend
    broker.change(changes.bind_queue(0, VHOST, store.name, "amq.topic", "#", {}, session=0))
    clients, small = [ready(broker.client()) for _ in range(10)], ready(neighbour(broker, "other"))
    broker.world.stall_disk(1)
    for client in clients:
        client.link.send(expanding())
    broker.wait()
    assert BUDGET_BYTES // 2 < frontend.pending_bytes < BUDGET_BYTES * 3 // 2
    small.publish()
    assert (is_read(broker, small), is_read(broker, clients[-1])) == (True, False)
    broker.world.stall_disk(1, is_stalled=False)
    broker.wait_until(lambda: not context_of(frontend).gate.paused and not frontend.pending_bytes)
    assert broker.cores[1].queues[1].counts(store.uid)[0] == len(clients) * (1 + count)
    assert frontend.partial_bytes == 0


def flood(broker: Broker, client: Client, size_bytes: int) -> Client:
    """It sends a frame of this size, which begins with more batches than a stalled disk leaves room for."""
    entry = stream.sub_entry([stream.data_message(bytes(50_000))] * 2, "gzip")
    padding = stream.sub_entry([stream.data_message(bytes(size_bytes))], "none")
    client.link.send(stream.publish(0, list(enumerate([*[entry] * 8, padding], start=1000))))
    broker.wait()
    return client


@pytest.mark.parametrize("dialect", [each for each in main_dialects() if each.column == "stream"], ids=str)
@pytest.mark.parametrize("is_overdrawn", [False, True])
def test_frames_that_expand_do_not_keep_the_budget_from_another_user(
    start, monkeypatch, *, is_overdrawn: bool
) -> None:
    """Their batches never get room here. Only if a second flood has overdrawn the budget does a client give way."""
    monkeypatch.setattr(input_budget, "STALL_TIMEOUT_MS", 1_000)
    broker = start(**SMALL_NODE)
    broker.add_store()
    broker.change(*user_with_permissions("carol", VHOST))
    clients, second = [ready(broker.client()) for _ in range(5)], ready(broker.client("carol", PASSWORD))
    other = ready(neighbour(broker, "other"))
    broker.world.stall_disk(1)
    for client in clients:
        flood(broker, client, 120_000)
    if is_overdrawn:
        flood(broker, second, 250_000)
        broker.wait(input_budget.POLL_MS)
    other.publish(body=bytes(250_000))
    assert other.link.unsent_bytes
    broker.wait(2 * input_budget.POLL_MS)
    assert not other.link.unsent_bytes and other.outcome is not REFUSED
    assert sum([each.outcome is REFUSED for each in (*clients, second)]) == is_overdrawn


@pytest.mark.parametrize("dialect", [each for each in main_dialects() if each.column == "stream"], ids=str)
@pytest.mark.parametrize("ending", ["close", "disconnect", "error"])
def test_connections_that_end_during_an_alarm_let_no_waiting_batch_expand(start, ending: str) -> None:
    """None of them has published yet, so the alarm has not blocked them."""
    broker = start(**SMALL_NODE)
    store, frontend = broker.add_store(), broker.cores[1].frontend
    ready(broker.client())
    clients = [broker.client() for _ in range(8)]
    sessions = list(frontend.sessions())[-len(clients) :]
    batch = stream.sub_entry([stream.data_message(bytes(200_000))] * 5, "gzip")
    padding = stream.sub_entry([stream.data_message(bytes(150_000))], "none")
    frame = stream.publish(0, [(1000, batch), (1001, padding)])
    for client in clients:
        client.link.send(stream.declare_publisher(OF_PUBLISHER, 0, "t") + frame[:1_000])
        broker.wait()
    set_alarm(broker, Health.LOW_ON_MEMORY)
    for client in clients:
        client.link.send(frame[1_000:])
    broker.wait()
    assert frontend.waiting_count
    before_bytes = sum([each.submitted_bytes for each in sessions])
    for session in sessions[:-1]:
        if ending == "close":
            frontend.close(session.conn, "by an operator")
        elif ending == "disconnect":
            frontend.disconnect(session.conn)
        else:
            session.fail(FrameError("malformed"))
        broker.wait()
    assert sum([each.submitted_bytes for each in sessions]) - before_bytes == 0
    set_alarm(broker, Health(0))
    broker.wait_until(lambda: not context_of(frontend).gate.paused and not frontend.pending_bytes)
    assert broker.cores[1].queues[1].counts(store.uid)[0] == 1 + 6, "the last client has lost nothing"


@pytest.mark.each_choice
@MAIN
@pytest.mark.parametrize("gap_ms", [0, 10], ids=["at once", "one by one"])
def test_large_messages_of_many_connections_wait_for_slow_commits(start, gap_ms: int) -> None:
    broker = start(**SMALL_NODE)
    store, frontend = broker.add_store(), broker.cores[1].frontend
    clients = [ready(broker.client()) for _ in range(12)]
    broker.world.stall_disk(1)
    for client in clients:
        client.driver.publish(Message("t", bytes(250_000)), is_confirmed=True)
        client.link.send(client.driver.data_to_send())
        broker.wait(gap_ms)
    broker.wait(3 * input_budget.STALL_TIMEOUT_MS)
    assert frontend.pending_bytes < 2 * BUDGET_BYTES
    broker.world.stall_disk(1, is_stalled=False)
    broker.wait_until(lambda: broker.cores[1].queues[1].counts(store.uid)[0] == 2 * len(clients))
    assert all(each.is_open for each in clients)


@MAIN
def test_client_that_is_read_again_just_before_a_check_does_not_count_as_stalled(start) -> None:
    """The rest of its message takes a round trip to arrive, because TCP has stopped it."""
    broker = start(**SMALL_NODE)
    broker.add_store()
    *others, stopped, waiting = [ready(broker.client()) for _ in range(5)]
    broker.world.stall_disk(1)
    for client in others:
        client.publish(body=bytes(250_000))
    stopped.driver.publish(Message("t", bytes(250_000)), is_confirmed=True)
    data = stopped.driver.data_to_send()
    stopped.link.send(data[:1_000])
    broker.wait()
    waiting.publish(body=bytes(250_000))
    broker.wait(input_budget.STALL_TIMEOUT_MS + input_budget.POLL_MS // 2)
    assert not is_read(broker, stopped)
    broker.world.stall_disk(1, is_stalled=False)
    broker.wait(input_budget.POLL_MS)
    assert stopped.is_open
    stopped.link.send(data[1_000:])
    broker.wait_until(lambda: waiting.outcome is DONE)


@MAIN
def test_slow_commits_close_no_publisher_of_large_messages_among_several_users(start) -> None:
    broker, users = start(**SMALL_NODE), ["bob", "carol", "dave", "erin"]
    broker.add_store()
    for user in users:
        broker.change(*user_with_permissions(user, VHOST))
    clients = [ready(broker.client(user, PASSWORD)) for user in users * 3]
    broker.world.stall_disk(1)
    for client in clients:
        client.publish(body=bytes(250_000))
    broker.wait(2 * input_budget.STALL_TIMEOUT_MS)
    broker.world.stall_disk(1, is_stalled=False)
    broker.wait_until(lambda: all(each.outcome is not WAITING for each in clients))
    assert [each.outcome for each in clients] == [DONE] * len(clients)
