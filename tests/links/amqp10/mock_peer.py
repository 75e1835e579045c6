"""An AMQP 1.0 broker with one queue, which behaves as users report of Azure Service Bus and IBM MQ."""

from node.protocols.amqp10.connection.serial import MASK, unwrap
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.frames import (
    AMQP_HEADER,
    EMPTY_FRAME,
    SASL_HEADER,
    decode_frame,
    encode_frame,
)
from node.protocols.amqp10.wire.sections import decode_message

CHANNEL, HANDLE, FIRST_ID = 7, 3, MASK - 5
"""Its numbers differ from the client's, and soon wrap."""
PUSH = {"dest_protocol": "amqp10", "dest_uri": "amqp://u:p@mock", "dest_address": "q", "dest_queue": None}
PULL = {"src_protocol": "amqp10", "src_uri": "amqp://u:p@mock", "src_address": "q", "src_queue": None}


class MockPeer:
    """A broker of pair.py. It grants `credit` and `window` `delay_ticks` after one is used up, and asserts both."""

    is_down = False
    header = SASL_HEADER
    credit, window, delay_ticks, frame_max, message_bytes_max = 100, 1_000, 0, 512, None
    idle_ticks_max = 1 << 30
    settles = True
    product = "mock"

    def __init__(self, **options):
        vars(self).update(options)
        self.queue, self.outcomes, self.frames, self.unsettled = [], [], [], {}
        self.connections = self.detaches = 0
        self._wire = self._link = None

    @property
    def bodies(self):
        return [decode_message(each).value for each in self.queue]

    def seen(self, kind):
        return [each for each in self.frames if type(each) is kind]

    def accept(self, wire, _protocol, *, is_local):
        self.disconnect(self.connections)
        self.connections += 1
        self._wire, self._input, self._expected, self._partial = wire, b"", self.header, b""
        self._frames_in = self._frames_max = self._idle_ticks = self._starved_ticks = 0
        self._next_id = FIRST_ID
        return self.connections

    def disconnect(self, conn):
        if conn == self.connections:
            self.queue[:0], self.unsettled = self.unsettled.values(), {}
            self._wire = self._link = None

    def send(self, body, payload=b"", channel=CHANNEL):
        self._wire.feed([encode_frame(channel, body, payload)])

    def detach(self):
        self.detaches += 1
        self._link = None
        self.send(p.Detach(HANDLE, True, p.Error("amqp:link:detach-forced", "Idle\ntimeout")))

    def wait(self, _turns):
        if self._link is None:
            return
        self._wire.feed([EMPTY_FRAME])
        self._idle_ticks += 1
        self._starved_ticks += 1
        self._serve()
        if self._idle_ticks > self.idle_ticks_max:
            self.detach()

    def receive(self, conn, data):
        if conn != self.connections:
            return
        self._input += data
        if self._expected:
            self._wire.feed([self._expected])
            if not self._input.startswith(self._expected):
                return
            if self._expected == SASL_HEADER:
                self.send(p.SaslMechanisms(("MSSBCBS", "PLAIN", "ANONYMOUS")), channel=0)
            self._input, self._expected = self._input[8:], b""
        while self._input:
            size = int.from_bytes(self._input[:4])
            assert size <= self.frame_max
            frame, self._input = decode_frame(self._input), self._input[size:]
            self.frames.append(frame.body)
            self._on_frame(*frame)
        if self._link is not None:
            self._serve()

    def _on_frame(self, channel, body, payload):
        match body:
            case p.SaslInit():
                self._expected = AMQP_HEADER
                self.send(p.SaslOutcome(int(b"wrong" in body.initial_response)), channel=0)
            case p.Open():
                self.send(
                    p.Open(
                        "mock",
                        max_frame_size=self.frame_max,
                        idle_time_out=2_000,
                        properties={"product": self.product},
                    ),
                    channel=0,
                )
            case p.Begin():
                self.send(
                    p.Begin(
                        remote_channel=channel,
                        next_outgoing_id=FIRST_ID,
                        incoming_window=0,
                        outgoing_window=9,
                    )
                )
            case p.Attach():
                self._link, self._idle_ticks = body, 0
                self._count = self._count_max = FIRST_ID if body.role else 0
                more = {"initial_delivery_count": FIRST_ID, "max_message_size": self.message_bytes_max}
                self.send(
                    p.Attach(
                        body.name, HANDLE, not body.role, source=p.Source("q"), target=body.target, **more
                    )
                )
            case p.Flow() if self._link is not None and self._link.role:
                self._count_max = unwrap(body.delivery_count, near=self._count) + body.link_credit
            case p.Transfer() if self._link is not None:
                self._on_transfer(body, payload)
            case p.Disposition(role=p.RECEIVER, state=p.ACCEPTED):
                for each in range(body.first, body.last + 1):
                    del self.unsettled[each]
            case p.Detach() if self._link is not None:
                self._link = None
                self.send(p.Detach(HANDLE, body.closed))

    def _on_transfer(self, body, payload):
        assert self._frames_in < self._frames_max, "beyond the window"
        assert self._count < self._count_max, "beyond the credit"
        self._frames_in += 1
        self._idle_ticks = self._starved_ticks = 0
        self._partial += payload
        if not body.more:
            outcome = self.outcomes.pop(0) if self.outcomes else p.ACCEPTED
            self.queue += [self._partial] * (outcome == p.ACCEPTED)
            self._count, self._partial = self._count + 1, b""
            self.send(p.Disposition(p.RECEIVER, body.delivery_id, settled=self.settles, state=outcome))

    def _serve(self):
        while self._link.role and self.queue and self._count < self._count_max:
            self._deliver(self.queue.pop(0))
        is_starved = self._count == self._count_max or self._frames_in == self._frames_max
        if not self._link.role and is_starved and self.credit and self._starved_ticks >= self.delay_ticks:
            self._count_max, self._frames_max = self._count + self.credit, self._frames_in + self.window
            session = {
                "next_incoming_id": self._frames_in,
                "next_outgoing_id": FIRST_ID,
                "outgoing_window": 9,
            }
            self.send(
                p.Flow(
                    incoming_window=self.window,
                    handle=HANDLE,
                    delivery_count=self._count,
                    link_credit=self.credit,
                    **session,
                )
            )

    def _deliver(self, message):
        """Only its first frame has the delivery's id."""
        number, step = self._next_id & MASK, 50_000
        self.unsettled[number], self._idle_ticks = message, 0
        self._next_id += 1
        self._count += 1
        for at in range(0, len(message), step):
            first = () if at else (number, b"tag", 0)
            self.send(p.Transfer(HANDLE, *first, more=at + step < len(message)), message[at : at + step])
