"""A link on which the client receives: its credit, drain and deliveries (section 2.6.7)."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from node.errors import ContentTooLarge
from node.message.channel_events import Request
from node.protocols.amqp10.connection.events import CreditChange
from node.protocols.amqp10.connection.link import ACTIVE, ENDED, Link
from node.protocols.amqp10.connection.serial import MASK, remaining_credit
from node.protocols.amqp10.connection.windows import Windows
from node.protocols.amqp10.wire.codec import transfer_frames
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.performatives import (
    RELEASED,
    SEND_SETTLED,
    SENDER,
    Attach,
    Disposition,
    Flow,
    Outcome,
)
from node.protocols.amqp10.wire.reference import message_frames
from node.protocols.amqp10.wire.types import Symbol

ACTIVE_PROPERTY: Final = Symbol("rabbitmq:active")


class OutgoingLink(Link):
    """A `CreditedReceiver`.

    Attributes:
        is_presettled: deliveries are sent settled. The broker may set it before `accept`.
        default_outcome: of a delivery that the client settles without one.
        unsettled_count: deliveries for which a `Settle` may come.
    """

    __slots__ = (
        "_has_had_flow",
        "_holder_ids",
        "_is_active",
        "_told_active",
        "_wants_drain",
        "default_outcome",
        "is_draining",
        "is_presettled",
        "unsettled_count",
    )

    def __init__(self, windows: Windows, attach: Attach, on_end: Callable[[Link], None]) -> None:
        super().__init__(windows, attach, on_end)
        self.is_presettled = attach.snd_settle_mode == SEND_SETTLED
        self.default_outcome: Outcome = (attach.source.default_outcome if attach.source else None) or RELEASED
        self.is_draining = False
        self.unsettled_count = 0
        self._wants_drain = False  # as the client's last flow said, also when the drain is over
        self._holder_ids: list[int] = []
        self._has_had_flow = False
        self._is_active: bool | None = None
        self._told_active: bool | None = None

    @property
    def sendable(self) -> int:
        """How many messages may be sent, in one or more calls. Ask again when another link has sent."""
        return min(self.credit, self.windows.room) if self._is_answered and self.state is ACTIVE else 0

    def send_records(
        self,
        data: bytes,
        offset: int,
        count: int,
        *,
        holder: int,
        first_id: int,
        redelivered: bool,
        attempts: int,
    ) -> int:
        """Deliver stored messages. `Settle` names them by `holder` (0: never) and ids from `first_id` on.

        Returns the bytes of their frames. Raises ContentTooLarge, and sends none, if one is too large for the client.
        """
        if self.state is ENDED:
            return 0
        windows, unsettled = self.windows, self.windows.unsettled
        frames, frame_count, largest_bytes = transfer_frames(
            data, offset, count, self.number, self.handle, unsettled.next_tag & MASK, self.is_presettled, redelivered,
            attempts, windows.shared.frame_max,
        )  # fmt: skip
        self._send(frames, frame_count=frame_count, count=count, largest_bytes=largest_bytes)
        if self.is_presettled or not holder:
            unsettled.skip(count)
        else:
            unsettled.record(holder, first_id, count)
            self.unsettled_count += count
            if holder not in windows.handles:
                windows.handles[holder] = self.handle
                self._holder_ids.append(holder)
        return len(frames)

    def send_message(self, message: bytes) -> int:
        """As `send_records`, for one encoded message whose outcome does not matter."""
        if self.state is ENDED:
            return 0
        unsettled, frame_max = self.windows.unsettled, self.windows.shared.frame_max
        frames = message_frames(
            message, self.number, self.handle, unsettled.next_tag & MASK, self.is_presettled, frame_max
        )
        self._send(b"".join(frames), frame_count=len(frames), count=1, largest_bytes=len(message))
        unsettled.skip(1)
        return sum(map(len, frames))

    def _send(self, frames: bytes, *, frame_count: int, count: int, largest_bytes: int) -> None:
        assert count <= self.credit, "the broker sends what is `sendable`"
        bytes_max = self.attach.max_message_size
        if bytes_max and largest_bytes > bytes_max:
            raise ContentTooLarge(
                f"a message has {largest_bytes} bytes, and the link's max-message-size is {bytes_max}"
            )
        self.credit -= count
        self.delivery_count += count
        self.windows.send(self.handle, frames, frame_count)

    def drained(self) -> None:
        """No more messages are there: use up the credit, and tell the client."""
        self.delivery_count += self.credit
        self.credit, self.is_draining = 0, False
        self.send_flow()

    def tell_active(self, *, is_active: bool) -> None:
        """The client learns it after its first flow, and during a drain with the end of that."""
        self._is_active = is_active
        if is_active != self._told_active and self._has_had_flow and not self.is_draining:
            self.send_flow()

    def release_unsettled(self) -> None:
        """Tell the client that its deliveries are back in their queue. It still has to settle them."""
        unsettled = self.windows.unsettled
        for first, last, holder, _ in unsettled.runs_within(0, unsettled.next_tag):
            if holder in self._holder_ids:
                self.windows.write(
                    Disposition(SENDER, first & MASK, last & MASK, settled=False, state=RELEASED)
                )

    def forget_holders(self) -> None:
        """All their deliveries must be settled."""
        self.windows.forget(self.handle, self._holder_ids, 0)
        self._holder_ids = []

    def receive_flow(self, flow: Flow) -> None:
        if flow.properties and flow.properties.get("txn-id") is not None:
            text = "transactional acquisition is not supported: give the outcomes in the transaction instead"
            self.leave(Amqp10Error(Condition.NOT_IMPLEMENTED, text))
            return
        if flow.link_credit is not None:
            self.credit = remaining_credit(
                flow.link_credit, seen=flow.delivery_count or 0, sent=self.delivery_count
            )
        self.is_draining = self._wants_drain = flow.drain
        self.windows.shared.events.append(Request(self, CreditChange.FLOW))
        self._has_had_flow = True
        is_owed = flow.echo or self._is_active != self._told_active
        if is_owed and not flow.drain:  # clients take any answer for the end of their drain
            self.send_flow()

    def end(self) -> None:
        self.windows.forget(self.handle, self._holder_ids, self.unsettled_count)
        self.unsettled_count, self.is_draining = 0, False
        super().end()

    def _answer(self) -> Attach:
        answer = super()._answer()
        return replace(answer, snd_settle_mode=SEND_SETTLED) if self.is_presettled else answer

    def _flow_fields(self) -> dict[str, Any]:
        if self._is_active == self._told_active:
            return {"drain": self._wants_drain}
        self._told_active = self._is_active
        return {"drain": self._wants_drain, "properties": {ACTIVE_PROPERTY: self._is_active}}
