"""A link to the transaction coordinator, whose messages declare and discharge transactions (sections 4.2 and 4.3)."""

from collections.abc import Callable

from node.errors import AmqpError, ContentTooLarge, ResourceError, SoftError
from node.limits import AMQP10_TRANSACTIONS_MAX
from node.protocols.amqp10.connection.events import TxnAction, TxnControl
from node.protocols.amqp10.connection.incoming import IncomingLink
from node.protocols.amqp10.connection.link import Link
from node.protocols.amqp10.connection.transactions import Txn, unknown_txn_error
from node.protocols.amqp10.connection.windows import Windows
from node.protocols.amqp10.wire.composites import from_described
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition, DecodeError
from node.protocols.amqp10.wire.performatives import Attach, Declare, Discharge
from node.protocols.amqp10.wire.sections import decode_message

CONTROL_BYTES_MAX = 4096
TRANSACTION_CHARGE_BYTES = 3 << 10
"""What an open transaction is charged, beside what it holds."""


class CoordinatorLink(IncomingLink):
    """Only the link that has declared a transaction can discharge it. `transactions` are its open ones."""

    __slots__ = ("transactions",)

    def __init__(self, windows: Windows, attach: Attach, on_end: Callable[[Link], None]) -> None:
        super().__init__(windows, attach, on_end)
        self.transactions: dict[bytes, Txn] = {}

    def _emit(self, first_id: int, messages: list[bytes], *, is_settled: bool) -> None:
        if is_settled:
            raise Amqp10Error(Condition.ILLEGAL_STATE, "declare and discharge must be sent unsettled")
        for seq, message in enumerate(messages, first_id + 1):
            self.credit -= 1
            self.delivery_count += 1
            try:
                control = self._receive_control(seq, _decode_request(message))
            except (SoftError, ResourceError) as error:
                if isinstance(error, Amqp10Error) and error.condition is Condition.ROLLBACK:
                    raise
                error.drop_traceback()
                control = TxnControl(self, seq, TxnAction.REFUSE, error=error)
            self.windows.shared.events.append(control)

    def _post(self, _txn_id: bytes, _delivery_id: int, _message: bytes, /, *, is_settled: bool) -> None:  # noqa: ARG002 - an override
        raise Amqp10Error(Condition.ILLEGAL_STATE, "declare and discharge cannot be part of a transaction")

    def _receive_control(self, seq: int, body: Declare | Discharge) -> TxnControl[CoordinatorLink]:
        if isinstance(body, Declare):
            return TxnControl(self, seq, TxnAction.DECLARE, self._declare(body))
        txn = self.transactions.get(body.txn_id)
        if txn is None:
            raise unknown_txn_error(body.txn_id)
        if txn.partial_message_count and not body.fail:  # it ends the link (section 4.4.1)
            raise Amqp10Error(Condition.ROLLBACK, "a message of the transaction is not complete")
        self._end(txn, is_commit=not body.fail)
        return TxnControl(self, seq, TxnAction.ROLL_BACK if body.fail else TxnAction.COMMIT, txn)

    def _declare(self, body: Declare) -> Txn:
        shared = self.windows.shared
        if body.global_id is not None:
            raise Amqp10Error(
                Condition.NOT_IMPLEMENTED, "only local transactions are supported: send no global-id"
            )
        if len(shared.transactions.open) >= AMQP10_TRANSACTIONS_MAX:
            raise ResourceError(f"this connection has {AMQP10_TRANSACTIONS_MAX} open transactions")
        shared.keep(TRANSACTION_CHARGE_BYTES)
        txn = shared.transactions.declare()
        self.transactions[txn.id] = txn
        return txn

    def _end(self, txn: Txn, *, is_commit: bool) -> None:
        shared = self.windows.shared
        del self.transactions[txn.id], shared.transactions.open[txn.id]
        shared.keep(-TRANSACTION_CHARGE_BYTES)
        txn.end(is_commit=is_commit)

    def leave(self, error: AmqpError | None) -> None:
        self._roll_back_all()
        super().leave(error)

    def end(self) -> None:
        self._roll_back_all()
        super().end()

    def _roll_back_all(self) -> None:
        for txn in list(self.transactions.values()):
            self._end(txn, is_commit=False)


def _decode_request(message: bytes) -> Declare | Discharge:
    if len(message) > CONTROL_BYTES_MAX:
        raise ContentTooLarge(f"a message to the coordinator has more than {CONTROL_BYTES_MAX} bytes")
    body: Declare | Discharge | None = from_described(decode_message(message).value, (Declare, Discharge))
    if body is None:
        raise DecodeError("the body of a message to the coordinator must be declare or discharge")
    return body
