"""Asks a broker's queues for their counts over AMQP. Those of RabbitMQ's HTTP API are seconds old, or missing."""

import os
import socket
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from node.cli.http_client import Unavailable
from node.links.amqp.client import DATA_CHANNEL, AmqpClient, Script
from node.links.amqp.declarations import ACCESS_REFUSED, declare_nothing
from node.links.amqp.stream_tail import Tail, TailSearch
from node.links.ends import Message
from node.links.interfaces import LinkContext, Receiver
from node.links.rabbitmq.stream_port import StreamPortClient
from node.links.uri import Uri
from node.net.outbound.reasons import DialError, reason_of
from node.net.outbound.tls_options import client_tls
from node.protocols.amqp091.wire.methods import (
    BasicGet,
    ChannelClose,
    Method,
    QueueDeclare,
    QueueDeclareOk,
    method_frame,
)

CONNECTION_NAME_PREFIX: Final = "warren migrate"
TIMEOUT_S: Final = 60
TICK_S: Final = 0.1
STREAM_PORT_RETRY_S: Final = 60
PIPELINED_MAX: Final = 200
"""Their answers fit the buffers of the sockets, which nobody reads while the questions are written."""


class Probe(AmqpClient):
    """A blocking connection to one vhost, without heartbeats. Any failure raises Unavailable, and closes it."""

    def __init__(self, uri: Uri) -> None:
        self.title = f"{CONNECTION_NAME_PREFIX} {os.urandom(4).hex()}"
        self._wire = _BlockingSocket()
        self._failure = ""
        self._tail_search: TailSearch | None = None
        self._counts: list[QueueDeclareOk | None] = []
        self._awaited = 0
        self._awaits_get = self._has_peeked = False
        self._stream_connection: tuple[StreamPortClient, _BlockingSocket] | None = None
        self._stream_retry_due_s = 0.0
        context = LinkContext(
            1, self.title, "", self._wire, lambda: int(time.time() * 1000), os.urandom, lambda: ("", "")
        )
        try:
            super().__init__(context, replace(uri, options={**uri.options, "heartbeat": "0"}))
        except OSError as error:
            raise Unavailable(
                f"{uri}: {error.strerror if isinstance(error, socket.gaierror) else reason_of(error)}"
            ) from None
        except (DialError, UnicodeError) as error:
            raise Unavailable(f"{uri}: {error}") from None
        self._run_script_to_end(declare_nothing(self))

    def count(self, queues: Sequence[str]) -> list[QueueDeclareOk | None]:
        """For each queue its counts, or None if it is gone or down. The question counts as a use for x-expires.

        The questions are pipelined, so that 10,000 of them do not take as many round trips.
        """
        self._counts = []
        while len(self._counts) < len(queues) and not self.is_closed:
            if not self._awaited:
                asked = queues[len(self._counts) : len(self._counts) + PIPELINED_MAX]
                self._awaited = len(asked)
                self.write(
                    b"".join(
                        [method_frame(DATA_CHANNEL, QueueDeclare(queue=each, passive=True)) for each in asked]
                    )
                )
            self._wire.read()
        if self.is_closed:
            raise Unavailable(self._failure)
        return self._counts

    def on_method(self, method: Method) -> None:
        if isinstance(method, QueueDeclareOk) and self._awaited:
            self._counts.append(method)
            self._awaited -= 1

    def survives(self, close: ChannelClose) -> bool:
        """The broker discards the questions behind the one that it has refused."""
        if close.reply_code == ACCESS_REFUSED or not self._awaited:
            return False
        self._counts.append(None)
        self._awaited = 0
        return True

    def has_message(self, queue: str) -> bool:
        """By basic.get, which a quorum queue answers only with a majority. The queue gets the message back."""

        def ask() -> Script:
            self._awaits_get, self._has_peeked = True, False
            yield BasicGet(queue=queue)
            self._awaits_get = False
            if self._has_peeked:
                yield from self.release_peeked()

        self._run_script_to_end(ask())
        return self._has_peeked

    def end_of(self, stream: str, count: int) -> int | None:
        """See `TailSearch`."""
        search = self._tail_search = TailSearch(self, stream, count)
        self._run_script_to_end(search.start())
        while not search.is_done:
            self._wire.read(may_idle=True)
            search.tick()
            self._run_script_to_end(declare_nothing(self))
        return search.end

    @property
    def has_stream_connection(self) -> bool:
        return self._stream_connection is not None and not self._stream_connection[0].is_closed

    def tail_via_stream_protocol(self, number: int, stream: str, count: int) -> Tail | None:
        """Over the stream protocol, which also sees compressed batches. None: that port cannot be had."""
        if not (number and self.has_stream_connection):
            if not number or time.monotonic() < self._stream_retry_due_s:
                return None
            wire = _BlockingSocket()
            context, uri = replace(self.context, dialer=wire), replace(self.uri, port=number)
            with suppress(OSError, DialError):
                self._stream_connection = StreamPortClient(context, uri, self.server, lambda: None), wire
        tail = None
        while self._stream_connection is not None and self.has_stream_connection:
            port, wire = self._stream_connection
            if tail is None and port.is_open:
                tail = port.search_tail(stream, count)
            wire.read(may_idle=port.is_searching_tail)
            port.tick()
            if tail is not None and tail.is_done:
                return tail
        if tail is None:
            self._stream_retry_due_s = time.monotonic() + STREAM_PORT_RETRY_S
        return None

    def close(self) -> None:
        super().close()
        if self._stream_connection is not None:
            self._stream_connection[0].close()

    def on_peeked(self, message: Message) -> None:
        if self._awaits_get:
            self._has_peeked = True
            self._resume(None)
        elif self._tail_search is not None:
            self._tail_search.peeked(message)

    def on_failure(self, reason: str) -> None:
        self._failure = reason

    def _run_script_to_end(self, script: Script) -> None:
        self.run(script)
        while self.is_busy and not self.is_closed:
            self._wire.read()
        if self.is_closed:
            raise Unavailable(self._failure)


class _BlockingSocket:
    """A `Dialer`, and the one `Socket` that it opens."""

    def dial(self, uri: Uri, receiver: Receiver) -> _BlockingSocket:
        self._receiver = receiver
        tls = client_tls(uri) if uri.has_tls else None
        self._socket = socket.create_connection((uri.host, uri.port), TIMEOUT_S)
        if tls is not None:
            self._socket = tls.context.wrap_socket(self._socket, server_hostname=tls.server_name or None)
        return self

    def read(self, *, may_idle: bool = False) -> None:
        try:
            self._socket.settimeout(TICK_S if may_idle else TIMEOUT_S)
            data = self._socket.recv(1 << 16)
        except OSError as error:
            if not (may_idle and isinstance(error, TimeoutError)):
                self._receiver.lost(reason_of(error))
            return
        if data:
            self._receiver.received(data)
        else:
            self._receiver.lost(reason_of(None))

    def write(self, data: bytes | memoryview) -> None:
        with suppress(OSError):  # the next read reports it
            self._socket.sendall(data)

    def set_reading(self, *, is_reading: bool) -> None:
        """It reads only on demand."""

    def close(self) -> None:
        self._socket.close()
