"""A link on which the client sends: its credit, and the frames of a message that is not whole yet."""

from collections.abc import Callable
from dataclasses import dataclass, field

from node.errors import AmqpError, ContentTooLarge, ResourceError
from node.limits import ASSEMBLY_MESSAGES_MAX
from node.protocols.amqp10.connection.events import Transfers
from node.protocols.amqp10.connection.link import ACTIVE, Link
from node.protocols.amqp10.connection.serial import unwrap
from node.protocols.amqp10.connection.transactions import Txn, unknown_txn_error
from node.protocols.amqp10.connection.windows import Windows
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.performatives import (
    Attach,
    Flow,
    Rejected,
    TransactionalState,
    Transfer,
    error_of,
)
from node.protocols.amqp10.wire.to_record import HEADERS_BYTES_MAX

TAG_BYTES_MAX = 32
"""Section 2.8.7."""


@dataclass(slots=True)
class _PartialDelivery:
    """`txn` is the transaction with `txn_id`, if that was open."""

    delivery_id: int
    txn_id: bytes | None = None
    txn: Txn | None = None
    is_settled: bool = False
    reserved_bytes: int = 0
    data: bytearray = field(default_factory=bytearray)


class IncomingLink(Link):
    """A delivery takes its credit when it is whole. A SoftError from a `receive` method ends the link."""

    __slots__ = ("_partial",)

    def __init__(self, windows: Windows, attach: Attach, on_end: Callable[[Link], None]) -> None:
        super().__init__(windows, attach, on_end)
        self.delivery_count = attach.initial_delivery_count or 0
        self._partial: _PartialDelivery | None = None

    def grant(self, credit: int) -> None:
        """Raise the credit to so many messages. It is never taken back, since transfers may be on their way."""
        if credit > self.credit and self.state is ACTIVE:
            self.credit = credit
            self.send_flow()

    def receive_flow(self, flow: Flow) -> None:
        """A sender may give up credit by advancing its count. It gets as much again."""
        count = self.delivery_count
        if flow.delivery_count is not None and self._partial is None:
            self.delivery_count = max(count, unwrap(flow.delivery_count, near=count))
        if flow.echo or self.delivery_count != count:
            self.send_flow()

    def receive_burst(self, first_id: int, payloads: list[bytes], *, is_settled: bool) -> None:
        """Take transfers without `more`. Those before a refused one still count."""
        if self._partial is not None:
            self.receive_transfer(Transfer(self.handle, first_id, settled=is_settled), payloads.pop(0))
            first_id += 1
        bytes_max, count = self.windows.shared.message_bytes_max, min(len(payloads), self.credit)
        if count and max(map(len, payloads)) > bytes_max:
            count = min(count, next(at for at, payload in enumerate(payloads) if len(payload) > bytes_max))
        if count:
            self._emit(first_id, payloads[:count], is_settled=is_settled)
        if count < len(payloads):
            self._check_credit_and_size(len(payloads[count]))

    def receive_transfer(self, transfer: Transfer, payload: bytes) -> None:
        _check_supported(transfer)
        partial = self._partial_for(transfer)
        if type(transfer.state) is TransactionalState:
            self._enlist_in_txn(partial, transfer.state.txn_id)
        self._check_credit_and_size(0 if transfer.aborted else len(partial.data) + len(payload))
        if transfer.aborted:
            self._drop_partial()
            self._skip_delivery()
            return
        partial.data += payload
        self.windows.shared.arrived_bytes += len(payload)
        partial.is_settled |= bool(transfer.settled)
        if transfer.more:
            self._reserve_input_budget(partial)
            return
        self._drop_partial()
        if partial.txn_id is None:
            self._emit(partial.delivery_id, [bytes(partial.data)], is_settled=partial.is_settled)
        else:
            self._post(
                partial.txn_id, partial.delivery_id, bytes(partial.data), is_settled=partial.is_settled
            )

    def leave(self, error: AmqpError | None) -> None:
        self._abort_partial()  # now, since the input budget learns of it only after a read
        super().leave(error)

    def end(self) -> None:
        self._abort_partial()
        super().end()

    def _partial_for(self, transfer: Transfer) -> _PartialDelivery:
        if self._partial is None:
            if transfer.delivery_id is None or transfer.delivery_tag is None:
                raise Amqp10Error(
                    Condition.INVALID_FIELD, "a delivery begins without delivery-id or delivery-tag"
                )
            self._partial = _PartialDelivery(transfer.delivery_id)
        elif transfer.delivery_id not in (None, self._partial.delivery_id):
            raise Amqp10Error(
                Condition.INVALID_FIELD, f"delivery {self._partial.delivery_id} is not complete"
            )
        return self._partial

    def _enlist_in_txn(self, partial: _PartialDelivery, txn_id: bytes) -> None:
        """One frame that names the transaction is enough."""
        if partial.txn_id is None:
            partial.txn_id, partial.txn = txn_id, self.windows.shared.transactions.open.get(txn_id)
            if partial.txn is not None:
                partial.txn.partial_message_count += 1
        elif partial.txn_id != txn_id:
            raise Amqp10Error(
                Condition.INVALID_FIELD, f"delivery {partial.delivery_id} names two transactions"
            )

    def _check_credit_and_size(self, size_bytes: int) -> None:
        if not self.credit:
            raise Amqp10Error(Condition.TRANSFER_LIMIT_EXCEEDED, "the link has no credit")
        if size_bytes > (bytes_max := self.windows.shared.message_bytes_max):
            raise ContentTooLarge(f"a message has more than {bytes_max} bytes")

    def _emit(self, first_id: int, messages: list[bytes], *, is_settled: bool) -> None:
        self.credit -= len(messages)
        self.delivery_count += len(messages)
        self.windows.shared.events.append(Transfers(self, messages, 0 if is_settled else first_id + 1))

    def _post(self, txn_id: bytes, delivery_id: int, message: bytes, /, *, is_settled: bool) -> None:
        """`scan` joins no transfers that have a state, so the neighbours in a transaction are joined here."""
        shared, seq = self.windows.shared, 0 if is_settled else delivery_id + 1
        txn = shared.transactions.open.get(txn_id)
        if txn is None:
            if is_settled:
                raise unknown_txn_error(txn_id)
            self.settle(seq, seq, Rejected(error_of(unknown_txn_error(txn_id))))
            self._skip_delivery()
            return
        self.credit -= 1
        self.delivery_count += 1
        match shared.events[-1:]:
            case [Transfers(link, messages, first_seq) as last] if (
                link is self and last.txn is txn and seq == (first_seq and first_seq + len(messages))
            ):
                messages.append(message)
            case _:
                shared.events.append(Transfers(self, [message], seq, txn))

    def _skip_delivery(self) -> None:
        """The broker never learns of this delivery, so its credit is renewed here."""
        self.delivery_count += 1
        self.send_flow()

    def _reserve_input_budget(self, partial: _PartialDelivery) -> None:
        """Reserve the whole message early: clients that each hold a part of the input budget could not finish.

        A body that outgrows what it has announced may have any size. Then the connection reserves the largest message.
        """
        if len(partial.data) <= partial.reserved_bytes:
            return
        shared = self.windows.shared
        size_bytes = min(estimate_message_bytes(partial.data), shared.message_bytes_max)
        outgrown_bytes = len(partial.data) if size_bytes < len(partial.data) else partial.reserved_bytes
        size_bytes = max(size_bytes, outgrown_bytes)
        if outgrown_bytes > HEADERS_BYTES_MAX:
            others_bytes = shared.partial_bytes - partial.reserved_bytes
            size_bytes = max(size_bytes, shared.message_bytes_max - others_bytes)
        shared.partial_bytes += size_bytes - partial.reserved_bytes
        partial.reserved_bytes = size_bytes
        if shared.partial_bytes > (bytes_max := ASSEMBLY_MESSAGES_MAX * shared.message_bytes_max):
            raise ResourceError(
                f"the unfinished messages of this connection have more than {bytes_max} bytes"
            )

    def _abort_partial(self) -> None:
        if self._partial is not None and self._partial.txn is not None:
            self._partial.txn.set_rollback_only("a link has ended in the middle of a message")
        self._drop_partial()

    def _drop_partial(self) -> None:
        if self._partial is not None:
            if self._partial.txn is not None:
                self._partial.txn.partial_message_count -= 1
            self.windows.shared.partial_bytes -= self._partial.reserved_bytes
            self.windows.shared.arrived_bytes -= len(self._partial.data)
            self._partial = None


