"""What clients do not read is bounded for all together: who reads goes on, who does not read is cut off."""

import pytest

from node.protocols.amqp091.wire import methods as m
from node.session.flow_control import output_budget
from node.session.flow_control.output_budget import OVER_BUDGET_ALLOWANCE_BYTES, STALL_TIMEOUT_MS
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready, ready_count, watched

BOUND = 100_000


def _consumer(broker: Loopback) -> Client:
    client = ready(broker)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    return client


def _holds(broker: Loopback, client: Client, size_bytes: int) -> None:
    """What the socket of a client still has to send."""
    broker.frontend.unread(client.conn, size_bytes)
    broker.run()


def test_who_reads_everything_goes_on_when_the_others_have_too_much_to_read() -> None:
    broker = Loopback(budget_bytes_max=BOUND)
    slow, fast = _consumer(broker), _consumer(broker)
    _holds(broker, slow, BOUND + 1)
    watched(broker).publish("q", b"1", b"2", channel=9)
    assert ([item.body for item in slow.take()], [item.body for item in fast.take()]) == ([], [b"2"])
    _holds(broker, slow, 0)
    assert [item.body for item in slow.take()] == [b"1"]


def test_deliveries_wait_in_the_log_while_the_kernel_may_take_no_more() -> None:
    broker = Loopback()
    consumer = _consumer(broker)
    broker.frontend.unread(consumer.conn, 0, is_full=True)
    watched(broker).publish("q", b"1", channel=9)
    assert consumer.take() == []
    _holds(broker, consumer, 0)
    assert [item.body for item in consumer.take()] == [b"1"]


def test_nobody_is_sent_large_messages_when_twice_the_bound_is_unread(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(output_budget, "UNREAD_BYTES_MAX", OVER_BUDGET_ALLOWANCE_BYTES)
    broker = Loopback(budget_bytes_max=BOUND)
    slow, fast = _consumer(broker), _consumer(broker)
    _holds(broker, slow, 2 * BOUND + 1)
    watched(broker).publish("q", *[bytes(2 * OVER_BUDGET_ALLOWANCE_BYTES)] * 2, channel=9)
    assert slow.take() + fast.take() == []
    _holds(broker, slow, 0)
    assert len(slow.take() + fast.take()) == 2


def test_who_reads_gets_small_portions_however_much_is_unread() -> None:
    """If it stops reading, it is left with one portion."""
    broker = Loopback(budget_bytes_max=BOUND)
    _holds(broker, ready(broker), 100 * BOUND)
    fast, writes = _consumer(broker), []
    feed = fast.feed
    fast.feed = lambda chunks: (writes.append(sum(map(len, chunks))), feed(chunks))
    bodies = [b"%1000d" % number for number in range(200)]
    watched(broker).publish("q", *bodies, channel=9)
    assert [item.body for item in fast.take()] == bodies
    assert max(writes) <= OVER_BUDGET_ALLOWANCE_BYTES


def test_who_has_settled_all_gets_one_larger_message_when_twice_the_bound_is_unread() -> None:
    broker = Loopback(budget_bytes_max=BOUND)
    _holds(broker, ready(broker), 2 * BOUND + 1)
    fast = _consumer(broker)
    watched(broker).publish("q", *[bytes(2 * OVER_BUDGET_ALLOWANCE_BYTES)] * 2, channel=9)
    assert len(fast.take()) == 1
    fast.send(1, m.BasicAck(1))
    assert len(fast.take()) == 1


def test_get_of_a_large_message_waits_for_the_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(output_budget, "UNREAD_BYTES_MAX", OVER_BUDGET_ALLOWANCE_BYTES)
    broker = Loopback(budget_bytes_max=BOUND)
    slow, client = ready(broker), ready(broker)
    _holds(broker, slow, 2 * BOUND + 1)
    watched(broker).publish("q", b"small", bytes(2 * OVER_BUDGET_ALLOWANCE_BYTES), channel=9)
    client.send(1, m.BasicGet(queue="q"), m.BasicGet(queue="q"))
    broker.tick(50)
    assert [item.body for item in client.take()] == [b"small"]
    _holds(broker, slow, 0)
    broker.tick(50)
    assert len(client.take()) == 1


def test_messages_of_one_turn_are_bounded_too() -> None:
    """A hundred consumers may get a large message each, before it is known that none of them reads."""
    broker = Loopback(budget_bytes_max=BOUND)
    clients = [_consumer(broker) for _ in range(6)]
    broker.held.update(dict.fromkeys((1, 2)))
    for _ in clients:
        watched(broker).publish("q", bytes(BOUND), channel=9)
    broker.held.clear()
    broker._apply()
    assert broker.frontend._context.output_budget.turn_output_bytes < 4 * BOUND
    broker.run()
    assert [len(client.take()) for client in clients] == [1] * 6


def test_who_reads_nothing_is_cut_off_and_its_messages_go_to_others() -> None:
    broker = Loopback(budget_bytes_max=BOUND)
    silent = _consumer(broker)
    watched(broker).publish("q", b"1", channel=9)
    _holds(broker, silent, BOUND + 1)
    broker.tick(STALL_TIMEOUT_MS // 2)
    assert not silent.is_closed
    broker.tick(STALL_TIMEOUT_MS // 2)
    assert silent.is_closed
    assert ready_count(watched(broker)) == 1


def test_who_reads_one_large_write_slowly_stays_although_it_frees_nothing() -> None:
    broker = Loopback(budget_bytes_max=BOUND)
    slow = _consumer(broker)
    for left in range(9, 0, -1):
        broker.frontend.unread(slow.conn, left * BOUND, (10 - left) * BOUND)
        broker.tick(STALL_TIMEOUT_MS - 1000)
        assert (slow.is_closed, broker.frontend.unread_bytes) == (False, 10 * BOUND)
    broker.frontend.disconnect(slow.conn)
    assert broker.frontend.unread_bytes == 0


def test_who_reads_slowly_stays() -> None:
    broker = Loopback(budget_bytes_max=BOUND)
    slow = _consumer(broker)
    for left in range(9, 0, -1):
        _holds(broker, slow, left * BOUND)
        broker.tick(STALL_TIMEOUT_MS - 1000)
    assert not slow.is_closed


def _ignore_returns(broker: Loopback, count: int) -> Client:
    """A client that reads nothing, and publishes up to so many unroutable messages of a tenth of `BOUND`."""
    client = ready(broker)
    broker.writable(client, is_writable=False)
    for _ in range(count):
        if not client.is_paused():
            client.publish("nowhere", bytes(BOUND // 10), mandatory=True)
    return client


def test_replies_that_a_client_does_not_read_stop_no_other_publisher() -> None:
    broker = Loopback(node_bytes_max=BOUND, connection_bytes_max=BOUND * 6 // 10)
    careless, careful = _ignore_returns(broker, 10), ready(broker)
    careful.publish("q", bytes(BOUND // 2))
    assert (careless.is_paused(), careful.is_paused()) == (True, False)
    broker.writable(careless, is_writable=True)
    assert not careless.is_paused()


@pytest.mark.parametrize(("budget_bytes", "returned"), [(4 << 20, 10), (4 * BOUND, 5)])
def test_a_full_budget_leaves_a_client_only_its_share_of_unread_replies(
    budget_bytes: int, returned: int
) -> None:
    broker = Loopback(budget_bytes_max=budget_bytes)
    ready(broker)
    assert len(_ignore_returns(broker, 10).take()) == returned
