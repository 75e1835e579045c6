"""The client's side of an AMQP 0-9-1 connection, without IO: login, heartbeats, requests, and received messages.

It has two channels. Messages use `DATA_CHANNEL`, and an error there ends the connection. Requests use the other one,
which is opened again after an error. They are made by scripts, one script at a time:

    def declare() -> Script:
        reply = yield QueueDeclare(queue="orders", passive=True)  # may raise ChannelError
"""

from collections import deque
from collections.abc import Generator
from io import BytesIO
from typing import Any, ClassVar, Final

from node.errors import AmqpError
from node.links.budget import LARGE_BYTES
from node.links.connection import HEARTBEAT_S, LinkConnection
from node.links.ends import Message, Refusal
from node.links.interfaces import LinkContext
from node.links.uri import Uri
from node.message.content_header import ORIGINAL
from node.message.field_types import Table
from node.protocols.amqp091.wire import methods
from node.protocols.amqp091.wire.codec import scan
from node.protocols.amqp091.wire.link_methods import CAPABILITY, ORIGINALS_CAPABILITY
from node.protocols.amqp091.wire.methods import Method, decode_method, frame, method_frame
from node.protocols.amqp091.wire.scan_items import ACK, BODY, HEADER, HEARTBEAT, METHOD

Script = Generator[Method, Any]

REPLY_SUCCESS: Final = 200
RESOURCE_ERROR: Final = 506
DATA_CHANNEL: Final = 1
REQUEST_CHANNEL: Final = 2
PREFETCH_MAX: Final = 0xFFFF
FRAME_BYTES_MAX: Final = 131_072
FRAME_BYTES_MIN: Final = 4_096
RECEIVED_FRAME_BYTES_MAX: Final = 16 << 20
"""A broker cannot split a content header, so that may exceed the agreed size."""

_ORIGINAL_EXTRA_BYTES: Final = 1_024
"""An original is mostly at most so much larger than the headers that it converts to."""
_DELIVER: Final = 60 << 16 | 60
_CAPABILITIES: Final = (
    "authentication_failure_close",
    "basic.nack",
    "connection.blocked",
    "consumer_cancel_notify",
    "exchange_exchange_bindings",
    "publisher_confirms",
    ORIGINALS_CAPABILITY,
)