def _check_supported(transfer: Transfer) -> None:
    if transfer.resume:
        raise Amqp10Error(Condition.NOT_IMPLEMENTED, "link recovery is not supported")
    if transfer.message_format:
        raise Amqp10Error(
            Condition.NOT_IMPLEMENTED, f"message-format {transfer.message_format} is not supported"
        )
    if transfer.rcv_settle_mode and not transfer.settled:
        raise Amqp10Error(Condition.INVALID_FIELD, "the link has the rcv-settle-mode first")
    if len(transfer.delivery_tag or b"") > TAG_BYTES_MAX:
        raise Amqp10Error(Condition.INVALID_FIELD, f"a delivery-tag has more than {TAG_BYTES_MAX} bytes")


_SECTIONS_SCANNED_MAX = 8
_DESCRIPTOR_BYTES = {b"\x00\x53": 3, b"\x00\x80": 10}


def estimate_message_bytes(start: bytearray) -> int:
    """Where the last section ends that has begun, as far as that is easy to see. No frame tells a message's size."""
    end = 0
    for _ in range(_SECTIONS_SCANNED_MAX):
        at = end + _DESCRIPTOR_BYTES.get(bytes(start[end : end + 2]), len(start))
        if at + 5 > len(start):
            break
        width = 0 if start[at] < 0xA0 else 4 if start[at] & 0x10 else 1
        end = at + 1 + width + int.from_bytes(start[at + 1 : at + 1 + width])
    return end
