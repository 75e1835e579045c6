"""The flow control of one session, which counts transfer frames (section 2.5.6), and the ids of its deliveries.

How many frames a run of messages takes is known only when they are built. Those beyond the client's window are held,
and no other link sends until they have gone. So held frames are of one link and have the newest delivery ids: if that
link ends, the ids are used again, and the client sees no gap.
"""

from collections import deque
from typing import Any

from node.limits import AMQP10_WINDOW_FRAMES
from node.message.channel_events import Deliveries
from node.protocols.amqp10.connection.serial import HALF, MASK, remaining_credit, unwrap
from node.protocols.amqp10.connection.shared import SharedOutput
from node.protocols.amqp10.connection.transactions import ProvisionalOutcomes
from node.protocols.amqp10.wire.composites import Composite
from node.protocols.amqp10.wire.frames import decode_frame, encode_frame
from node.protocols.amqp10.wire.performatives import Begin, Flow
from node.protocols.unacked import UnackedWindow

OUTGOING_WINDOW = HALF - 1
"""No limit, also for clients that read it as a signed number."""


class Windows:
    """The part of a session that its links send through.

    Attributes:
        room: how many more frames the client takes. It is 0 while any are held.
        held_handle: the link whose frames are held, if any.
        unsettled: the deliveries to the client. Their tags are their delivery ids, unwrapped.
        handles: the link of each holder in `unsettled`, unless it has ended. No two links ever have the same holder.
        provisional: what open transactions have said of deliveries in `unsettled`.
        orphaned_before_tag: deliveries before this one may have been unsettled when their link ended.
    """

    __slots__ = (
        "_announced_incoming_id",
        "_first_unsent_tag",
        "_held_frames",
        "_orphan_delivery_count",
        "channel",
        "handles",
        "held_handle",
        "next_incoming_id",
        "next_outgoing_id",
        "orphaned_before_tag",
        "provisional",
        "remote_outgoing_window",
        "room",
        "shared",
        "unsettled",
    )  # fmt: skip

    def __init__(self, shared: SharedOutput, channel: int, begin: Begin) -> None:
        self.shared = shared
        self.channel = channel
        self.room = begin.incoming_window
        self.remote_outgoing_window = begin.outgoing_window
        self.next_outgoing_id = 0
        self.held_handle: int | None = None
        self.unsettled = UnackedWindow(first_tag=0)
        self.handles: dict[int, int] = {}
        self.provisional = ProvisionalOutcomes()
        self.orphaned_before_tag = 0
        self.next_incoming_id = self._announced_incoming_id = begin.next_outgoing_id
        self._held_frames: deque[bytes] = deque()
        # At most so many deliveries in `unsettled` are of links that have ended.
        self._orphan_delivery_count = 0
        self._first_unsent_tag = 0  # while frames are held: the first delivery of which none has gone

    def write(self, body: Composite) -> None:
        self.shared.chunks.append(encode_frame(self.channel, body))

    def write_flow(self, **of_link: Any) -> None:
        self._announced_incoming_id = self.next_incoming_id
        self.write(
            Flow(
                next_incoming_id=self.next_incoming_id & MASK,
                incoming_window=AMQP10_WINDOW_FRAMES,
                next_outgoing_id=self.next_outgoing_id & MASK,
                outgoing_window=OUTGOING_WINDOW,
                **of_link,
            )
        )

    def count_received(self, frame_count: int) -> None:
        """The server's window never closes: link credit and the socket slow a publisher down."""
        self.next_incoming_id += frame_count
        if 2 * (self.next_incoming_id - self._announced_incoming_id) >= AMQP10_WINDOW_FRAMES:
            self.write_flow()

    def update(self, flow: Flow) -> None:
        self.remote_outgoing_window = flow.outgoing_window
        self.room = remaining_credit(
            flow.incoming_window, seen=flow.next_incoming_id or 0, sent=self.next_outgoing_id
        )
        if self._held_frames:
            self._send_held_frames()

    def send(self, handle: int, frames: bytes, frame_count: int) -> None:
        """Send or hold the transfers of deliveries, before they take their tags in `unsettled`."""
        if frame_count <= self.room:
            self.room -= frame_count
            self.next_outgoing_id += frame_count
            self.shared.chunks.append(frames)
            return
        if self.held_handle is None:
            self.held_handle, self._first_unsent_tag = handle, self.unsettled.next_tag
        assert self.held_handle == handle, "a link begins to send only while there is room"
        self.shared.held_bytes += len(frames)
        end = 0
        while end < len(frames):
            start, end = end, end + int.from_bytes(frames[end : end + 4])
            self._held_frames.append(frames[start:end])
        self._send_held_frames()

    def _send_held_frames(self) -> None:
        frames = [self._held_frames.popleft() for _ in range(min(self.room, len(self._held_frames)))]
        self.room -= len(frames)
        self.next_outgoing_id += len(frames)
        self.shared.held_bytes -= sum(map(len, frames))
        self.shared.chunks += frames
        if not self._held_frames:
            self.held_handle = None
        elif frames:
            self._first_unsent_tag = (
                unwrap(decode_frame(frames[-1]).body.delivery_id, near=self._first_unsent_tag) + 1
            )

    def take_unsettled(self, first: int, width: int) -> Deliveries:
        """Of a range of delivery ids, those that are unsettled, and of which the client has been sent a frame."""
        end_tag = self.unsettled.next_tag if self.held_handle is None else self._first_unsent_tag
        first_tag = unwrap(first, near=end_tag)
        return (
            self.unsettled.take_within(first_tag, min(first_tag + width, end_tag - 1))
            if first_tag < end_tag
            else []
        )

    def sent_tag_range(self, first: int, width: int) -> tuple[int, int]:
        """The first and the last tag that `take_unsettled` would look at. The range may be empty."""
        end_tag = self.unsettled.next_tag if self.held_handle is None else self._first_unsent_tag
        first_tag = unwrap(first, near=end_tag)
        return first_tag, min(first_tag + width, end_tag - 1)

    def forget(self, handle: int, holders: list[int], unsettled_count: int) -> None:
        """A link has ended. Its deliveries are removed with those of others: a pass for each would be quadratic."""
        for holder in holders:
            del self.handles[holder]
        if self.held_handle == handle:
            self._drop_held()
        if unsettled_count:
            self.orphaned_before_tag = self.unsettled.next_tag
        self._orphan_delivery_count += unsettled_count
        if 2 * self._orphan_delivery_count > self.unsettled.count:
            self.unsettled.retain(self.handles)
            self._orphan_delivery_count = 0

    def _drop_held(self) -> None:
        self.unsettled.take_within(self._first_unsent_tag, self.unsettled.next_tag)
        self.shared.held_bytes -= sum(map(len, self._held_frames))
        self._held_frames.clear()
        self.held_handle, self.unsettled.next_tag = None, self._first_unsent_tag
