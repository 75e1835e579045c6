"""The MQTT devices of one process. Each has a persistent session with two filters at QoS 1.

They are impatient, as real ones are: a device that is closed dials another node at once, and it gives up a slow login.
"""

import enum
import random
import resource
import select
import socket
import ssl
import time
from collections import deque
from dataclasses import dataclass
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

from bench.wide import mqtt
from bench.wide.sockets import address_of, tls_context

PATIENCE_S = 30
REDIAL_S = 3
"""After a failed login."""
DIALS_PER_PASS = 200
SOURCE_ADDRESSES = 16
"""The kernel searches long for a free port once an address has used half of them."""
IP_BIND_ADDRESS_NO_PORT = 24


class Count(enum.IntEnum):
    """The places of a process's counters."""

    ONLINE = 0
    VISITS = 1
    RECEIVED = 2  # without duplicates
    OUT_OF_ORDER = 3
    LOST_SESSIONS = 4
    FAILED_LOGINS = 5
    CLOSED = 6  # after a login, by the first node; the other nodes follow


class Order(NamedTuple):
    """Lets devices connect, of which `window` log in at a time. Without a window, they hang up.

    Args:
        leaves_with: each hangs up as soon as it has so many messages. None: it stays.
    """

    devices: range
    window: int = 0
    leaves_with: int | None = None


@dataclass(slots=True, eq=False)
class _Device:
    number: int
    node: int
    socket: Any = None
    unread: bytes = b""
    received: int = 0  # a bit for each message
    leaves_with: int | None = None
    has_greeted: bool = False
    is_subscribed: bool = False


class Devices:
    def __init__(self, hosts: list[str], counts: Any, *, has_tls: bool) -> None:
        """`counts`: integers in shared memory, by `Count`."""
        self._addresses = [address_of(host) for host in hosts]
        self._counts = counts
        self._has_tls = has_tls
        self._rng = random.Random(0)
        self._poll = select.epoll()
        self._by_number: dict[int, _Device] = {}
        self._by_descriptor: dict[int, _Device] = {}
        self._window = 0
        self._waiting: deque[_Device] = deque()
        self._resting: deque[tuple[float, _Device]] = deque()
        self._logging_in: dict[_Device, float] = {}  # with deadlines, the oldest first
        self._visiting = 0

    def serve(self, orders: Connection) -> None:
        """Ends with EOFError when the benchmark has ended."""
        _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        self._poll.register(orders, select.EPOLLIN)
        while True:
            for descriptor, _ in self._poll.poll(0 if self._room() else 0.1):
                if device := self._by_descriptor.get(descriptor):
                    self._step(device)
                elif descriptor == orders.fileno():
                    self._obey(orders.recv())
                    orders.send(None)
            now_s = time.monotonic()
            while self._logging_in and next(iter(self._logging_in.values())) < now_s:
                self._fail(next(iter(self._logging_in)))
            while self._resting and self._resting[0][0] < now_s:
                self._waiting.append(self._resting.popleft()[1])
            for _ in range(self._room()):
                self._dial(self._waiting.popleft())

    def _room(self) -> int:
        busy = len(self._logging_in) + len(self._resting) + self._visiting
        return max(0, min(len(self._waiting), self._window - busy, DIALS_PER_PASS))

    def _obey(self, order: Order) -> None:
        self._window = order.window or self._window
        for number in order.devices:
            device = self._by_number.setdefault(
                number, _Device(number, len(self._by_number) % len(self._addresses))
            )
            if order.window:
                device.leaves_with = order.leaves_with
                self._waiting.append(device)
            elif device.socket is not None:
                self._hang_up(device)

    def _dial(self, device: _Device) -> None:
        device.socket = plain = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        plain.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
        plain.bind((f"127.0.0.{1 + device.number % SOURCE_ADDRESSES}", 0))
        plain.connect_ex(self._addresses[device.node])
        self._by_descriptor[plain.fileno()] = device
        self._logging_in[device] = time.monotonic() + PATIENCE_S
        self._poll.register(plain, select.EPOLLOUT)

    def _step(self, device: _Device) -> None:
        try:
            if device.has_greeted:
                self._read(device)
            else:
                self._greet(device)
        except ssl.SSLWantReadError, BlockingIOError:
            pass
        except OSError:
            self._fail(device)

    def _greet(self, device: _Device) -> None:
        if not isinstance(plain := device.socket, ssl.SSLSocket):
            plain.getpeername()  # raises if the connection was refused
            self._poll.modify(plain, select.EPOLLIN)
            if self._has_tls:
                device.socket = tls_context().wrap_socket(plain, do_handshake_on_connect=False)
        if self._has_tls:
            device.socket.do_handshake()
        device.socket.send(mqtt.connect(f"device-{device.number}", is_persistent=True))
        device.has_greeted = True

    def _read(self, device: _Device) -> None:
        if not (data := device.socket.recv(1 << 14)):
            raise ConnectionResetError
        data, answers = device.unread + data, b""
        while data[1:] and len(data) >= (end := 2 + data[1]):
            answers += self._answer(device, data[:end])
            data = data[end:]
        device.unread = data
        if answers:
            device.socket.send(answers)
        if device.leaves_with == device.received.bit_count() and device not in self._logging_in:
            self._hang_up(device)
            self._counts[Count.VISITS] += 1

    def _answer(self, device: _Device, packet: bytes) -> bytes:
        kind, counts = packet[0] >> 4, self._counts
        if kind == mqtt.PUBLISH:
            if not device.received & (bit := 1 << packet[-1]):
                if device.received != bit - 1:
                    counts[Count.OUT_OF_ORDER] += 1
                counts[Count.RECEIVED] += 1
                device.received |= bit
            return b"\x40\2" + packet[mqtt.PACKET_ID_AT : mqtt.PACKET_ID_AT + 2]
        if not packet.endswith(b"\0" if kind == mqtt.CONNACK else b"\1\1"):
            raise ConnectionRefusedError
        if kind == mqtt.CONNACK and not (device.is_subscribed and packet[2]):
            counts[Count.LOST_SESSIONS] += device.is_subscribed
            return mqtt.subscribe(device.number)
        device.is_subscribed = True
        del self._logging_in[device]
        self._visiting += device.leaves_with is not None
        counts[Count.ONLINE] += 1
        return b""

    def _fail(self, device: _Device) -> None:
        if device in self._logging_in:
            self._counts[Count.FAILED_LOGINS] += 1
            self._resting.append((time.monotonic() + REDIAL_S, device))
        else:
            self._counts[Count.CLOSED + device.node] += 1
            self._waiting.append(device)
        self._hang_up(device)
        others = [node for node in range(len(self._addresses)) if node != device.node]
        device.node = self._rng.choice(others or [device.node])

    def _hang_up(self, device: _Device) -> None:
        if self._logging_in.pop(device, None) is None:
            self._counts[Count.ONLINE] -= 1
            self._visiting -= device.leaves_with is not None
        self._by_descriptor.pop(device.socket.fileno(), None)
        device.socket.close()
        device.socket, device.unread, device.has_greeted = None, b"", False
