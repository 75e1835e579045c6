"""An AMQP 1.0 client without a socket: take `data_to_send`, and give the server's bytes to `receive_data`.

It never waits, so all calls may be pipelined. It asserts what a strict client demands of a server: frame sizes, the
session window, link credit, delivery ids without gaps, one outcome for each delivery, and the order of frames.
"""

from dataclasses import dataclass, field
from itertools import count
from typing import Any, NamedTuple

from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.composites import Composite, to_described
from node.protocols.amqp10.wire.frames import (
    AMQP_HEADER,
    SASL_HEADER,
    Frame,
    decode_frame,
    encode_frame,
    frame_size,
)
from node.protocols.amqp10.wire.sections import Message, data_body, decode_message, encode_message, value_body

WRAP = 1 << 32
WIDE_WINDOW = (1 << 31) - 1


def data_message(body: bytes) -> bytes:
    return encode_message(Message(body=data_body(body)))


def control_message(body: p.Declare | p.Discharge) -> bytes:
    return encode_message(Message(body=value_body(to_described(body))))


class Delivery(NamedTuple):
    id: int
    payload: bytes
    is_settled: bool

    @property
    def message(self) -> Message:
        return decode_message(self.payload)


@dataclass(eq=False)
class Link:
    """`attached`, `detached` and `flows` are the server's frames. `outcomes` are by delivery id."""

    session: Session = field(repr=False)
    attach: p.Attach
    delivery_count: int = 0
    limit: int = 0  # the delivery count at which the credit ends
    attached: p.Attach | None = None
    detached: p.Detach | None = None
    is_detaching: bool = False
    flows: list[p.Flow] = field(default_factory=list)
    deliveries: list[Delivery] = field(default_factory=list)
    outcomes: dict[int, Any] = field(default_factory=dict)
    _highest_limit: int = 0
    _partial: Delivery | None = None

    @property
    def credit(self) -> int:
        return max(self.limit - self.delivery_count, 0)

    @property
    def error(self) -> p.Error | None:
        """With which the server has ended the link, its session or its connection."""
        end = self.detached or self.session.ended or self.session.client.closed
        return end.error if end else None

    def send(
        self,
        message: Message | bytes,
        *,
        settled: bool = False,
        piece_bytes: int = 0,
        txn: bytes | None = None,
    ) -> int:
        """Send a message, or its encoding, whatever the credit. Returns its delivery id."""
        payload = message if isinstance(message, bytes) else encode_message(message)
        opened = self.session.client.opened
        size = piece_bytes or (opened.max_frame_size if opened else 512) - 64
        state = None if txn is None else p.TransactionalState(txn)
        size -= 0 if piece_bytes or txn is None else 32
        delivery_id = self.start(payload[:size], settled=settled, more=len(payload) > size, state=state)
        for at in range(size, len(payload), size):
            self.transfer(payload[at : at + size], more=at + size < len(payload))
        return delivery_id

    def start(self, payload: bytes, **fields: Any) -> int:
        """Send the first frame of a delivery. Returns its id."""
        delivery_id = self.session.next_delivery_id % WRAP
        self.session.next_delivery_id += 1
        self.delivery_count += 1
        if not fields.get("settled"):
            self.session.unsettled[delivery_id] = self
        self.transfer(
            payload,
            **{
                "delivery_id": delivery_id,
                "delivery_tag": b"%d" % delivery_id,
                "message_format": 0,
                **fields,
            },
        )
        return delivery_id

    def discharge(self, txn: bytes, *, fail: bool = False) -> int:
        return self.send(control_message(p.Discharge(txn, fail)))

    def transfer(self, payload: bytes, **fields: Any) -> None:
        self.session.next_outgoing_id += 1
        self.session.write(p.Transfer(self.attach.handle, **fields), payload)

    def flow(self, credit: int, **fields: Any) -> None:
        self.limit = self.delivery_count + credit
        self._highest_limit = max(self._highest_limit, self.limit)
        seen = self.delivery_count % WRAP if self.attached else None
        self.session.flow(handle=self.attach.handle, delivery_count=seen, link_credit=credit, **fields)

    def detach(self, *, closed: bool = True) -> None:
        if not self.is_detaching:
            self.is_detaching = True
            self.session.write(p.Detach(self.attach.handle, closed))

    def receive(self, body: p.Flow | p.Transfer | p.Detach, payload: bytes) -> None:
        if isinstance(body, p.Transfer):
            self._receive_transfer(body, payload)
        elif isinstance(body, p.Detach):
            self.detached = body
            if self.session.client.answers_ends and not self.session.is_ending:
                self.detach()
        else:
            self.flows.append(body)
            assert body.delivery_count is not None and body.link_credit is not None
            if self.attach.role is p.SENDER:
                self.limit = (
                    self.delivery_count
                    - (self.delivery_count - body.delivery_count) % WRAP
                    + body.link_credit
                )
            else:
                self.delivery_count += (body.delivery_count - self.delivery_count) % WRAP
                assert self.delivery_count <= self._highest_limit

    def _receive_transfer(self, body: p.Transfer, payload: bytes) -> None:
        session = self.session
        session.next_incoming_id += 1
        assert session.next_incoming_id <= session.incoming_limit, "beyond the session window"
        if self._partial is None:
            assert body.delivery_id == session.expected_id % WRAP, "a gap in the delivery ids"
            self._partial = Delivery(session.expected_id % WRAP, b"", bool(body.settled))
            session.expected_id += 1
            self.delivery_count += 1
            assert self.delivery_count <= self._highest_limit, "beyond the link credit"
        self._partial = self._partial._replace(payload=self._partial.payload + payload)
        if not body.more:
            self.deliveries.append(self._partial)
            self._partial = None


