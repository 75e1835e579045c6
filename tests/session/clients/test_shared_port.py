"""A port on which the protocol header chooses between AMQP 0-9-1 and 1.0."""

import pytest

from node.limits import HANDSHAKE_TIMEOUT_MS
from node.protocols.amqp091.session.session import AmqpSession
from node.protocols.amqp10.session.session import Amqp10Session
from node.protocols.amqp10.wire.frames import SASL_HEADER
from node.session.clients.shared_port import SharedPort
from tests.protocols.amqp10.client import Client
from tests.session.loopback import Loopback

OWN_HEADER = b"AMQP\x00\x00\x09\x01"
PORT = SharedPort(AmqpSession, {SASL_HEADER: Amqp10Session})


def connect(broker: Loopback, **options):
    socket, chunks = broker.connect(sessions=PORT, **options), []
    socket.feed = chunks.extend
    return socket, chunks


@pytest.mark.parametrize(("header", "kind"), [(OWN_HEADER, AmqpSession), (SASL_HEADER, Amqp10Session)])
def test_header_may_come_byte_by_byte(header: bytes, kind: type) -> None:
    broker = Loopback()
    socket, chunks = connect(broker)
    for byte in header:
        assert not chunks
        socket.write(bytes([byte]))
    assert b"PLAIN" in b"".join(chunks)
    assert [type(each) for each in broker.frontend.sessions()] == [kind]


@pytest.mark.parametrize("is_loopback", [False, True])
def test_new_session_has_the_clients_bytes_and_origin_but_not_the_old_timer(is_loopback: bool) -> None:
    broker, client = Loopback(), Client()
    socket, chunks = connect(broker, loopback=is_loopback)
    client.connect()
    socket.write(client.data_to_send())
    broker.tick(HANDSHAKE_TIMEOUT_MS + 1)
    client.receive_data(b"".join(chunks))
    assert (client.opened is not None, socket.is_closed) == (is_loopback, not is_loopback)


def test_unknown_header_is_answered_with_the_ports_own() -> None:
    socket, chunks = connect(Loopback())
    socket.write(SASL_HEADER[:-1])
    socket.write(b"\x07")
    assert (chunks, socket.is_closed) == ([OWN_HEADER], True)


@pytest.mark.parametrize("sent", [b"", SASL_HEADER[:5]], ids=["nothing", "half"])
@pytest.mark.parametrize("end", ["silence", "loss", "stop", "cut off"])
def test_undecided_client_leaves_nothing(sent: bytes, end: str) -> None:
    broker = Loopback()
    frontend, (socket, chunks) = broker.frontend, connect(broker)
    socket.write(sent)
    match end:
        case "silence":
            broker.tick(HANDSHAKE_TIMEOUT_MS + 1)
        case "loss":
            assert not frontend.hang_up(socket.conn)
            broker.lose(socket)
        case "stop":
            frontend.close_all("enough")
        case "cut off":
            frontend.set_cut_off(is_cut_off=True)
    socket.write(SASL_HEADER[len(sent) :])
    assert (chunks, broker.clients, frontend.connection_count, broker.faults) == ([], {}, 0, [])
