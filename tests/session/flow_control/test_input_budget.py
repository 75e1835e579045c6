"""Unfinished messages of all connections together are bounded: who does not fit waits, and nobody waits for ever."""

import struct

from node.broker.metadata.records import Scope
from node.message.properties import BasicProperties, encode_header
from node.protocols.amqp091.wire import methods as m
from node.protocols.amqp091.wire.methods import method_frame
from node.session.flow_control.input_budget import (
    BYTES_PER_CHECK_MIN,
    CHECKS_PER_MESSAGE_MAX,
    STALL_TIMEOUT_MS,
)
from node.session.flow_control.memory_guard import UNMEASURED_ROOM, Room
from node.session.flow_control.unread_deliveries import SocketBacklog
from tests.node.parts import input_budget_of, memory_guard_of
from tests.session.access.brokers import limited
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready, ready_count, watched

ROOM = 1_000_000
LARGE = 600_000
"""Larger than a run, so that its frames are taken one by one."""
FRAME = 100_000
PIECE = 1000
"""Of a body, so small that nobody who sends one a second is seen to go on."""


def _frame(kind: int, channel: int, payload: bytes) -> bytes:
    return struct.pack(">BHI", kind, channel, len(payload)) + payload + b"\xce"


def _begin(client: Client, channel: int = 1, size: int = LARGE, before: bytes = b"") -> None:
    """The header of a message, and a first piece of it."""
    client.write(
        before
        + method_frame(channel, m.BasicPublish(routing_key="q"))
        + _frame(2, channel, encode_header(size, BasicProperties()))
        + _frame(3, channel, bytes(PIECE))
    )


def _finish(client: Client, channel: int = 1, size: int = LARGE) -> None:
    for sent in range(PIECE, size, FRAME):
        client.write(_frame(3, channel, bytes(min(FRAME, size - sent))))


def _pass_time(broker: Loopback, time_ms: int) -> None:
    for _ in range(0, time_ms, 1000):
        broker.tick(1000)


def _closes(client: Client) -> list[m.ConnectionClose]:
    return [method for method in client.take_methods() if isinstance(method, m.ConnectionClose)]


def test_publisher_waits_for_budget_until_another_has_finished() -> None:
    broker = Loopback(budget_bytes_max=ROOM)
    first, second, third = ready(broker), ready(broker), ready(broker)
    for client in (first, second, third):
        _begin(client)
    assert [client.paused for client in (first, second, third)] == [False, True, True]
    _finish(first)
    assert [client.paused for client in (first, second, third)] == [False, False, True]
    _finish(second)
    _finish(third)
    assert ready_count(watched(broker)) == 3
    assert broker.frontend.partial_bytes == 0


