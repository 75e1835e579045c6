"""What a link's connection needs in any protocol: its socket, its share of the budget, heartbeats and timeouts."""

from typing import ClassVar, Final

from node.links.budget import Intake
from node.links.interfaces import LinkContext
from node.links.uri import Uri

HEARTBEAT_S: Final = 10
LOGIN_TIMEOUT_MS: Final = 15_000
REQUEST_TIMEOUT_MS: Final = 60_000


class LinkConnection:
    """It dials at once, and is the `Receiver` of its socket. A subclass sets `_read_ms` whenever it receives.

    Attributes:
        is_numbered: the broker is a Warren that knows links.
    """

    protocol: ClassVar[str] = "AMQP"
    sign_of_life: ClassVar[str] = "heartbeat"
    heartbeat: ClassVar[bytes]

    def __init__(self, context: LinkContext, uri: Uri) -> None:
        self.context = context
        self.uri = uri
        self.is_numbered = self.is_closed = self._is_logged_in = False
        self._write_idle_ms = self._read_idle_ms = 0  # until it sends a heartbeat, and until it fails
        self._read_ms = self._written_ms = context.now_ms()
        self._deadline_ms = context.now_ms() + (
            int(uri.options.get("connection_timeout", 0)) or LOGIN_TIMEOUT_MS
        )
        self._socket = context.dialer.dial(uri, self)
        self.intake = Intake(context.budget, self._follow_intake)

    # -- for a subclass

    def received(self, data: bytes) -> None:
        raise NotImplementedError

    def on_failure(self, reason: str) -> None:
        raise NotImplementedError

    def _send_close(self) -> None:
        raise NotImplementedError

    @property
    def _awaits_answer(self) -> bool:
        return False

    # -- the connection

    def write(self, data: bytes | memoryview) -> None:
        if not self.is_closed:
            self._written_ms = self.context.now_ms()
            self._socket.write(data)

    def _renew_deadline(self) -> None:
        self._deadline_ms = self.context.now_ms() + REQUEST_TIMEOUT_MS

    def _follow_intake(self) -> None:
        self._read_ms = self.context.now_ms()
        self._renew_deadline()
        self._socket.set_reading(is_reading=self.intake.is_reading)

    def tick(self) -> None:
        now_ms = self.context.now_ms()
        if self._write_idle_ms and now_ms - self._written_ms >= self._write_idle_ms:
            self.write(self.heartbeat)
        if not self.intake.is_reading:
            return
        if self._read_idle_ms and now_ms - self._read_ms > self._read_idle_ms:
            self.fail(f"no {self.sign_of_life} for {self._read_idle_ms // 1000} s")
        elif now_ms > self._deadline_ms and not self._is_logged_in:
            self.fail(f"no login in time: is the broker up, and is this its port for {self.protocol}?")
        elif now_ms > self._deadline_ms and self._awaits_answer:
            self.fail(f"a request has had no answer for {REQUEST_TIMEOUT_MS // 1000} s")

    def close(self) -> None:
        if not self.is_closed:
            if self._is_logged_in:
                self._send_close()
            self.is_closed = True
            self.intake.close()
            self._socket.close()

    def fail(self, reason: str) -> None:
        if not self.is_closed:
            self.close()
            self.on_failure(f"{self.uri}: {reason}")

    def lost(self, reason: str) -> None:
        self._is_logged_in = False
        self.fail(reason)
