"""The toy's session: it translates requests into the scripts of node/session/. `TOY` is its row of `PROTOCOLS`."""

from functools import partial

from node.broker.effects import Slice
from node.broker.metadata.records import BindingRecord
from node.connection.lifecycle import Login
from node.message.records import read_record
from node.runtime.protocols.client_protocol import ClientPort, ClientProtocol
from node.session.access import login
from node.session.channels.channel import ClientChannel
from node.session.channels.consume import consume
from node.session.channels.holder import ConsumerOptions
from node.session.channels.session import SessionWithChannels
from node.session.clients.client import Handshake
from node.session.context import SessionContext
from node.session.flow_control import charges
from node.session.pending_requests import Script, Task
from node.session.topology import declare
from tests.toy.core import EXCHANGE, ToyCore


class ToyChannel(ClientChannel):
    wire: ToyCore

    def subscribe(self, topic: str) -> None:
        self.run(self._subscribe(topic))

    def _subscribe(self, topic: str) -> Script:
        queue, _ = yield from declare.declare_queue(
            self, "", {}, durable=True, exclusive=False, auto_delete=True
        )
        yield from declare.bind(self, BindingRecord(self.session.vhost, EXCHANGE, queue, False, topic, {}))
        yield from consume(self, queue, queue, ConsumerOptions({}))
        self.wire.send(b"ok")
        self.session.touch()

    def _subject(self) -> str:
        return f"topic '{self.method}'"

    def write_records(self, data: bytes, offset: int, piece: Slice, head: bytes, holder: int) -> None:
        for delivery_id in range(piece.first_id, piece.first_id + piece.count):
            record, offset = read_record(data, offset)
            self.wire.unacked.append((holder, delivery_id))
            self.count_output(
                self.wire.send(b"msg", record.routing_key.encode(errors="replace"), record.body)
            )


class ToySession(SessionWithChannels[ToyChannel, Login]):
    core: ToyCore
    protocol = "toy"
    handshake = Handshake("toy", "PLAIN", {}, timeout_s=0)

    def __init__(self, line_bytes_max: int, context: SessionContext, conn: int, **client: object) -> None:
        super().__init__(context, conn, core=ToyCore(line_bytes_max, context.node.now_ms()), **client)

    def _control(self, event: Login) -> None:
        self.log_in(partial(self._check, credentials=event), self._open)

    def _check(self, task: Task, credentials: Login) -> Script:
        yield from login.authenticate(task, self, credentials, charges.LOGIN)
        yield from self.enter(task, credentials.vhost)
        if error := self.admit_channel():
            raise error

    def _open(self) -> None:
        self.add_channel(ToyChannel(self, self.core, ToyChannel.subscribe, self.channel_closed))
        self.core.logged_in()


TOY = ClientProtocol(
    "toy",
    (ClientPort("toy", "toy"),),
    lambda config, _core, _port: partial(ToySession, config.message_size_bytes_max),
)