class ChannelError(Exception):
    """The broker has refused a request. If a script lets it pass, the connection fails with its text."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


class AmqpClient(LinkConnection):
    """A subclass gets the events, by `on_failure` and the methods below it.

    Attributes:
        server: the properties of the broker, once a script runs.
        blocked_reason: see `Destination`.
        close_code: of the channel whose end has ended the connection.
        lacked_resources: the broker has closed the connection for that reason, as Warren does in a memory alarm.
    """

    heartbeat = frame(8, 0, b"")
    is_source: ClassVar[bool] = False
    """A destination gets only messages that its link holds already, and their confirms free the budget."""

    def __init__(self, context: LinkContext, uri: Uri) -> None:
        super().__init__(context, uri)
        self.server: Table = {}
        self.lacked_resources = False
        self.blocked_reason: Refusal | None = None
        self.close_code = 0
        self.frame_max = FRAME_BYTES_MAX
        self._scripts: deque[Script] = deque()  # the first one waits for a reply, if `_is_logged_in`
        self._is_deaf = self._has_warned = False
        self._buffer = b""
        self._incoming: Message | None = None  # its content is not complete
        self._body: list[bytes] = []
        self._large_body: BytesIO | None = None  # it grows in place, and `getvalue` copies nothing
        self._missing_bytes = 0
        self._messages: list[Message] = []  # complete, and not yet reported
        self.write(b"AMQP\x00\x00\x09\x01")

    # -- for a subclass

    def on_method(self, method: Method) -> None:
        """On the channel `DATA_CHANNEL`, and without content."""

    def on_messages(self, messages: list[Message]) -> None:
        """Deliveries, or returned messages."""

    def on_peeked(self, message: Message) -> None:
        """A delivery on the channel `REQUEST_CHANNEL`."""

    def survives(self, _close: methods.ChannelClose) -> bool:
        """The broker has closed the channel `DATA_CHANNEL`. True: it is opened again, and the connection stays."""
        return False

    def on_ack(self, first: int, last: int, *, is_multiple: bool) -> None:
        """One basic.ack for each of these tags."""

    def on_read(self) -> None:
        """All events of one read were reported."""

    def run(self, script: Script) -> None:
        """Run a script after the login, and after all earlier scripts."""
        self._scripts.append(script)
        if self._is_logged_in and len(self._scripts) == 1:
            self._resume(None)

    @property
    def is_busy(self) -> bool:
        return bool(self._scripts)

    def send_method(self, method: Method, channel: int = DATA_CHANNEL) -> None:
        self.write(method_frame(channel, method))

    def warn_of_small_frames(self) -> None:
        if not self._has_warned:
            self._has_warned = True
            self.context.warn(
                f"{self.uri}: its frames of {self.frame_max} bytes have no room for the AMQP 1.0 form of a message "
                "with large properties, so only converted fields arrive: raise that broker's frame size"
            )

    def stop_reading(self) -> None:
        """For good. The connection stays open, and holds no part of a message."""
        self._body, self._large_body, self._is_deaf = [], None, True
        self.intake.expect(0)
        self.intake.request_reading(is_reading=False, needs_answers=False)
        self.intake.after_read()

    @property
    def _awaits_answer(self) -> bool:
        return bool(self._scripts) and not self.blocked_reason

    def release_peeked(self) -> Script:
        """Give back all deliveries on the channel `REQUEST_CHANNEL`, by opening it anew."""
        yield methods.ChannelClose(REPLY_SUCCESS, "OK")
        self.send_method(methods.ChannelOpen(), REQUEST_CHANNEL)

    def log_out(self) -> Script:
        """It ends in `on_failure`, when the broker has handled all that was sent."""
        self.send_method(methods.ChannelClose(REPLY_SUCCESS, "OK"))
        yield from ()

    def _send_close(self) -> None:
        self.send_method(methods.ConnectionClose(REPLY_SUCCESS, "OK"), 0)

    # -- Receiver

    def received(self, data: bytes) -> None:
        if self._is_deaf:  # a socket hands over its last bytes all the same
            return
        self._read_ms = self.context.now_ms()
        data = self._buffer + data
        items, consumed = scan(data, RECEIVED_FRAME_BYTES_MAX, FRAME_BYTES_MAX)
        self._buffer = data[consumed:]
        try:
            self._handle(items)
        except AmqpError as error:
            self.fail(f"the broker breaks the protocol: {error.text}")
        self._report_messages()
        if not self.is_closed:
            self.on_read()
        self.intake.after_read()

    # -- frames

    def _handle(self, items: list[Any]) -> None:
        for item in items:
            kind = item[0]
            if self.is_closed:
                return
            if kind in (BODY, HEADER):
                self._on_content(item[1], item[2], is_header=kind == HEADER)
            elif kind == METHOD and item[2] == _DELIVER:
                self._begin(_decode_deliver(item[3]))
            elif kind == METHOD:
                self._report_messages()
                self._on_method(item[1], decode_method(item[2], item[3]))
            elif kind == ACK:
                self._report_messages()
                self.on_ack(item[2], item[3], is_multiple=item[4])
            elif kind != HEARTBEAT:
                self.fail("the answer is not AMQP 0-9-1: check the port, and whether it needs amqps://")

    def _begin(self, message: Message | None) -> None:
        if message is None or self._incoming is not None:
            self.fail("the broker breaks the protocol: a malformed delivery")
        self._incoming = message

    def _on_content(self, channel: int, payload: bytes, *, is_header: bool) -> None:
        message = self._incoming
        if message is None or is_header == bool(message.header):
            self.fail("the broker breaks the protocol: content out of order")
            return
        if is_header:
            message.header = payload
            may_lack_original = self.is_numbered and 2 * len(payload) + _ORIGINAL_EXTRA_BYTES > self.frame_max
            if (
                may_lack_original and ORIGINAL not in payload
            ):  # a broker does not say that it has left one out
                self.warn_of_small_frames()
            self._missing_bytes = int.from_bytes(payload[4:12], "big")
            if self._missing_bytes > self.context.message_bytes_max:
                message.fault = (
                    f"the next message has {self._missing_bytes} bytes: raise message_size_bytes_max"
                )
            elif self._missing_bytes > LARGE_BYTES and self.is_source:
                self.intake.expect(self._missing_bytes)
                self._large_body = BytesIO()
        elif payload:
            if self._large_body is not None:
                self._large_body.write(payload)
            elif not message.fault:
                self._body.append(payload)
            self._missing_bytes -= len(payload)
        if self._missing_bytes <= 0:
            message.body, self._body, self._incoming = b"".join(self._body), [], None
            if self._large_body is not None:
                self.intake.expect(0)
                message.body, self._large_body = self._large_body.getvalue(), None
            if channel == DATA_CHANNEL:
                self._messages.append(message)
            else:
                self.on_peeked(message)

    def _report_messages(self) -> None:
        if self._messages and not self.is_closed:
            messages, self._messages = self._messages, []
            self.on_messages(messages)

    def _on_method(self, channel: int, method: Method) -> None:
        if self.is_closed or isinstance(method, methods.ChannelOpenOk):
            return
        if not channel:
            self._on_connection_method(method)
        elif not self._is_logged_in:
            self.fail(f"the broker breaks the protocol: {method.name} before the login")
        elif isinstance(method, methods.ChannelClose) and channel == REQUEST_CHANNEL and self._scripts:
            self._reopen(channel)
            self._resume(ChannelError(method.reply_code, method.reply_text))
        elif isinstance(method, methods.ChannelClose) and channel == DATA_CHANNEL and self.survives(method):
            self._reopen(channel)
        elif isinstance(method, methods.ChannelClose):
            self.on_read()  # confirms that came before it count
            self.close_code = method.reply_code
            self.fail(method.reply_text)
        elif isinstance(method, methods.ChannelCloseOk) and channel == DATA_CHANNEL:
            self.close_code = REPLY_SUCCESS
            self.fail("logged out")
        elif isinstance(method, methods.BasicReturn | methods.BasicGetOk):
            self._begin(_message_of(method))
        elif channel == DATA_CHANNEL:
            self.on_method(method)
        elif not isinstance(method, methods.BasicCancel):  # which answers no request
            self._resume(method)

    def _reopen(self, channel: int) -> None:
        self.send_method(methods.ChannelCloseOk(), channel)
        self.send_method(methods.ChannelOpen(), channel)

    def _resume(self, value: Method | ChannelError | None) -> None:
        while self._scripts and not self.is_closed:
            script = self._scripts[0]
            try:
                request = script.throw(value) if isinstance(value, ChannelError) else script.send(value)
                self.send_method(request, REQUEST_CHANNEL)
            except StopIteration:
                self._scripts.popleft()
                value = None
            except (ChannelError, ValueError) as error:  # the latter: AMQP cannot encode the request
                self.close_code = getattr(error, "code", 0)
                self.fail(str(error))
            else:
                value = None
                self._renew_deadline()
                if not getattr(request, "no_wait", False):  # its error is raised at the next one that waits
                    return

    # -- the connection

    def _on_connection_method(self, method: Method) -> None:
        match method:
            case methods.ConnectionStart():
                self.server = method.server_properties
                offered = self.server.get("capabilities")
                self.is_numbered = isinstance(offered, dict) and offered.get(CAPABILITY) is True
                self.send_method(self._login(), 0)
            case methods.ConnectionTune():
                wanted_s = min(int(self.uri.options.get("heartbeat", HEARTBEAT_S)), 0xFFFF)
                heartbeat_s = 0 if self.uri.is_local else wanted_s
                self._write_idle_ms, self._read_idle_ms = heartbeat_s * 500, heartbeat_s * 2_000
                self.frame_max = max(method.frame_max or FRAME_BYTES_MAX, FRAME_BYTES_MIN)
                self.frame_max = min(self.frame_max, RECEIVED_FRAME_BYTES_MAX)
                self.send_method(methods.ConnectionTuneOk(REQUEST_CHANNEL, self.frame_max, heartbeat_s), 0)
                self.send_method(methods.ConnectionOpen(self.uri.vhost or "/"), 0)
            case methods.ConnectionOpenOk() if not self._is_logged_in:
                self._is_logged_in = True
                self.send_method(methods.ChannelOpen(), DATA_CHANNEL)
                self.send_method(methods.ChannelOpen(), REQUEST_CHANNEL)
                self._resume(None)
            case methods.ConnectionClose():
                self.lacked_resources = method.reply_code == RESOURCE_ERROR
                self.on_read()
                self.send_method(methods.ConnectionCloseOk(), 0)
                self.lost(method.reply_text)
            case methods.ConnectionBlocked():
                self.blocked_reason = Refusal(f"{self.uri} blocks its publishers: {method.reason!r}")
            case methods.ConnectionUnblocked():
                self.blocked_reason = None
                self._renew_deadline()

    def _login(self) -> methods.ConnectionStartOk:
        uri = self.uri
        properties: Table = {
            "product": "Warren",
            "connection_name": self.context.title,
            "capabilities": dict.fromkeys(_CAPABILITIES, True),
        }
        if uri.options.get("auth_mechanism", "").upper() == "EXTERNAL":
            return methods.ConnectionStartOk(properties, "EXTERNAL")
        if uri.is_local and uri.password is None:
            user, password = self.context.local_login()
        else:
            user, password = ["guest" if each is None else each for each in (uri.user, uri.password)]
        return methods.ConnectionStartOk(properties, "PLAIN", f"\0{user}\0{password}".encode())


def _message_of(method: methods.BasicReturn | methods.BasicGetOk) -> Message:
    exchange, key = [name.encode(errors="surrogateescape") for name in (method.exchange, method.routing_key)]
    if isinstance(method, methods.BasicReturn):
        return Message(exchange, key, b"", b"", 0)
    return Message(exchange, key, b"", b"", method.delivery_tag, is_redelivered=method.redelivered)


def _decode_deliver(arguments: bytes) -> Message | None:
    """Decode basic.deliver, in a fraction of the time of `decode_method`. None: it is malformed."""
    try:
        tag_at = 1 + arguments[0]
        key_at = tag_at + 10 + arguments[tag_at + 9]
        if key_at + 1 + arguments[key_at] != len(arguments):
            return None
    except IndexError:
        return None
    tag, is_redelivered = (
        int.from_bytes(arguments[tag_at : tag_at + 8], "big"),
        arguments[tag_at + 8] & 1 == 1,
    )
    return Message(
        arguments[tag_at + 10 : key_at], arguments[key_at + 1 :], b"", b"", tag, 0, 0, is_redelivered
    )
