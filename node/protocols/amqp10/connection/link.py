"""The life of a link in either direction, from `attach` to `detach` (section 2.6).

The server uses the client's handle as its own. It keeps nothing of a link that is detached, closed or not.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import replace
from enum import Enum, auto
from typing import Any

from node.errors import AmqpError
from node.limits import CLOSE_DRAIN_TIMEOUT_MS
from node.message.channel_events import ChannelClosed, ChannelClosing
from node.protocols.amqp10.connection.serial import MASK
from node.protocols.amqp10.connection.windows import Windows
from node.protocols.amqp10.wire.composites import memory_bytes
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.frames import encode_frame
from node.protocols.amqp10.wire.performatives import (
    ACCEPTED,
    RECEIVER,
    Attach,
    Coordinator,
    DeliveryState,
    Detach,
    Error,
    Flow,
    Rejected,
    Source,
    Target,
    error_of,
)

NOT_STORED_ERROR = Error(
    Condition.RESOURCE_LIMIT_EXCEEDED, "a queue is full, or cannot store the message now"
)
_REJECTED = Rejected(NOT_STORED_ERROR)


class LinkState(Enum):
    ACTIVE = auto()
    LEAVING = auto()  # it takes no more frames, and waits for `finish`
    ENDED = auto()  # calls have no effect


ACTIVE, LEAVING, ENDED = LinkState


class Link(ABC):
    """A `ChannelHandle`. Frames are read ahead of their answers, so a link may be leaving before it is accepted.

    Attributes:
        attach: as the client sent it.
        number: the channel of its AMQP session.
        session: the `ClientChannel` that gets its events.
        delivery_count: unwrapped.
        peer_detach: the client's, once it has come.
    """

    __slots__ = (
        "_charged_bytes",
        "_error",
        "_is_answered",
        "_on_end",
        "_owes_flow",
        "attach",
        "credit",
        "delivery_count",
        "handle",
        "number",
        "peer_detach",
        "session",
        "state",
        "windows",
    )  # fmt: skip

    def __init__(self, windows: Windows, attach: Attach, on_end: Callable[[Link], None]) -> None:
        self.windows = windows
        self.attach = attach
        self.handle = attach.handle
        self.number = windows.channel
        self.session: Any = None
        self.state = ACTIVE
        self.credit = self.delivery_count = 0
        self.peer_detach: Detach | None = None
        self._on_end = on_end
        self._error: AmqpError | None = None
        self._is_answered = self._owes_flow = False
        self._charged_bytes = memory_bytes(attach)
        windows.shared.keep(self._charged_bytes)

    # For the broker

    def accept(
        self,
        source: Source | None,
        target: Target | Coordinator | None,
        *,
        properties: dict[str, Any] | None = None,
        offered_capabilities: tuple[str, ...] = (),
    ) -> None:
        """Answer the attach with the termini in effect. Raises Amqp10Error if they do not fit into a frame."""
        if self.state is ENDED:
            return
        shared = self.windows.shared
        answer = replace(
            self._answer(),
            rcv_settle_mode=self.attach.rcv_settle_mode,  # `second` only if all is sent settled
            source=source,
            target=target,
            properties=properties,
            offered_capabilities=offered_capabilities,
        )
        frame = encode_frame(self.number, answer)
        if len(frame) > shared.frame_max:
            raise Amqp10Error(Condition.FRAME_SIZE_TOO_SMALL, f"the answer to attach has {len(frame)} bytes")
        shared.chunks.append(frame)
        self._is_answered = True
        self.send_owed_flow()

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        for first_seq, last_seq in ranges:
            self.settle(first_seq, last_seq, ACCEPTED if ok else _REJECTED)

    def settle(self, first_seq: int, last_seq: int, outcome: DeliveryState) -> None:
        """Give the outcome of messages of `Transfers`. A confirm number is the delivery id plus one."""
        if self.state is not ENDED:
            self.windows.shared.outcomes.append((self.number, first_seq - 1, last_seq - 1, outcome))

    def fail(self, error: AmqpError) -> None:
        """Detach with an error. A link that is not accepted yet is refused."""
        error.drop_traceback()
        self._error = error
        self.finish()

    def set_error(self, error: AmqpError | None) -> None:
        """What the `detach` of a leaving link says, also if its deadline ends it."""
        self._error = error

    def finish(self) -> None:
        """A link that only ends with its session or connection needs no `detach`."""
        if self.state is ENDED:
            return
        if self._error is not None:
            self._write_detach(Detach(self.handle, closed=True, error=error_of(self._error)))
        elif self.peer_detach is not None:
            self._write_detach(Detach(self.handle, self.peer_detach.closed))
        self.end()
        self._on_end(self)

    def _write_detach(self, detach: Detach) -> None:
        if not self._is_answered:
            self.windows.write(self._answer())
        self.windows.shared.write_outcomes()
        self.windows.write(detach)

    def _answer(self) -> Attach:
        """Without termini, which is a refusal (section 2.6.3)."""
        is_sender = self.attach.role is RECEIVER
        return Attach(
            self.attach.name,
            self.handle,
            not self.attach.role,
            self.attach.snd_settle_mode,
            initial_delivery_count=0 if is_sender else None,
            max_message_size=None if is_sender else self.windows.shared.message_bytes_max,
        )

    # For its session

    @abstractmethod
    def receive_flow(self, flow: Flow) -> None: ...

    def leave(self, error: AmqpError | None) -> None:
        """End once the broker has answered all earlier events. Told of the error, it would not await outcomes."""
        if self.state is ACTIVE:
            shared = self.windows.shared
            self.state, self._error = LEAVING, error
            shared.leaving[self] = shared.now_ms + CLOSE_DRAIN_TIMEOUT_MS
            shared.events.append(ChannelClosing(self, None))

    def finish_early(self) -> None:
        """End a leaving link without the broker's answers. Its earlier requests still take effect."""
        self.finish()
        self.windows.shared.events.append(ChannelClosed(self))

    def end(self) -> None:
        """Free what it holds, and send nothing."""
        self.state, self.credit = ENDED, 0
        self.windows.shared.leaving.pop(self, None)
        self.windows.shared.keep(-self._charged_bytes)

    def send_flow(self) -> None:
        self._owes_flow = True
        self.send_owed_flow()

    def send_owed_flow(self) -> None:
        """A flow follows the `attach`, and all transfers that its delivery count includes."""
        if (
            self._owes_flow
            and self._is_answered
            and self.state is ACTIVE
            and self.windows.held_handle != self.handle
        ):
            self._owes_flow = False
            self.windows.write_flow(
                handle=self.handle,
                delivery_count=self.delivery_count & MASK,
                link_credit=self.credit,
                **self._flow_fields(),
            )

    def _flow_fields(self) -> dict[str, Any]:
        return {}
