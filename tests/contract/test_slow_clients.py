"""A client that reads or sends slowly takes bounded memory, and holds up nobody."""

import pytest

from node.limits import HANDSHAKE_TIMEOUT_MS
from node.session.delivery.read_ahead import UNSENT_MS_MAX
from node.session.flow_control import input_budget, output_budget
from tests.contract.broker import Broker
from tests.contract.client import DONE, REFUSED, WAITING
from tests.contract.driver import Dialect, Message
from tests.contract.drivers import main_dialects
from tests.contract.fixtures import subscriber_under
from tests.node.parts import backlogs_of, session_options_of

pytestmark = pytest.mark.rotates("dialect", 2)

__all__ = ["subscriber_under"]

MIB = 1 << 20
SMALL_NODE = {"memory_bytes_max": 1, "message_size_bytes_max": 256 << 10}
"""Its budgets for input and output are two of its largest messages."""
LARGE = bytes(250 << 10)


def test_slow_reader_is_sent_little_and_later_gets_all(broker: Broker, sees) -> None:
    slow, fast, publisher = broker.subscriber(), broker.subscriber(), broker.client()
    slow.link.set_reading(is_reading=False)
    publisher.publish(body=bytes(100_000), count=60)
    for _ in range(5):
        fast.ack()
    assert (publisher.outcome, len(fast.messages)) == (DONE, 60)
    assert slow.link.get_write_buffer_size() < 3 * MIB
    slow.link.set_reading(is_reading=True)
    for _ in range(5):
        slow.ack()
    assert len(slow.messages) == 60
    sees("it reads slowly", slow)


@pytest.mark.each_choice
@pytest.mark.parametrize(("rule", "left"), [({"max-length": 3}, 3), ({"message-ttl": 500}, 0)], ids=str)
def test_rules_of_the_queue_hold_for_what_a_stalled_reader_was_not_sent(
    broker: Broker, subscriber_under, rule, left
) -> None:
    stalled, publisher = subscriber_under(rule), broker.client()
    stalled.link.set_reading(is_reading=False)
    publisher.publish(body=bytes(2 * MIB))
    for number in range(6):
        publisher.publish(body=b"%d" % number)
    broker.wait(UNSENT_MS_MAX + 100)
    stalled.link.set_reading(is_reading=True)
    broker.wait()
    publisher.publish(body=b"later")
    assert stalled.bodies[1:] == [*[b"3", b"4", b"5"][:left], b"later"]


def test_client_that_reads_nothing_is_cut_off_when_memory_is_short(start, sees, caplog, monkeypatch) -> None:
    """Each such client is sent only one large message, so it takes three to exceed the budget."""
    monkeypatch.setattr(output_budget, "STALL_TIMEOUT_MS", 1_000)
    broker = start(**SMALL_NODE)
    stuck, publisher = [broker.subscriber() for _ in range(3)], broker.client()
    for client in stuck:
        client.link.set_reading(is_reading=False)
    publisher.publish(body=LARGE)
    broker.wait(output_budget.STALL_TIMEOUT_MS + 2 * output_budget.POLL_MS)
    assert [client.is_open for client in stuck] == [False] * 3
    assert (publisher.outcome, broker.cores[1].frontend.unread_bytes) == (DONE, 0)
    sees("it reads nothing, and memory is short", stuck[0])
    assert "reads none" in caplog.text


def test_client_that_is_closed_and_reads_nothing_leaves_no_unread_bytes(broker: Broker) -> None:
    stuck, publisher, frontend = broker.subscriber(), broker.client(), broker.cores[1].frontend
    stuck.link.set_reading(is_reading=False)
    publisher.publish(body=LARGE)
    assert frontend.unread_bytes > len(LARGE)
    frontend.close(frontend.sessions()[0].conn, "closed by an operator")
    broker.shells[1].listener.poll()
    broker.wait()
    stuck.link.reset()
    broker.wait()
    assert (frontend.connection_count, frontend.unread_bytes) == (1, 0)


@pytest.mark.parametrize("dialect", main_dialects(), ids=str)
def test_clients_that_read_nothing_hold_up_no_other(start) -> None:
    broker = start(**SMALL_NODE)
    stuck = [broker.subscriber("large") for _ in range(8)]
    reading, publisher = broker.subscriber(), broker.client()
    for client in stuck:
        client.link.set_reading(is_reading=False)
    publisher.publish("large", LARGE)
    frontend = broker.cores[1].frontend
    assert frontend.unread_bytes > 2 * session_options_of(frontend).budget_bytes_max
    publisher.publish(body=bytes(1_000), count=50)
    assert (len(reading.messages), all(client.is_open for client in stuck)) == (50, True)


