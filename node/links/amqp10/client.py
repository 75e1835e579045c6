"""The client's side of an AMQP 1.0 connection, without IO: SASL, one session for messages, and its one link.

The names of the container and of the link are the same for each owner, so a broker finds a durable subscription again.
Azure Service Bus detaches a link that has been idle for ten minutes. That is no failure: the link is attached again.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Final

from node.errors import AmqpError
from node.links.amqp10 import capability, login, management
from node.links.amqp10.session import Session
from node.links.connection import LinkConnection
from node.links.interfaces import LinkContext
from node.links.uri import Uri
from node.protocols.amqp10.wire import frames
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.codec import scan
from node.protocols.amqp10.wire.errors import Condition, DecodeError
from node.protocols.amqp10.wire.scan_items import ACCEPTED, ERROR, FRAME, TRANSFERS

HANDLE: Final = 0
FRAME_BYTES_MAX: Final = 131_072
TERMINUS_DURABILITY: Final = 2
"""The durability of a terminus. With less, RabbitMQ 3 declares a transient queue."""
OUTCOMES: Final = tuple(f"amqp:{name}:list" for name in ("accepted", "rejected", "released", "modified"))
IDLE_DETACH_MS_MIN: Final = 1_000
"""A link that the broker detaches sooner was not idle, and waits for a backoff."""
ERROR_CHARS_MAX: Final = 500
_WRONG_HEADER_TEXTS: Final = {
    frames.AMQP_HEADER: "the broker has no SASL: add sasl=none to the URI",
    frames.SASL_HEADER: "the broker needs SASL: remove sasl=none from the URI",
}


@dataclass(slots=True, frozen=True)
class Terminus:
    """`address` goes to the broker as it is. `declares`: at RabbitMQ or Warren, a missing queue is declared.

    `capability` is one of `capability.CHOICES`. None: a queue, unless the broker says that the address is a topic.
    """

    uris: Sequence[Uri]
    address: str
    declares: bool = True
    capability: str | None = capability.NONE

    @property
    def queue(self) -> str:
        """The queue that it names at RabbitMQ or Warren; "" if it names none."""
        return management.queue_of_address(self.address, is_topic=self.capability == capability.TOPIC)


class Amqp10Client(LinkConnection):
    """A subclass gets the frames of the link, by `on_attached` and the methods below it.

    Attributes:
        is_rabbitmq: the broker is RabbitMQ 4 or Warren, whose addresses, outcomes and annotations are known.
        condition: of the error with which the broker has ended the link; "" if there is none.
    """

    protocol = "AMQP 1.0"
    heartbeat = frames.EMPTY_FRAME
    role: ClassVar[str]
    _read: Callable[[bytes], int]  # returns how many bytes it has taken

    def __init__(self, context: LinkContext, terminus: Terminus, attempt: int) -> None:
        super().__init__(context, terminus.uris[attempt % len(terminus.uris)])
        self.terminus = terminus
        self.name = f"warren-{context.key:016x}-{self.role}"
        self.is_open = self.is_attached = self.is_rabbitmq = False
        self.condition = ""
        self.capabilities: Sequence[str] = ()
        self.frame_max = frames.FRAME_BYTES_MIN
        self.session = Session(0, self.write)
        self.lookup: management.QueueLookup | None = None
        self._sessions_by_channel: dict[int, Session] = {}  # by our channel
        self._sessions: dict[int, Session] = {}  # by the broker's
        self._capability = terminus.capability or capability.QUEUE
        self._is_guessing = terminus.capability is None  # until the broker has attached the link
        self._is_inquiring = self._is_detaching_inquiry = False  # see `capability.inquiry`
        self._attached_ms = 0
        self._buffer = b""
        self._sasl = login.sasl_init(self.uri)  # until its outcome
        self._send_header()

    # -- for a subclass

    def attach(self) -> p.Attach:
        raise NotImplementedError

    @property
    def asked_capabilities(self) -> tuple[str, ...]:
        """For the terminus in `attach`."""
        return () if self._capability == capability.NONE else (self._capability,)

    @property
    def is_idle(self) -> bool:
        """No delivery is unsettled."""
        raise NotImplementedError

    def on_attached(self, attach: p.Attach) -> None:
        raise NotImplementedError

    def on_frame(self, body: p.Flow | p.Transfer | p.Disposition, payload: bytes) -> None:
        raise NotImplementedError

    def on_transfers(self, first_id: int, payloads: list[bytes]) -> None:
        """Frames that each end a delivery."""

    def on_accepted(self, first_id: int, last_id: int) -> None:
        """The broker has accepted and settled these."""

    def on_read(self) -> None:
        """All frames of one read were reported, or all before an error."""

    def on_lookup(self) -> None:
        """The broker has described the queue, or it will not."""
        if self.session.channel not in self._sessions_by_channel:
            self._sessions_by_channel[self.session.channel] = self.session
            self.session.begin()

    def on_detached(self, detach: p.Detach) -> None:
        is_forced = detach.error is not None and detach.error.condition == Condition.DETACH_FORCED
        has_lasted = self.is_attached and self.context.now_ms() >= self._attached_ms + IDLE_DETACH_MS_MIN
        self.is_attached = False
        if not self._is_detaching_inquiry:
            self.session.send(p.Detach(HANDLE, detach.closed))
        self._is_detaching_inquiry = False
        fact = f"the broker has detached the link of {self.terminus.address!r}"
        if self._is_guessing and capability.says_topic(detach.error):
            self._capability, self._is_guessing, self._is_inquiring = capability.NONE, False, False
            self._attach()
        elif self._is_inquiring or (is_forced and has_lasted and self.is_idle):
            self._is_inquiring = False
            self._attach()
        elif self._is_guessing and not self.is_rabbitmq:
            key = "src-capability" if self.role == "source" else "dest-capability"
            self._fail_with(detach.error, f"{fact} (if that is no queue, set {key} to topic)")
        else:
            self._fail_with(detach.error, fact)

    # -- LinkConnection

    @property
    def _awaits_answer(self) -> bool:
        return not self.is_attached

    def close(self) -> None:
        super().close()
        self._read = len  # a method of its own would keep it in memory
        for session in (self.session, *self._sessions_by_channel.values()):
            session.discard()

    def _send_close(self) -> None:
        self.write(frames.encode_frame(0, p.Close()))

    def received(self, data: bytes) -> None:
        self._read_ms = self.context.now_ms()
        self._buffer += data
        try:
            while not self.is_closed and (consumed := self._read(self._buffer)):
                self._buffer = self._buffer[consumed:]
        except AmqpError as error:
            self.fail(f"the broker breaks the protocol: {error.text}")
        if not self.is_closed:
            self.on_read()
        self.intake.after_read()

    # -- the login

    @property
    def _protocol_header(self) -> bytes:
        return frames.AMQP_HEADER if self._sasl is None else frames.SASL_HEADER

    def _send_header(self) -> None:
        self._read = self._read_header
        self.write(self._protocol_header)
        if self._sasl is None:
            body = p.Open(
                self.uri.options.get("container_id", self.name),
                login.hostname(self.uri),
                FRAME_BYTES_MAX,
                idle_time_out=login.idle_ms(self.uri) or None,
                properties={"product": "Warren", "connection_name": self.context.title},
            )
            self.write(frames.encode_frame(0, body))

    def _read_header(self, data: bytes) -> int:
        header = data[: frames.HEADER_BYTES]
        if header == self._protocol_header:
            self._read = self._read_frames if self._sasl is None else self._read_sasl
            return len(header)
        if len(header) == frames.HEADER_BYTES or not b"AMQP".startswith(header[:4]):
            other = "the answer is not AMQP 1.0: check the port, and whether it needs amqps://"
            self.fail(_WRONG_HEADER_TEXTS.get(header, other))
        return 0

    def _read_sasl(self, data: bytes) -> int:
        assert self._sasl is not None
        if len(data) < frames.HEADER_BYTES or len(data) < (
            size := frames.frame_size(data, 0, FRAME_BYTES_MAX)
        ):
            return 0
        match frames.decode_frame(data).body:
            case p.SaslMechanisms(offered) if self._sasl.mechanism in offered:
                self.write(frames.encode_frame(0, self._sasl))
            case p.SaslMechanisms(offered):
                names = ", ".join(offered)[:ERROR_CHARS_MAX]
                self.fail(
                    f"the broker offers {names}, not {self._sasl.mechanism}: check the user and the option sasl"
                )
            case p.SaslChallenge():
                self.write(frames.encode_frame(0, p.SaslResponse(b"")))
            case p.SaslOutcome(p.SASL_OK):
                self._sasl = None
                self._send_header()
            case _:
                self.fail("the broker refuses the login: check the user and the password")
        return size

    def _on_open(self, body: p.Open) -> None:
        self._is_logged_in = True
        self._renew_deadline()
        self._write_idle_ms = (body.idle_time_out or 0) // 2
        self._read_idle_ms = 2 * login.idle_ms(self.uri)
        self.frame_max = min(max(body.max_frame_size, frames.FRAME_BYTES_MIN), FRAME_BYTES_MAX)
        self.capabilities = body.offered_capabilities
        product = (body.properties or {}).get("product")
        self.is_rabbitmq = (
            product == "RabbitMQ" and management.LINK_PAIR_CAPABILITY in body.offered_capabilities
        )
        if self._is_guessing and product == capability.ARTEMIS_PRODUCT:
            if capability.ARTEMIS_QUEUE_SEPARATOR in self.terminus.address:
                self._capability, self._is_guessing = capability.NONE, False
            self._is_inquiring = self._is_guessing and self.role != "source"
        if self.is_rabbitmq and body.channel_max and (queue := self.terminus.queue):
            session = self._sessions_by_channel[1] = Session(1, self.write)
            self.lookup = management.QueueLookup(
                session, queue, self.on_lookup, declares=self.terminus.declares
            )
        else:
            self.on_lookup()

    # -- frames

    def _read_frames(self, data: bytes) -> int:
        items, consumed = scan(data, FRAME_BYTES_MAX)
        for item in items:
            if self.is_closed:
                break
            if item[0] == TRANSFERS:
                self._on_transfers(self._session_of(item[1]), item[3], item[5])
            elif item[0] == ACCEPTED and self._session_of(item[1]) is self.session:
                self.on_accepted(item[2], item[3])
            elif item[0] == FRAME and item[2]:
                self._on_frame(item[1], *frames.decode_body(item[2]))
            elif item[0] == ERROR:
                raise DecodeError(item[1])
        return consumed

    def _session_of(self, channel: int) -> Session:
        if channel not in self._sessions:
            raise DecodeError(f"channel {channel} has no session")
        return self._sessions[channel]

    def _on_transfers(self, session: Session, first_id: int, payloads: list[bytes]) -> None:
        session.next_incoming_id += len(payloads)
        if self.lookup is not None and session is self.lookup.session:
            self.lookup.on_frame(p.Transfer(HANDLE), payloads[0])
        elif self.is_attached:
            self.on_transfers(first_id, payloads)

    def _on_frame(self, channel: int, body: Any, payload: bytes) -> None:
        match body:
            case p.Open() if not self._is_logged_in:
                self._on_open(body)
                return
            case p.Close():
                self._fail_with(body.error, "the broker has closed the connection")
                return
            case p.Begin(remote_channel=int(ours)) if ours in self._sessions_by_channel:
                self._sessions[channel] = self._sessions_by_channel[ours]
        session = self._session_of(channel)
        if isinstance(body, p.Begin | p.Flow):
            session.update(body)
        session.next_incoming_id += isinstance(body, p.Transfer)
        if self.lookup is not None and session is self.lookup.session:
            self.lookup.on_frame(body, payload)
        else:
            self._on_session_frame(body, payload)

    def _on_session_frame(self, body: Any, payload: bytes) -> None:
        match body:
            case p.Begin():
                self._attach()
            case p.Attach(source=p.Source()) if self._is_inquiring:
                self._is_detaching_inquiry = True
                self.session.send(p.Detach(HANDLE, closed=True))
            # Without its terminus it is a refusal, whose reason follows.
            case p.Attach() if (body.target if body.role == p.RECEIVER else body.source) is not None:
                self.is_attached, self._is_guessing, self._attached_ms = True, False, self.context.now_ms()
                self.on_attached(body)
            case p.Flow() | p.Transfer() | p.Disposition() if self.is_attached:
                self.on_frame(body, payload)
            case p.Detach():
                self.on_detached(body)
            case p.End():
                self._fail_with(body.error, "the broker has ended the session")

    def _attach(self) -> None:
        self._renew_deadline()
        address = self.terminus.address
        self.session.send(
            capability.inquiry(self.name, HANDLE, address) if self._is_inquiring else self.attach()
        )

    def _fail_with(self, error: p.Error | None, fact: str) -> None:
        self.is_attached, self.condition = False, "" if error is None else error.condition
        self.on_read()  # outcomes that came before it count
        self.fail(append_error_text(fact, error))


def append_error_text(fact: str, error: p.Error | None) -> str:
    if error is None:
        return fact
    text = f"{error.condition} - {error.description}" if error.description else error.condition
    return f"{fact}: {text[:ERROR_CHARS_MAX]}"
