"""The receiving half of an MQTT session, as the source of a link.

PUBACK or PUBREC is sent when the destination has the message, and in the order of arrival (MQTT 5, 4.6). What the
broker repeats after a reconnect is recognized, and not forwarded again. PUBCOMP waits until the packet id is free at
the destination too; see destination.py.

The socket also brings the answers for the other direction, so it must sometimes be read while the link is full. What
then exceeds `INBOX_BYTES_MAX` or the budget of all links is ignored. The broker still has it, and repeats it on the
next connection.
"""

import zlib
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from typing import Final, cast

from node.links.budget import FIRST_READ_BYTES, LinkMemory
from node.links.ends import Message, SourceEvents
from node.links.link import HELD_BYTES_MAX, MESSAGE_OVERHEAD_BYTES
from node.links.mqtt.client import MqttClient
from node.links.mqtt.message import DeliveryProgress, MqttMessage
from node.links.mqtt.notices import Notices
from node.protocols.mqtt.wire.packets import PacketType, acks

INBOX_BYTES_MAX: Final = HELD_BYTES_MAX
"""QoS 0 may fill half of it."""


class MqttSource:
    """A `Source` that outlasts connections, and so is always open. It reports to its link in `report`.

    Attributes:
        ended: packet ids whose messages the broker will not repeat. The destination takes them from here.
        releases: those that wait for PUBCOMP on this connection.
        orphans: the lost receipts of messages that the link still holds.
    """

    is_open = True
    is_numbered = False
    backlog = None
    due_times = None
    is_limited = False
    wait_reason = ""

    def __init__(self, budget: LinkMemory, notices: Notices) -> None:
        self.is_consuming = False
        self.inbox: list[Message] = []  # not yet with the link
        self._budget = budget
        self._notices = notices
        self._link: SourceEvents | None = None
        self._inbox_bytes = 0
        self._has_room = True
        self._is_finished = self._has_overflowed = False
        self._receipts: dict[int, DeliveryProgress] = {}  # by packet id, until PUBACK or PUBCOMP
        self._unanswered: OrderedDict[int, DeliveryProgress] = OrderedDict()  # on this connection
        self._pubrecs_due: list[int] = []  # their PUBREC is due
        self._awaiting_resend: dict[int, DeliveryProgress] = {}  # of earlier connections
        self.ended: dict[int, None] = {}
        self.releases: OrderedDict[int, DeliveryProgress | None] = OrderedDict()
        self.orphans: set[DeliveryProgress] = set()

    # -- for its link

    def open(self, link: SourceEvents, _attempt: int) -> MqttSource:
        self._link = link
        return self

    def tick(self) -> None:
        """Its session has the timers."""

    def consume(self, count_max: int | None) -> None:
        self.is_consuming = count_max != 0

    def cancel(self) -> None:
        self.is_consuming = False

    def set_reading(self, *, is_reading: bool) -> None:
        self._has_room = is_reading

    def ack(self, messages: Sequence[Message], *, is_oldest: bool) -> None:
        del is_oldest
        for message in cast("Sequence[MqttMessage]", messages):
            if (receipt := message.receipt) is not None:
                receipt.is_forwarded = True
                if receipt.is_lost:
                    self.orphans.discard(receipt)

    def is_repeat(self, message: Message, earlier: Message) -> bool:
        """A repeat never reaches the link; see `receive`."""
        return message is earlier

    def suspend(self) -> None:
        raise AssertionError("it is not numbered")

    def finish(self, returned: Sequence[Message], *, is_deleted: bool) -> None:
        """The bridge logs out when both of its links have stopped."""
        del returned, is_deleted
        self._is_finished = True

    def close(self) -> None:
        self._link = None
        self._take_inbox()

    # -- for its destination

    def taken(self, packet_id: int, receipt: DeliveryProgress) -> None:
        """Send PUBREC now, also ahead of a refused message, which the link repeats only when this one has arrived.

        Only this cluster is the source then, and it takes answers in any order.
        """
        receipt.has_pubrec = True
        if self._unanswered.get(packet_id) is receipt:
            del self._unanswered[packet_id]
            self._pubrecs_due.append(packet_id)

    def withholds_pubrecs(self, packet_ids: Iterable[int]) -> bool:
        """Whether PUBREC for each of them waits behind a message that the link has yet to forward."""
        oldest = next(iter(self._unanswered.values()), None)
        if oldest is None or oldest.is_forwarded:
            return False
        return all(each in self._unanswered or each in self._awaiting_resend for each in packet_ids)

    # -- for its session

    @property
    def needs_reconnect(self) -> bool:
        return self._has_overflowed and self.is_consuming and not self._unanswered

    def connected(self, *, is_present: bool) -> None:
        self._unanswered.clear()
        self._pubrecs_due.clear()
        self.releases.clear()
        self._has_overflowed, self._awaiting_resend = False, dict(self._receipts)
        if not is_present:
            self._mark_unresent_lost()
            self._receipts.clear()

    def receive(self, message: MqttMessage) -> None:
        qos, packet_id = message.head.qos, message.tag
        if not qos:
            if self._is_inbox_above(INBOX_BYTES_MAX // 2):
                self._notices.drop(message, "it has QoS 0, and the destination is too slow")
            else:
                self._add_to_inbox(message)
            return
        if self._has_overflowed:
            return
        if self._awaiting_resend and not message.is_redelivered:
            self._mark_unresent_lost()
        checksum = zlib.crc32(message.body, zlib.crc32(message.head.topic.encode()))
        receipt = self._receipts.get(packet_id)
        if (
            receipt is None
            or not message.is_redelivered
            or (receipt.qos, receipt.checksum) != (qos, checksum)
        ):
            if receipt is not None:
                self._mark_lost(packet_id, self._receipts.pop(packet_id))
            if self._is_inbox_above(INBOX_BYTES_MAX):
                self._has_overflowed = True
                return
            receipt = message.receipt = self._receipts[packet_id] = DeliveryProgress(qos, checksum)
            self._add_to_inbox(message)
        self._awaiting_resend.pop(packet_id, None)
        self._unanswered[packet_id] = receipt
        if receipt.has_pubrec:
            self.taken(packet_id, receipt)

    def release(self, client: MqttClient, packet_id: int) -> None:
        """Take PUBREL, which may be for a message of an earlier owner, or from a broker that has lost its state."""
        if packet_id in self._unanswered:
            client.write(acks(PacketType.PUBCOMP, [packet_id], 0))
            return
        receipt = self.releases[packet_id] = self._receipts.get(packet_id)
        if receipt is not None:
            receipt.is_released = True
        self._awaiting_resend.pop(packet_id, None)
        self.ended[packet_id] = None

    def write(self, client: MqttClient, is_free: Callable[[int], bool]) -> None:
        """`is_free` tells that of a packet id at the destination."""
        while self._unanswered and next(iter(self._unanswered.values())).is_forwarded:
            packet_id, answered = self._unanswered.popitem(last=False)
            if answered.qos == 1:
                self._receipts.pop(packet_id, None)
            client.write(acks(PacketType.PUBACK if answered.qos == 1 else PacketType.PUBREC, [packet_id], 0))
        if self._pubrecs_due:
            client.write(acks(PacketType.PUBREC, self._pubrecs_due, 0))
            self._pubrecs_due = []
        while self.releases:
            packet_id, receipt = next(iter(self.releases.items()))
            if not (is_free(packet_id) and (receipt is None or receipt.is_forwarded)):
                break
            del self.releases[packet_id]
            # Not sooner: after its restart, Mosquitto repeats messages that it has released.
            if receipt is not None and self._receipts.get(packet_id) is receipt:
                del self._receipts[packet_id]
            client.write(acks(PacketType.PUBCOMP, [packet_id], 0))

    def report(self) -> bool:
        """Returns whether there was anything to report."""
        if self._link is not None and self._is_finished:
            self._link.source_failed("finished", is_clean=True)
        elif self._link is not None and self.inbox and self.is_consuming and self._has_room:
            self._link.delivered(self._take_inbox())
        else:
            return False
        return True

    def _mark_unresent_lost(self) -> None:
        """A broker repeats its open exchanges before it begins new ones (4.4, 4.6)."""
        unrepeated, self._awaiting_resend = self._awaiting_resend, {}
        for packet_id, receipt in unrepeated.items():
            self._mark_lost(packet_id, receipt)

    def _mark_lost(self, packet_id: int, receipt: DeliveryProgress) -> None:
        receipt.is_lost, self.ended[packet_id] = True, None
        if not receipt.is_forwarded:
            self.orphans.add(receipt)

    def _is_inbox_above(self, bytes_max: int) -> bool:
        return self._inbox_bytes > (min(bytes_max, FIRST_READ_BYTES) if self._budget.is_full else bytes_max)

    def _add_to_inbox(self, message: Message) -> None:
        size_bytes = MESSAGE_OVERHEAD_BYTES + len(message.header) + len(message.body)
        self.inbox.append(message)
        self._inbox_bytes += size_bytes
        self._budget.held_bytes += size_bytes

    def _take_inbox(self) -> list[Message]:
        self._budget.held_bytes -= self._inbox_bytes
        messages, self.inbox, self._inbox_bytes = self.inbox, [], 0
        return messages