@pytest.mark.parametrize("dialect", main_dialects(), ids=str)
def test_message_that_is_partly_read_makes_no_room_for_others(start) -> None:
    """A transport frees a write only with its last byte."""
    broker = start(**SMALL_NODE)
    clients = [broker.subscriber() for _ in range(10)]
    for client in clients:
        client.link.set_reading(is_reading=False)
    broker.client().publish(body=LARGE)
    served = [client for client in clients if client.link.get_write_buffer_size() > len(LARGE)]
    assert 0 < len(served) < len(clients)
    for client in served:
        client.link.read_all_but(len(LARGE) // 3)
    broker.shells[1].listener.poll()
    broker.wait()
    assert [client for client in clients if client.link.get_write_buffer_size()] == served
    for client in clients:
        client.link.set_reading(is_reading=True)
    broker.wait()
    assert [client.bodies for client in clients] == [[LARGE]] * len(clients)
    assert broker.cores[1].frontend.unread_bytes == 0


@pytest.mark.parametrize("dialect", main_dialects(), ids=str)
def test_unfinished_handshake_ends_however_it_trickles(broker: Broker, sees) -> None:
    silent, trickling = broker.open(), broker.open()
    trickling.driver.connect(broker.login())
    data = trickling.driver.data_to_send()
    for at in range(5):
        assert (silent.is_open, trickling.is_open) == (True, True)
        trickling.link.send(data[at : at + 1])
        broker.wait(HANDSHAKE_TIMEOUT_MS // 5 + 50)
    assert (silent.is_open, trickling.is_open, broker.cores[1].frontend.connection_count) == (False, False, 0)
    sees("it does not finish its handshake", trickling)


def test_unfinished_message_gives_way_to_those_who_wait(start, sees, monkeypatch) -> None:
    monkeypatch.setattr(input_budget, "STALL_TIMEOUT_MS", 1_000)
    broker = start(**SMALL_NODE)
    subscriber, stuck, waiting = broker.subscriber(), broker.client(), broker.client()
    stuck.driver.publish(Message("t", LARGE), is_confirmed=True)
    stuck.link.send(stuck.driver.data_to_send()[:1_000])
    broker.wait()
    assert (waiting.publish(body=LARGE), broker.client().publish(body=b"small")) == (WAITING, DONE)
    broker.wait(input_budget.STALL_TIMEOUT_MS + 2 * input_budget.POLL_MS)
    assert (stuck.outcome, waiting.outcome, subscriber.bodies) == (REFUSED, DONE, [b"small", LARGE])
    sees("it does not finish a message, and others wait", stuck)
    assert broker.cores[1].frontend.partial_bytes == 0


def test_message_may_come_byte_by_byte(broker: Broker) -> None:
    subscriber, publisher = broker.subscriber(), broker.client()
    publisher.driver.publish(Message("t", b"slow"), is_confirmed=True)
    for byte in publisher.driver.data_to_send():
        publisher.link.send(bytes([byte]))
    broker.wait(300)
    assert (subscriber.bodies, broker.cores[1].frontend.partial_bytes) == ([b"slow"], 0)


@pytest.mark.parametrize("dialect", main_dialects(), ids=str)
def test_client_that_misses_its_heartbeats_is_closed_and_logged(
    broker: Broker, dialect: Dialect, caplog
) -> None:
    """For a device of MQTT that is the usual end, so the log is spared. The drivers agree on no heartbeats."""
    client = broker.client()
    (session,) = broker.cores[1].frontend.sessions()
    session.core._heartbeats.begin(1_000, session.node.now_ms(), send_ms=0)
    session.set_timer()
    broker.wait(1_800)
    assert client.is_open
    broker.wait(400)
    assert (client.is_open, "missed heartbeats" in caplog.text) == (False, dialect.protocol != "mqtt")


def test_heartbeat_that_the_node_has_not_read_yet_is_not_missed(broker: Broker) -> None:
    client = broker.client()
    (session,) = broker.cores[1].frontend.sessions()
    session.core._heartbeats.begin(1_000, session.node.now_ms(), send_ms=0)
    session.set_timer()
    session.context.timers.has_unread = lambda _: True
    broker.wait(3_000)
    assert client.is_open
    session.context.timers.has_unread = lambda _: False
    broker.wait(2_200)
    assert not client.is_open


def test_backlog_of_an_exclusive_queue_holds_up_no_publisher_and_comes_back_whole(broker: Broker) -> None:
    broker.require_topics()
    broker.cores[1].memory_reports.report(8 * MIB, MIB)
    exclusive = next(each for each in main_dialects() if each.protocol == "amqp10")
    stalled, publisher = broker.subscriber(dialect=exclusive), broker.client()
    stalled.link.set_reading(is_reading=False)
    bodies = [bytes([number]) + LARGE for number in range(20)]
    assert {publisher.publish(body=body) for body in bodies} == {DONE}
    assert backlogs_of(broker.cores[1]).disk_bytes > 0
    stalled.link.set_reading(is_reading=True)
    broker.wait_until(lambda: len(stalled.messages) == len(bodies))
    assert stalled.bodies == bodies