def test_large_messages_arrive_one_by_one_while_the_memory_is_less_than_the_budget() -> None:
    broker = Loopback(budget_bytes_max=3 * LARGE + ROOM // 2)
    budget, clients = input_budget_of(broker), [ready(broker) for _ in range(3)]
    budget.set_headroom(0)
    for client in clients:
        _begin(client)
    assert [client.paused for client in clients] == [False, True, True]
    _finish(clients[0])
    assert [client.paused for client in clients] == [False, False, True]
    budget.set_headroom(3 * LARGE)
    broker.tick(100)
    assert not clients[2].paused


def test_clients_with_two_messages_under_way_are_not_closed_when_the_memory_shrinks() -> None:
    """Each waits with the second one, so neither could finish the first."""
    broker = Loopback(budget_bytes_max=8 * ROOM)
    clients = [ready(broker) for _ in range(2)]
    for client in clients:
        client.write(method_frame(2, m.ChannelOpen()))
        _begin(client, size=4 * LARGE)
        _finish(client, size=4 * LARGE - PIECE)
    input_budget_of(broker).set_headroom(0)
    for client in clients:
        _begin(client, channel=2)
    assert all(client.paused for client in clients)
    _pass_time(broker, 1000)
    assert not any(client.paused or _closes(client) for client in clients)


def test_publisher_that_was_let_in_is_not_stopped_again_when_others_wait() -> None:
    """Its frames come in pieces that end anywhere."""
    broker = Loopback(budget_bytes_max=ROOM)
    first, second = ready(broker), ready(broker)
    _begin(first)
    _begin(second)
    body = _frame(3, 1, bytes(FRAME))
    for at in range(0, len(body), 30_000):
        first.write(body[at : at + 30_000])
        assert not first.paused


def test_small_messages_and_consumers_go_on_when_the_budget_is_used_up() -> None:
    broker = Loopback(budget_bytes_max=ROOM)
    for _ in range(3):
        _begin(ready(broker))
    client = ready(broker)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    _begin(client, size=3000)
    assert not client.paused
    _finish(client, size=3000)
    assert [len(item.body or b"") for item in client.take()] == [3000]


def test_silent_client_is_refused_when_others_wait_for_its_reservation() -> None:
    """The text names the setting, for the client did nothing that was wrong yesterday."""
    broker = Loopback(budget_bytes_max=ROOM)
    silent, other = ready(broker), ready(broker)
    _begin(silent)
    _begin(other)
    _pass_time(broker, STALL_TIMEOUT_MS + 2000)
    (close,) = _closes(silent)
    assert (close.reply_code, "memory_bytes_max" in close.reply_text) == (506, True)
    assert (other.paused, _closes(other)) == (False, [])
    _finish(other)
    assert ready_count(watched(broker)) == 1


def test_client_that_goes_on_is_not_refused() -> None:
    """However long it takes, and though another one waits."""
    broker = Loopback(budget_bytes_max=10 * ROOM)
    slow, other = ready(broker), ready(broker)
    _begin(slow, size=6 * ROOM)
    _begin(other, size=6 * ROOM)
    for _ in range(40):
        slow.write(_frame(3, 1, bytes(FRAME)))
        broker.tick(1000)
    assert (other.paused, _closes(slow)) == (True, [])


def test_client_that_would_take_too_long_for_its_message_is_refused() -> None:
    broker = Loopback(budget_bytes_max=10 * ROOM)
    slow, other = ready(broker), ready(broker)
    _begin(slow, size=6 * ROOM)
    _begin(other, size=6 * ROOM)
    check_bytes = 6 * ROOM // CHECKS_PER_MESSAGE_MAX * 9 // 10
    assert check_bytes > BYTES_PER_CHECK_MIN
    for _ in range(3):
        slow.write(_frame(3, 1, bytes(check_bytes)))
        _pass_time(broker, STALL_TIMEOUT_MS)
    assert (other.paused, len(_closes(slow))) == (False, 1)


def test_client_whose_input_waits_for_a_busy_node_is_not_refused() -> None:
    broker = Loopback(budget_bytes_max=ROOM)
    unread, other = ready(broker), ready(broker)
    broker.frontend.watch_sockets(lambda _: SocketBacklog(), has_unread=lambda _: True)
    _begin(unread)
    _begin(other)
    _pass_time(broker, STALL_TIMEOUT_MS + 2000)
    assert _closes(unread) == []
    _finish(unread)
    _finish(other)
    assert ready_count(watched(broker)) == 2


def test_half_a_message_may_rest_when_nobody_waits() -> None:
    broker = Loopback(budget_bytes_max=ROOM)
    client = ready(broker)
    _begin(client)
    for _ in range(5):
        _pass_time(broker, STALL_TIMEOUT_MS)
        client.write(_frame(8, 0, b""))
    _finish(client)
    assert ready_count(watched(broker)) == 1


def test_clients_that_wait_for_each_other_are_parted() -> None:
    """Each has begun a message on one channel, and gets no budget for that on another."""
    broker = Loopback(budget_bytes_max=10 * ROOM)
    one, other = ready(broker), ready(broker)
    for client in (one, other):
        client.open(2)
        _begin(client, size=3 * ROOM)
        _finish(client, size=3 * ROOM - 1)
    for client in (one, other):
        _begin(client, channel=2, size=3 * ROOM + client.conn)
    assert (one.paused, other.paused) == (True, True)
    _pass_time(broker, STALL_TIMEOUT_MS + 2000)
    assert [len(_closes(client)) for client in (one, other)] == [1, 0]
    assert not other.paused


def test_publisher_that_waits_gives_up_the_reservation_of_its_last_message() -> None:
    """One read has the end of a message, and the beginning of a larger one."""
    broker = Loopback(budget_bytes_max=ROOM)
    one, other = ready(broker), ready(broker)
    for client in (one, other):
        _begin(client, size=300_000)
        _finish(client, size=300_000 - 1)
    for client in (one, other):
        _begin(client, before=_frame(3, 1, b"."))
    assert (one.paused, other.paused) == (False, True)
    _finish(one)
    _finish(other)
    assert ready_count(watched(broker)) == 4


def test_waiting_publisher_is_notified_of_block_and_unblock() -> None:
    broker = Loopback(budget_bytes_max=ROOM)
    first, second = ready(broker), ready(broker, "connection.blocked")
    _begin(first)
    _begin(second)
    broker.tick(1000)
    assert second.take_methods() == [m.ConnectionBlocked(reason="low on memory")]
    _finish(first)
    assert second.take_methods() == [m.ConnectionUnblocked()]


def test_budget_is_free_again_when_those_who_held_it_are_gone() -> None:
    broker = Loopback(budget_bytes_max=ROOM)
    clients = [ready(broker) for _ in range(10)]
    for client in clients:
        _begin(client)
    assert broker.frontend.partial_bytes <= ROOM
    for client in clients:
        broker.lose(client)
    assert (broker.frontend.partial_bytes, broker.frontend.waiting_count) == (0, 0)


def test_beginnings_of_messages_that_wait_are_charged() -> None:
    """Each has been read as far as one read goes, so thousands of them would fill the node."""
    broker = Loopback(budget_bytes_max=ROOM)
    clients = [ready(broker) for _ in range(4)]
    memory_guard_of(broker).set_headroom(Room(5 * PIECE // 2, 0), [])
    for client in clients:
        _begin(client)
    assert [[close.reply_code for close in _closes(client)] for client in clients] == [[], [], [], [506]]
    memory_guard_of(broker).set_headroom(UNMEASURED_ROOM, [])
    for client in clients[:3]:
        _finish(client)
    assert ready_count(watched(broker)) == 3


def test_publishers_wait_as_long_as_their_beginnings_fit() -> None:
    """What a measurement has found does not count a second time."""
    broker = Loopback(budget_bytes_max=ROOM)
    clients = [ready(broker) for _ in range(20)]
    for number, client in enumerate(clients):
        free_bytes = (len(clients) - number + 1) * FRAME
        memory_guard_of(broker).set_headroom(Room(free_bytes, 0), [])
        _begin(client)
    assert broker.frontend.waiting_count == len(clients) - 1
    memory_guard_of(broker).set_headroom(UNMEASURED_ROOM, [])
    for client in clients:
        _finish(client)
    assert ready_count(watched(broker)) == len(clients)


def test_no_message_begins_to_wait_just_below_the_alarm() -> None:
    """The alarm would block it, and only its end frees its memory."""
    broker = Loopback(budget_bytes_max=ROOM)
    first, second = ready(broker), ready(broker)
    memory_guard_of(broker).set_headroom(Room(40 << 20, 10 << 20), [])
    _begin(first)
    _begin(second)
    assert (_closes(first), [close.reply_code for close in _closes(second)]) == ([], [506])


def test_nothing_is_kept_of_a_client_that_is_refused_within_a_message() -> None:
    """It sends on, and a frame of each of thousands would fill the node."""
    broker = Loopback(budget_bytes_max=ROOM)
    first, second = ready(broker), ready(broker)
    memory_guard_of(broker).set_headroom(Room(0, 0), [])
    _begin(first)
    _begin(second)
    second.write(_frame(3, 1, bytes(FRAME))[:-1])
    assert (len(_closes(second)), broker.frontend._sessions[second.conn].core.arrived_bytes) == (1, 0)


def test_user_with_most_waiting_messages_gives_a_place_to_another() -> None:
    broker = limited(Scope.USER, "u")
    input_budget_of(broker).budget.bytes_max = ROOM
    clients, other = [ready(broker) for _ in range(3)], broker.connect().login(user="u").open()
    memory_guard_of(broker).set_headroom(Room(5 * PIECE // 2, 0), [])
    for client in (*clients, other):
        _begin(client)
    assert [len(_closes(client)) for client in (*clients, other)] == [0, 0, 1, 0]
    assert other.paused


def test_a_client_that_reads_no_replies_keeps_no_reservation_from_others() -> None:
    """Its socket is not read, but that is its own doing."""
    broker = Loopback(budget_bytes_max=ROOM, connection_bytes_max=10_000)
    careless, careful = ready(broker), ready(broker)
    broker.writable(careless.open(2), is_writable=False)
    _begin(careless)
    careless.publish("nowhere", bytes(6_000), bytes(6_000), channel=2, mandatory=True)
    broker.frontend.watch_sockets(lambda _: SocketBacklog(), has_unread=lambda _: True)
    _begin(careful)
    assert (careless.is_paused(), careful.is_paused()) == (True, True)
    _pass_time(broker, STALL_TIMEOUT_MS + 2_000)
    assert (len(_closes(careless)), careful.is_paused()) == (1, False)
