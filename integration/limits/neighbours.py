"""Clients that keep to the documented limits, and each of which could once take a node or its records from the others.

Each runs in a thread, and goes on at the next node when its node is gone or refuses it.
"""

import contextlib
import gzip
import itertools
import random
import socket
import struct
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import ClassVar

from integration.harness import ANSWER_S_MAX, Node
from integration.helpers.raw_client import (
    BODY,
    CONTENT,
    FRAME_MAX,
    METHOD,
    Raw,
    frame,
    method,
    publish,
    short,
)
from integration.helpers.raw_stream import OK, RawStream
from tests.protocols.stream import frames

PAUSE_S = 0.2
"""Between two attempts, and between two rounds of a client that never ends by itself."""
SIDE_BY_SIDE = 100
ALL = ".*"
NO_TABLE = bytes(4)
CHANNEL_CLOSE, CONNECTION_CLOSE = (20, 40), (10, 50)
RESOURCE_ERROR, CONNECTION_FORCED = 506, 320


class Neighbour(threading.Thread):
    """Attributes:
    steps: how many pieces of its work were answered.
    setbacks: how often it had to go on at another node, by reason.
    error: what ended it, which no node may do to it.
    """

    USERS: ClassVar[dict[str, tuple[str, str, str]]]
    """Its users, with their permissions to configure, write and read. None has a tag."""
    IS_ENDLESS: ClassVar[bool] = False
    """Whether it works until it is stopped."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        super().__init__(name=type(self).__name__, daemon=True)
        self.nodes = nodes
        self.is_stopped = threading.Event()
        self.steps = 0
        self.setbacks: Counter[str] = Counter()
        self.error: Exception | None = None
        self._next_node = itertools.cycle(nodes)

    def prepare(self) -> None:
        """What an administrator does for it beforehand."""
        for user, allowed in self.USERS.items():
            self.nodes[0].api("PUT", f"users/{user}", {"password": user, "tags": ""})
            permissions = dict(zip(("configure", "write", "read"), allowed, strict=True))
            self.nodes[0].api("PUT", f"permissions/%2F/{user}", permissions)

    def run(self) -> None:
        try:
            self.work()
        except Exception as error:
            self.error = error
            print(f"{self.name} has failed: {error!r}")

    def work(self) -> None:
        raise NotImplementedError

    def persist(self, step: Callable[[Node], object]) -> None:
        """Try a step at one node after the other, until it succeeds or the client is stopped."""
        while not self.is_stopped.is_set():
            try:
                step(next(self._next_node))
            except OSError as error:
                self.setbacks[str(error)[:100]] += 1
                self.is_stopped.wait(PAUSE_S)
            else:
                self.steps += 1
                return


class Pipeliner(Neighbour):
    """It may only read. It sends three requests of the stream protocol in one write, the first of which is refused."""

    USERS: ClassVar = {"pipeliner": ("", "", "^sales$")}
    IS_ENDLESS = True

    def prepare(self) -> None:
        super().prepare()
        _create_streams(self.nodes[0], ["sales"])

    def work(self) -> None:
        while not self.is_stopped.wait(PAUSE_S):
            self.persist(self._ask)

    def _ask(self, node: Node) -> None:
        requests = (
            frames.subscribe(1, 1, "missing"),
            frames.query_offset(2, "billing", "sales"),
            frames.unsubscribe(3, 1),
        )
        with RawStream(node, "pipeliner", "pipeliner") as client:
            client.socket.sendall(b"".join(requests))
            assert {client.read().correlation_id for _ in requests} == {1, 2, 3}


class Deduplicator(Neighbour):
    """It fills the window of ids of many queues, and empties each queue again."""

    USERS: ClassVar = {"tenant": (ALL, ALL, ALL)}
    IS_ENDLESS = True
    QUEUES, IDS = 100, 8_200

    def work(self) -> None:
        ids = (_table("x-dedup-id", str(uuid.uuid4()).encode()) for _ in range(self.IDS))
        contents = [_content(b"x", headers) for headers in ids]
        while not self.is_stopped.is_set():
            self.persist(partial(self._fill, f"tenant.{self.steps % self.QUEUES}", contents))

    def _fill(self, queue: str, contents: list[bytes], node: Node) -> None:
        with _opened(node, "tenant") as client:
            _call(client, _declare(queue))
            client.socket.sendall(publish(1, queue).join([b"", *contents]))
            _call(client, method(1, 50, 30, b"\0\0" + short(queue) + b"\0"))  # queue.purge


class OffsetHoarder(Neighbour):
    """It may only read, and stores offsets under as many long names as its streams take. They exceed the memory."""

    USERS: ClassVar = {"hoarder": ("", "", r"^part\.")}
    STREAMS = tuple(f"part.{number}" for number in range(100))
    NAMES = 10_000

    def prepare(self) -> None:
        super().prepare()
        _create_streams(self.nodes[0], self.STREAMS)

    def work(self) -> None:
        for stream in self.STREAMS:
            self.persist(partial(self._store, stream))

    def _store(self, stream: str, node: Node) -> None:
        names = [f"{number:0255}" for number in range(self.NAMES)]
        with RawStream(node, "hoarder", "hoarder") as client:
            client.socket.sendall(b"".join(frames.store_offset(name, stream, 0) for name in names))
            if (code := client.call(frames.query_offset(1, names[-1], stream)).code) != OK:
                raise ConnectionError(f"the last offset was not stored: code {code}")


class Compressor(Neighbour):
    """Each of its many connections sends one frame of 400 kB, which unpacks to 400 MB."""

    USERS: ClassVar = {"compressor": ("", "^logs$", "")}
    CONNECTIONS, BATCHES = 160, 100
    HOLD_S = 30.0

    def prepare(self) -> None:
        super().prepare()
        _create_streams(self.nodes[0], ["logs"], {"max-length-bytes": "1000000"})

    def work(self) -> None:
        plain = frames.batch([bytes(1_000_000)] * 4)
        entry = frames.raw_sub_entry(list(frames.CODECS).index("gzip"), 4, len(plain), gzip.compress(plain))
        data = frames.publish(0, [(number, entry) for number in range(self.BATCHES)])
        clients: list[RawStream] = []
        with contextlib.ExitStack() as stack:

            def connect(node: Node) -> None:
                client = stack.enter_context(RawStream(node, "compressor", "compressor"))
                assert client.call(frames.declare_publisher(1, 0, "logs")).code == OK
                clients.append(client)

            for _ in range(self.CONNECTIONS):
                self.persist(connect)
            for client in clients:
                _offer(client.socket, data)
            self.is_stopped.wait(self.HOLD_S)


class TransactionHolder(Neighbour):
    """It keeps transactions of 4 MiB open, while another virtual host commits transactions of 5 bytes."""

    USERS: ClassVar = {"holder": (ALL, ALL, ALL)}
    CONNECTIONS, COMMITS = 60, 80

    def prepare(self) -> None:
        super().prepare()
        self.nodes[0].api("PUT", "vhosts/other")
        self.nodes[0].api("PUT", "queues/other/small", {"durable": True})
        self.nodes[0].api("PUT", "queues/%2F/large", {"durable": True})

    def work(self) -> None:
        data = (publish(1, "large") + _content(bytes(1 << 20))) * 4
        with contextlib.ExitStack() as stack:

            def hold(node: Node) -> None:
                client = stack.enter_context(_opened(node, "holder"))
                _call(client, method(1, 90, 10))  # tx.select
                _offer(client.socket, data)

            for number in range(self.COMMITS):
                if number < self.CONNECTIONS:
                    self.persist(hold)
                self.persist(self._commit)

    def _commit(self, node: Node) -> None:
        with _opened(node, "guest", "other") as client:
            _call(client, method(1, 90, 10))
            _call(client, publish(1, "small") + _content(b"hello") + method(1, 90, 20))


class Unbinder(Neighbour):
    """It makes large bindings of its own, and removes them in the next window of the audit trail."""

    USERS: ClassVar = {"unbinder": ("^own", "^own", "^own")}
    BINDINGS, BURST = 1_000, 200

    def __init__(self, nodes: Sequence[Node], next_window_at_s: float) -> None:
        super().__init__(nodes)
        self._next_window_at_s = next_window_at_s

    def prepare(self) -> None:
        super().prepare()
        self.nodes[0].api("PUT", "queues/%2F/own", {"durable": True})
        self.nodes[0].api("PUT", "exchanges/%2F/own", {"type": "direct", "durable": True})

    def work(self) -> None:
        draw = random.Random(1).randbytes
        bindings = [
            (b"\0\0" + short("own") + short("own") + short(str(number)), _table("a", draw(3_900)))
            for number in range(self.BINDINGS)
        ]
        self._send([method(1, 50, 20, names + b"\0" + table) for names, table in bindings])
        self.is_stopped.wait(self._next_window_at_s - time.time())
        self._send([method(1, 50, 50, names + table) for names, table in bindings])

    def _send(self, requests: list[bytes]) -> None:
        for first in range(0, len(requests), self.BURST):
            self.persist(partial(_call_side_by_side, "unbinder", requests[first : first + self.BURST]))


class Deleter(Neighbour):
    """It declares more queues than have an audit record each, and then deletes another user's new queue."""

    USERS: ClassVar = {"deleter": (ALL, ALL, ALL), "shop": (ALL, ALL, ALL)}
    QUEUES, BURST = 520, 260

    def work(self) -> None:
        for first in range(0, self.QUEUES, self.BURST):
            requests = [_declare(f"job.{number}") for number in range(first, first + self.BURST)]
            self.persist(partial(_call_side_by_side, "deleter", requests))
        pay = method(1, 85, 10, b"\1") + publish(1, "payments") + _content(b"pay")  # answered by its confirm
        self.persist(partial(_call_all, "shop", [_declare("payments"), pay]))
        self.persist(partial(_call_all, "deleter", [method(1, 50, 40, b"\0\0" + short("payments") + b"\0")]))