class Session:
    """Each flow opens the incoming window to `window` frames. `begun` and `ended` are the server's frames."""

    def __init__(self, client: Client, channel: int, *, window: int, first_id: int) -> None:
        self.client, self.channel = client, channel
        self.window = self.incoming_limit = window
        self.next_outgoing_id = self.next_delivery_id = first_id
        self.next_incoming_id = self.expected_id = 0
        self.begun: p.Begin | None = None
        self.ended: p.End | None = None
        self.is_ending = False
        self.unsettled: dict[int, Link] = {}
        self.settlements: list[p.Disposition] = []  # of the server's own deliveries
        self._links: list[Link] = []
        self._by_remote_handle: dict[int, Link] = {}
        self.write(p.Begin(next_outgoing_id=first_id, incoming_window=window, outgoing_window=WIDE_WINDOW))

    def write(self, body: Composite, payload: bytes = b"") -> None:
        self.client.write(body, payload, self.channel)

    def sender(self, target: str | p.Target | p.Coordinator | None, **fields: Any) -> Link:
        """`fields` are those of `Attach`."""
        terminus = target if isinstance(target, Composite) else p.Target(target)
        return self._attach(
            {
                "role": p.SENDER,
                "source": p.Source(),
                "target": terminus,
                "initial_delivery_count": 0,
                **fields,
            }
        )

    def receiver(self, source: str | p.Source, credit: int = 0, **fields: Any) -> Link:
        terminus = p.Source(source) if isinstance(source, str) else source
        link = self._attach({"role": p.RECEIVER, "source": terminus, "target": p.Target(), **fields})
        if credit:
            link.flow(credit)
        return link

    def _attach(self, fields: dict[str, Any]) -> Link:
        self._links = [link for link in self._links if not (link.detached and link.is_detaching)]
        used = {link.attach.handle for link in self._links}
        handle = next(handle for handle in count() if handle not in used)
        attach = p.Attach(**{"name": f"link-{self.channel}-{handle}", "handle": handle, **fields})
        self._links.append(Link(self, attach, attach.initial_delivery_count or 0))
        self.write(attach)
        return self._links[-1]

    def flow(self, **fields: Any) -> None:
        self.incoming_limit = max(self.incoming_limit, self.next_incoming_id + self.window)
        self.write(
            p.Flow(
                next_incoming_id=self.next_incoming_id % WRAP if self.begun else None,
                incoming_window=self.window,
                next_outgoing_id=self.next_outgoing_id % WRAP,
                outgoing_window=WIDE_WINDOW,
                **fields,
            )
        )

    def settle(
        self, first: int, last: int | None = None, outcome: p.DeliveryState | None = p.ACCEPTED
    ) -> None:
        self.write(p.Disposition(p.RECEIVER, first, last, settled=True, state=outcome))

    def end(self) -> None:
        if not self.is_ending:
            self.is_ending = True
            self.write(p.End())

    def receive(self, body: Any, payload: bytes) -> None:
        match body:
            case p.Attach(name, handle, role):
                assert handle not in self._by_remote_handle
                waiting = [link for link in self._links if not link.attached and link.attach.role != role]
                link = self._by_remote_handle[handle] = next(
                    link for link in waiting if link.attach.name == name
                )
                link.attached = body
            case p.Detach(handle):
                self._by_remote_handle.pop(handle).receive(body, payload)
            case p.Transfer(handle) | p.Flow(handle=int(handle)):
                self._by_remote_handle[handle].receive(body, payload)
            case p.Disposition(p.RECEIVER, first, last):
                for step in range(1 if last is None else (last - first) % WRAP + 1):
                    delivery_id = (first + step) % WRAP
                    self.unsettled.pop(delivery_id).outcomes[delivery_id] = body.state
            case p.Disposition():
                self.settlements.append(body)
            case p.End():
                self.ended = body
                if self.client.answers_ends:
                    self.end()
        if isinstance(body, p.Flow):
            assert body.next_outgoing_id == self.next_incoming_id % WRAP


