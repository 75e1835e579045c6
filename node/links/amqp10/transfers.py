"""The receiving half of a client: it joins the frames of each delivery, within the budget of links."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from node.links.amqp10.client import HANDLE, Amqp10Client
from node.links.amqp10.messages import faulty_message
from node.links.budget import LARGE_BYTES
from node.links.ends import Message
from node.protocols.amqp10.connection.incoming import estimate_message_bytes
from node.protocols.amqp10.connection.shared import disposition_frame
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.errors import DecodeError
from node.protocols.amqp10.wire.to_record import HEADERS_BYTES_MAX


@dataclass(slots=True)
class _PartialDelivery:
    """A delivery of several frames. With a `fault` its data is discarded."""

    delivery_id: int
    fault: str
    data: bytearray = field(default_factory=bytearray)


class TransferReader(Amqp10Client):
    """A subclass passes each transfer of `on_frame` to `_on_transfer`."""

    _partial: _PartialDelivery | None = None

    def _decode(self, payloads: list[bytes]) -> list[Message]:
        raise NotImplementedError

    def _take(self, first_id: int, messages: list[Message]) -> None:
        raise NotImplementedError

    def _on_aborted(self) -> None:
        raise NotImplementedError

    def dispositions(self, ids: Sequence[int], outcome: p.DeliveryState) -> bytes:
        """As few frames as settle these deliveries."""
        ids, first = sorted(ids), 0
        frames = []
        for at, last in enumerate(ids, 1):
            if at == len(ids) or ids[at] != last + 1:
                frames.append(disposition_frame(self.session.channel, ids[first], last, outcome))
                first = at
        return b"".join(frames)

    def on_transfers(self, first_id: int, payloads: list[bytes]) -> None:
        if self._partial is not None:
            self._on_transfer(p.Transfer(HANDLE, first_id), payloads.pop(0))
            first_id += 1
        self._take(first_id, self._decode(payloads))

    def _on_transfer(self, transfer: p.Transfer, payload: bytes) -> None:
        if self._partial is None:
            if transfer.delivery_id is None:
                raise DecodeError("a delivery begins without delivery-id")
            form = transfer.message_format
            self._partial = _PartialDelivery(
                transfer.delivery_id, f"the next message has the format {form}" if form else ""
            )
        partial = self._partial
        if transfer.delivery_id not in (None, partial.delivery_id):
            raise DecodeError(f"delivery {partial.delivery_id} is not complete")
        if not partial.fault:
            partial.data += payload
            self._reserve_memory(partial)
        if transfer.more and not transfer.aborted:
            return
        self._partial = None
        self.intake.expect(0)
        if transfer.aborted:
            self._on_aborted()
        elif partial.fault:
            self._take(partial.delivery_id, [faulty_message(partial.fault)])
        else:
            payloads = [bytes(partial.data)]
            partial.data.clear()
            self._take(partial.delivery_id, self._decode(payloads))

    def _reserve_memory(self, partial: _PartialDelivery) -> None:
        """No frame tells a message's size, but its body mostly does. One that outgrows that may have any size."""
        size_bytes, bytes_max = len(partial.data), self.context.message_bytes_max
        if size_bytes > bytes_max + HEADERS_BYTES_MAX:
            partial.fault = f"the next message has over {bytes_max} bytes: raise message_size_bytes_max"
            partial.data.clear()
            self.intake.expect(0)
        elif size_bytes > max(self.intake.expected_bytes, LARGE_BYTES):
            announced = bytes_max if self.intake.expected_bytes else estimate_message_bytes(partial.data)
            self.intake.expect(min(max(announced, size_bytes), bytes_max) + HEADERS_BYTES_MAX)
