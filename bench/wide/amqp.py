"""A blocking AMQP 0-9-1 client with one channel. pika encodes its methods, but would be slower than the brokers."""

import struct

from pika import frame, spec
from pika.amqp_object import Method

from bench.generator import LoadError
from bench.wide.sockets import dial

BODY = bytes(100)
PERSISTENT = spec.BasicProperties(delivery_mode=2)
_HEAD = struct.Struct(">BHI")
_ACK = frame.Method(1, spec.Basic.Ack()).marshal()[: _HEAD.size + 4]
_DELIVER = spec.Basic.Deliver.INDEX.to_bytes(4)


class Client:
    def __init__(self, host: str) -> None:
        self.socket = dial(host)
        self._unread = b""
        self.socket.sendall(frame.ProtocolHeader().marshal())
        self._expect(spec.Connection.Start.INDEX)
        self._send(spec.Connection.StartOk({}, response="\0guest\0guest"), 0)
        self._expect(spec.Connection.Tune.INDEX)
        self._send(spec.Connection.TuneOk(1, spec.FRAME_MAX_SIZE, 0), 0)
        self.call(spec.Connection.Open(), 0)
        self.call(spec.Channel.Open())

    def close(self) -> None:
        self.socket.close()

    def call(self, method: Method, channel: int = 1) -> None:
        """For the methods whose answer has the next number."""
        self._send(method, channel)
        self._expect(method.INDEX + 1)

    def publish(
        self, exchange: str, key: str = "", body: bytes = BODY, properties: spec.BasicProperties = PERSISTENT
    ) -> None:
        frames = (
            frame.Method(1, spec.Basic.Publish(exchange=exchange, routing_key=key)),
            frame.Header(1, len(body), properties),
            frame.Body(1, body),
        )
        self.socket.sendall(b"".join(each.marshal() for each in frames))

    def await_confirm(self) -> None:
        self._expect(spec.Basic.Ack.INDEX)

    def publish_in_turn(self, exchange: str, key: str = "", times: int = 1) -> None:
        for _ in range(times):
            self.publish(exchange, key)
            self.await_confirm()

    def ack_deliveries(self) -> int:
        """Read once, and ack each delivery singly. Returns their number."""
        acks = []
        for method in self._read_methods():
            if not method.startswith(_DELIVER):
                raise LoadError(f"a consumer got {method[:200]!r}")
            acks.append(_ACK + method[5 + method[4] : 13 + method[4]] + b"\0\xce")
        self.socket.sendall(b"".join(acks))
        return len(acks)

    def _send(self, method: Method, channel: int) -> None:
        self.socket.sendall(frame.Method(channel, method).marshal())

    def _expect(self, index: int) -> None:
        while not (methods := self._read_methods()):
            pass
        if [each[:4] for each in methods] != [index.to_bytes(4)]:
            raise LoadError(f"expected {spec.methods[index].NAME}, and got {methods[-1][:200]!r}")

    def _read_methods(self) -> list[bytes]:
        if not (data := self.socket.recv(1 << 16)):
            raise LoadError("the broker has closed an AMQP connection")
        data, at, methods = self._unread + data, 0, []
        while (body := at + _HEAD.size) <= len(data):
            kind, _, size = _HEAD.unpack_from(data, at)
            if body + size >= len(data):
                break
            if kind == spec.FRAME_METHOD:
                methods.append(data[body : body + size])
            at = body + size + 1
        self._unread = data[at:]
        return methods


def confirming(host: str) -> Client:
    client = Client(host)
    client.call(spec.Confirm.Select())
    return client