def _create_streams(node: Node, names: Sequence[str], arguments: dict[str, str] | None = None) -> None:
    with RawStream(node) as client:
        for name in names:
            assert client.call(frames.create(1, name, arguments)).code == OK


def _opened(node: Node, user: str, vhost: str = "/") -> Raw:
    client = Raw(node, ANSWER_S_MAX)
    with contextlib.ExitStack() as stack:
        stack.enter_context(client).open(user=user, vhost=vhost)
        stack.pop_all()
    return client


def _call_all(user: str, requests: list[bytes], node: Node) -> None:
    with _opened(node, user) as client:
        for request in requests:
            _call(client, request)


def _call_side_by_side(user: str, requests: list[bytes], node: Node) -> None:
    """A connection gets one answer after the other, and each change of the metadata waits for all nodes."""
    shares = [requests[first::SIDE_BY_SIDE] for first in range(SIDE_BY_SIDE)]
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        list(pool.map(partial(_call_all, user, node=node), shares))


def _call(client: Raw, request: bytes) -> None:
    """Wait for the answer. Only a node that is short of memory or leaves may close the client instead."""
    client.socket.sendall(request)
    if (answer := client.read()) is None:
        raise ConnectionError("closed without an answer")
    kind, _, payload = answer
    if kind == METHOD and struct.unpack_from(">HH", payload) in (CHANNEL_CLOSE, CONNECTION_CLOSE):
        code, text = int.from_bytes(payload[4:6]), payload[7 : 7 + payload[6]].decode()
        assert code == CONNECTION_FORCED or (code == RESOURCE_ERROR and "low on memory" in text), text
        raise ConnectionError(text)


def _offer(connection: socket.socket, data: bytes) -> None:
    """Send as much as the node takes without a wait. It may leave the rest unread, or be gone."""
    connection.settimeout(PAUSE_S)
    with contextlib.suppress(OSError):
        connection.sendall(data)


def _declare(queue: str) -> bytes:
    """A durable queue."""
    return method(1, 50, 10, b"\0\0" + short(queue) + b"\2" + NO_TABLE)


def _table(key: str, value: bytes) -> bytes:
    field = short(key) + b"S" + len(value).to_bytes(4) + value
    return len(field).to_bytes(4) + field


def _content(body: bytes, headers: bytes = b"") -> bytes:
    """The frames of a message behind its basic.publish."""
    header = struct.pack(">HHQH", 60, 0, len(body), 0x2000 if headers else 0) + headers
    size = FRAME_MAX - 8
    pieces = (frame(BODY, 1, body[start : start + size]) for start in range(0, len(body), size))
    return frame(CONTENT, 1, header) + b"".join(pieces)
