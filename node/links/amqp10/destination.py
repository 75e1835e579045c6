"""An address of any AMQP 1.0 broker as the destination of a link. Only the outcome `accepted` confirms a message.

Messages wait here for the broker's credit. They are encoded only when they can leave.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final

from node.errors import AmqpError
from node.links.amqp10.client import (
    HANDLE,
    OUTCOMES,
    TERMINUS_DURABILITY,
    Amqp10Client,
    Terminus,
    append_error_text,
)
from node.links.amqp10.messages import records_of
from node.links.budget import LARGE_BYTES
from node.links.ends import DestinationEvents, Message, Refusal
from node.links.interfaces import LinkContext
from node.protocols.amqp10.connection.serial import MASK, remaining_credit, unwrap
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.codec import transfer_frames

BATCH_BYTES_MAX: Final = 1 << 20
BLOCKED_AFTER_MS: Final = 2_000
"""It counts as blocked when messages have waited for credit for so long."""


class Amqp10Destination(Amqp10Client):
    """A `Destination`. Unless it `is_mandatory`, a message that RabbitMQ or Warren cannot route has arrived."""

    role = "destination"

    def __init__(
        self,
        context: LinkContext,
        terminus: Terminus,
        link: DestinationEvents,
        attempt: int,
        *,
        is_mandatory: bool = True,
    ) -> None:
        super().__init__(context, terminus, attempt)
        self._link, self._is_mandatory = link, is_mandatory
        self._unsent: deque[Message] = deque()
        self._unsettled: dict[int, Message] = {}  # by delivery id, unwrapped
        self._large_frame_bytes = 0  # the frames of the large ones among them, which may still wait here
        self._confirmed: list[Message] = []  # not reported yet
        self._refusal = ""  # why the first of `_unsent` cannot be sent; the next tick reports it
        self._next_id = self._delivery_count = self._credit = self._message_bytes_max = (
            self._last_progress_ms
        ) = 0

    @property
    def blocked_reason(self) -> Refusal | None:
        if (
            self._unsent or self.session.holds_frames
        ) and self.context.now_ms() >= self._last_progress_ms + BLOCKED_AFTER_MS:
            return Refusal(f"{self.uri} grants no credit for {self.terminus.address!r}", seems_full=True)
        return None

    @property
    def is_idle(self) -> bool:
        return not self._unsettled

    def attach(self) -> p.Attach:
        target = p.Target(self.terminus.address, TERMINUS_DURABILITY, capabilities=self.asked_capabilities)
        return p.Attach(
            self.name,
            HANDLE,
            p.SENDER,
            p.SEND_UNSETTLED,
            source=p.Source(outcomes=OUTCOMES),
            target=target,
            initial_delivery_count=0,
        )

    def tick(self) -> None:
        super().tick()
        if not self.is_closed:
            self._report_confirmed()
        if self._refusal and not self.is_closed:
            self._refuse([], self._refusal)

    def close(self) -> None:
        super().close()
        self.context.budget.held_bytes -= self._large_frame_bytes
        self._large_frame_bytes = 0

    def send(self, messages: Sequence[Message], low: int) -> None:  # noqa: ARG002 - an override
        if not (self._unsent or self.session.holds_frames):
            self._last_progress_ms = self.context.now_ms()
        self._unsent += messages
        self._flush()

    def _flush(self) -> None:
        unsent, count_max = self._unsent, len(self._unsent)
        while self.is_attached and not self._refusal:
            batch, size_bytes = [], 0
            for _ in range(min(len(unsent), self._credit, self.session.room, count_max)):
                batch.append(message := unsent.popleft())
                if (size_bytes := size_bytes + message.size_bytes) >= BATCH_BYTES_MAX:
                    break
            if not batch:
                return
            if refusal := self._transfer(batch):  # those before the wrong one go singly
                unsent.extendleft(reversed(batch))
                self._refusal, count_max = "" if batch[1:] else refusal, 1

    def _transfer(self, messages: list[Message]) -> str:
        """Send all, or return why none is sent."""
        count, is_settled, is_redelivered = len(messages), False, False
        try:
            frames, frame_count, largest_bytes = transfer_frames(
                records_of(messages), 0, count, self.session.channel, HANDLE, self._next_id & MASK, is_settled,
                is_redelivered, 0, self.frame_max,
            )  # fmt: skip
        except (AmqpError, ValueError) as error:
            return f"the next message cannot be converted to AMQP 1.0: {error}"
        if 0 < self._message_bytes_max < largest_bytes:
            return f"the next message has {largest_bytes} bytes, and the broker takes at most {self._message_bytes_max}"
        self._unsettled.update(enumerate(messages, self._next_id))
        self._charge_large_frames(messages, 1)
        self._next_id += count
        self._delivery_count += count
        self._credit -= count
        self._last_progress_ms = self.context.now_ms()
        self.session.send_transfers(frames, frame_count)
        return ""

    def _charge_large_frames(self, messages: list[Message], sign: int) -> None:
        if not self.is_closed:
            size_bytes = sign * sum([each.size_bytes for each in messages if each.size_bytes > LARGE_BYTES])
            self._large_frame_bytes += size_bytes
            self.context.budget.held_bytes += size_bytes

    # -- events

    def on_attached(self, attach: p.Attach) -> None:
        self.is_open, self._message_bytes_max = True, attach.max_message_size or 0
        self._delivery_count = self._credit = 0
        self._link.changed()

    def on_accepted(self, first_id: int, last_id: int) -> None:
        self._confirmed += self._settle(first_id, last_id)

    def on_frame(self, body: p.Flow | p.Transfer | p.Disposition, payload: bytes) -> None:  # noqa: ARG002 - an override
        if isinstance(body, p.Flow) and body.handle is not None:
            self._on_flow(body)
        elif isinstance(body, p.Disposition) and body.role == p.RECEIVER:
            self._on_disposition(body)

    def _on_flow(self, flow: p.Flow) -> None:
        if flow.link_credit is not None:
            self._credit = remaining_credit(
                flow.link_credit, seen=flow.delivery_count or 0, sent=self._delivery_count
            )
        if flow.drain:
            self._flush()
        if (flow.drain or flow.echo) and not self.session.holds_frames:  # its count would overtake them
            if flow.drain:
                self._delivery_count, self._credit = self._delivery_count + self._credit, 0
            self.session.send_flow(
                handle=HANDLE,
                delivery_count=self._delivery_count & MASK,
                link_credit=self._credit,
                drain=flow.drain,
            )

    def _on_disposition(self, body: p.Disposition) -> None:
        state, address = body.state, self.terminus.address
        if not body.settled:
            if not isinstance(state, p.Outcome):
                return
            self.session.send(p.Disposition(p.SENDER, body.first, body.last, settled=True, state=state))
        messages = self._settle(body.first, body.first if body.last is None else body.last)
        is_unroutable = self.is_rabbitmq and isinstance(state, p.Released)
        if isinstance(state, p.Accepted) or (is_unroutable and not self._is_mandatory) or not messages:
            self._confirmed += messages
        elif is_unroutable:
            self._refuse(messages, f"nothing takes messages for {address!r}: declare or bind a queue")
        else:
            for message in messages:  # the address may lead to several queues
                message.is_in_doubt |= self.lookup is None and not isinstance(state, p.Released)
            error = state.error if isinstance(state, p.Rejected) else None
            fact = f"the broker refuses messages for {address!r}"
            self._refuse(messages, append_error_text(fact, error) if error else fact, seems_full=not error)

    def _settle(self, first_id: int, last_id: int) -> list[Message]:
        unsettled, first = self._unsettled, unwrap(first_id, near=self._next_id)
        ids = range(first, first + ((last_id - first_id) & MASK) + 1)
        known = ids if len(ids) <= len(unsettled) else [each for each in unsettled if each in ids]
        messages = [unsettled.pop(each) for each in known if each in unsettled]
        self._charge_large_frames(messages, -1)
        return messages

    def _refuse(self, messages: list[Message], reason: str, *, seems_full: bool = False) -> None:
        """With all that wait, which would overtake them."""
        unsent, self._unsent, self._refusal = self._unsent, deque(), ""
        self._link.refused([*messages, *unsent], Refusal(f"{self.uri}: {reason}", seems_full))

    def on_read(self) -> None:
        """Each report costs the source a commit. So while more messages wait for credit, confirms gather for a tick."""
        self._flush()
        if len(self._confirmed) >= len(self._unsent):
            self._report_confirmed()

    def _report_confirmed(self) -> None:
        confirmed, self._confirmed = self._confirmed, []
        if confirmed:
            self._link.confirmed(confirmed)

    def on_failure(self, reason: str) -> None:
        self.is_open = False
        self._report_confirmed()
        if self._unsent:  # so they are not in doubt
            self._link.refused(list(self._unsent), Refusal(reason))
        self._link.destination_failed(reason)