class Client:
    """`opened` and `closed` are the server's frames. With `answers_ends`, it answers `detach`, `end` and `close`."""

    def __init__(self, *, answers_ends: bool = True) -> None:
        self.answers_ends = answers_ends
        self.headers: list[bytes] = []
        self.sasl_code: int | None = None
        self.opened: p.Open | None = None
        self.closed: p.Close | None = None
        self.output: list[bytes] = []
        self._is_closing = False
        self._frame_max = 512
        self._input = b""
        self._channels = count()
        self._beginning: list[Session] = []
        self._sessions: dict[int, Session] = {}

    def connect(
        self, user: str = "guest", password: str = "guest", vhost: str | None = None, **fields: Any
    ) -> None:
        """Log in and open. `fields` are those of `Open`."""
        self.log_in("PLAIN", f"\0{user}\0{password}".encode())
        self.open(**{"hostname": None if vhost is None else f"vhost:{vhost}", **fields})

    def log_in(self, mechanism: str, response: bytes | None) -> None:
        self.output.append(SASL_HEADER)
        self.write(p.SaslInit(mechanism, response))

    def open(self, container_id: str = "test", **fields: Any) -> None:
        body = p.Open(container_id, **fields)
        self._frame_max = max(body.max_frame_size, 512)
        self.output.append(AMQP_HEADER)
        self.write(body)

    def begin(self, channel: int | None = None, *, window: int = WIDE_WINDOW, first_id: int = 0) -> Session:
        channel = next(self._channels) if channel is None else channel
        self._beginning.append(Session(self, channel, window=window, first_id=first_id))
        return self._beginning[-1]

    def close(self) -> None:
        self.write(p.Close())
        self._is_closing = True

    def write(self, body: Composite, payload: bytes = b"", channel: int = 0) -> None:
        if not self._is_closing:
            self.output.append(encode_frame(channel, body, payload))

    def data_to_send(self) -> bytes:
        output, self.output = self.output, []
        return b"".join(output)

    def receive_data(self, data: bytes) -> list[Frame]:
        data, offset, frames = self._input + data, 0, []
        while len(data) - offset >= 8:
            if data.startswith(b"AMQP", offset):
                self.headers.append(data[offset : offset + 8])
                offset += 8
                continue
            end = offset + frame_size(data, offset, self._frame_max)
            if end > len(data):
                break
            frames.append(decode_frame(data, offset))
            self._receive(*frames[-1])
            offset = end
        self._input = data[offset:]
        return frames

    def _receive(self, channel: int, body: Any, payload: bytes) -> None:
        assert self.closed is None, "a frame after close"
        match body:
            case None | p.SaslMechanisms() | p.SaslChallenge():
                pass
            case p.SaslOutcome(code):
                self.sasl_code = code
            case p.Open():
                self.opened = body
            case p.Close():
                assert self.opened, "close without open"
                self.closed = body
                if self.answers_ends:
                    self.close()
            case p.Begin():
                assert channel not in self._sessions
                session = next(one for one in self._beginning if one.channel == body.remote_channel)
                self._beginning.remove(session)
                self._sessions[channel], session.begun = session, body
            case p.End():
                self._sessions.pop(channel).receive(body, payload)
            case _:
                self._sessions[channel].receive(body, payload)
