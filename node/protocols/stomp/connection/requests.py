"""The frames of a client that has logged in become the events of its one channel."""

from collections.abc import Callable
from typing import Final, NamedTuple

from node.errors import ResourceError
from node.limits import STOMP_TRANSACTIONS_MAX
from node.message.channel_events import (
    ACKED,
    ChannelHandle,
    Deliveries,
    Disposition,
    GapsLeft,
    Publish,
    Request,
    Settle,
)
from node.protocols.stomp.connection.events import (
    Abort,
    Action,
    AwaitSettled,
    ChargeTransaction,
    Commit,
    Events,
    FrameAction,
    OpenTempQueue,
    SendDetails,
    Subscribe,
    Unsubscribe,
)
from node.protocols.stomp.connection.receipts import Receipts
from node.protocols.stomp.connection.subscriptions import Subscriptions, unknown_ack_error
from node.protocols.stomp.wire.acks import AckRange, acked_id
from node.protocols.stomp.wire.errors import FrameRefused, StompError, quoted
from node.protocols.stomp.wire.frames import Frame, flag_in, require_header
from node.protocols.stomp.wire.properties import TEMP_QUEUE
from node.protocols.stomp.wire.sends import Resolve, Sends, single_send

TX_ITEM_OVERHEAD_BYTES: Final = 128
"""What each receipt and ack of a transaction is charged beside its text."""
TX_OVERHEAD_BYTES: Final = 1024


class SessionNaming(NamedTuple):
    """The names that only a session can give."""

    session_id: str
    resolve: Resolve
    new_queue_name: Callable[[], str]


class _OpenTransaction(NamedTuple):
    """The receipts of a transaction's messages, and its acks. These take effect at the commit, so an abort is free."""

    receipts: list[bytes | None]
    acks: list[tuple[Disposition, bytes, int]]


class Requests:
    """Its methods add to `events`, and raise what the client is to be told."""

    __slots__ = (
        "_channel", "_receipts", "_temp_queues", "_transactions", "_version", "events", "names", "subscriptions",
    )  # fmt: skip

    def __init__(
        self, channel: ChannelHandle, receipts: Receipts, version: str, names: SessionNaming
    ) -> None:
        self._channel = channel
        self._receipts = receipts
        self._version = version
        self._transactions: dict[bytes, _OpenTransaction] = {}
        self._temp_queues: dict[bytes, str] = {}
        self.names = names
        self.subscriptions = Subscriptions(names.session_id, version)
        self.events: Events = []

    def step(self, action: Action, *receipts: bytes | None) -> int:
        """Returns the number of the last receipt."""
        first_seq = self._receipts.add(list(receipts))
        last_seq = first_seq + len(receipts) - 1
        self.events.append(Request(self._channel, FrameAction(action, first_seq, last_seq)))
        return last_seq

    def publish(self, sends: Sends) -> None:
        wants_receipt = sends.receipts.count(None) < len(sends.receipts)
        first_seq = self._receipts.add(sends.receipts) if wants_receipt else 0
        self.events.append(Publish(self._channel, sends.runs, first_seq, SendDetails(sends.queues)))

    def settle(self, ranges: list[AckRange], outcome: Disposition = ACKED) -> Deliveries:
        taken: Deliveries = []
        try:
            for prefix, first, last in ranges:
                self.subscriptions.take(prefix, first, last, taken)
        finally:  # the acks before a wrong one count
            if taken:
                self.events.append(Settle(self._channel, outcome, taken))
        if self.subscriptions.new_gaps:
            self._report_gaps()
        return taken

    def _report_gaps(self) -> None:
        self.events.append(GapsLeft(self._channel, self.subscriptions.new_gaps))
        self.subscriptions.new_gaps = 0

    def handle(self, frame: Frame) -> None:
        receipt = frame.headers.get(b"receipt")
        try:
            self._translate(frame, receipt)
        except FrameRefused as error:
            error.drop_traceback()
            # The transaction must not commit without this frame.
            if frame.headers.get(b"transaction") in self._transactions:
                raise StompError(error.title, error.text) from None
            self.step(error, receipt)

    def _translate(self, frame: Frame, receipt: bytes | None) -> None:
        match frame.command:
            case b"SEND":
                self._send(frame, receipt)
            case b"ACK":
                self._acknowledge(frame, receipt, ACKED)
            case b"NACK":
                is_requeued = flag_in(frame.headers, b"requeue", default=True)
                self._acknowledge(frame, receipt, Disposition.NACK if is_requeued else Disposition.REJECT)
            case b"SUBSCRIBE":
                self.step(Subscribe(frame._replace(body=b"")), receipt)
            case b"UNSUBSCRIBE":
                self.step(Unsubscribe(frame._replace(body=b"")), receipt)
            case b"BEGIN":
                self._begin(require_header(frame, b"transaction"), receipt)
            case b"COMMIT":
                self._commit(self._known_transaction_in(frame), receipt)
            case b"ABORT":
                name = self._known_transaction_in(frame)
                del self._transactions[name]
                self.step(Abort(name), receipt)
            case b"CONNECT" | b"STOMP":
                raise StompError("Illegal command", "You are logged in already")
            case _:
                raise FrameRefused("Bad command", f'Could not interpret command "{quoted(frame.command)}"\n')

    def _send(self, frame: Frame, receipt: bytes | None) -> None:
        name = self._known_transaction_in(frame) if b"transaction" in frame.headers else None
        reply_to, queue = frame.headers.get(b"reply-to", b""), ""
        if reply_to.startswith(TEMP_QUEUE):
            queue = self._temp_queues.get(reply_to) or self.names.new_queue_name()
            frame.headers[b"reply-to"] = queue.encode()
        sends = single_send(frame, self.names.resolve)
        if queue and reply_to not in self._temp_queues:
            self._temp_queues[reply_to] = queue
            self.step(OpenTempQueue(reply_to, queue), None)
        if name is None:
            self.publish(sends)
            return
        self.events.append(Publish(self._channel, sends.runs, 0, SendDetails(sends.queues, name)))
        if receipt is not None:
            self._transactions[name].receipts.append(receipt)
            self.step(ChargeTransaction(name, TX_ITEM_OVERHEAD_BYTES + len(receipt)), None)

    def _acknowledge(self, frame: Frame, receipt: bytes | None, outcome: Disposition) -> None:
        prefix, number = acked_id(frame, self._version)
        if b"transaction" in frame.headers:
            name = self._known_transaction_in(frame)
            if not self.subscriptions.holds(prefix, number):
                raise unknown_ack_error(prefix, number)
            self._transactions[name].acks.append((outcome, prefix, number))
            self.step(ChargeTransaction(name, TX_ITEM_OVERHEAD_BYTES + len(prefix)), receipt)
            return
        taken = self.settle([(prefix, number, number)], outcome)
        if receipt is not None:
            self.step(AwaitSettled(taken), receipt)

    def _begin(self, name: bytes, receipt: bytes | None) -> None:
        if name in self._transactions:
            raise StompError("Bad transaction", f'Transaction "{quoted(name)}" has begun already\n')
        if len(self._transactions) >= STOMP_TRANSACTIONS_MAX:
            raise ResourceError(f"a connection may have {STOMP_TRANSACTIONS_MAX} open transactions")
        self._transactions[name] = _OpenTransaction([], [])
        self.step(ChargeTransaction(name, TX_OVERHEAD_BYTES + len(name)), receipt)

    def _commit(self, name: bytes, receipt: bytes | None) -> None:
        """It fails if a message was settled outside it meanwhile. Its own acks may cover each other."""
        receipts, acks = self._transactions.pop(name)
        for _, prefix, number in acks:
            if not self.subscriptions.holds(prefix, number):
                raise unknown_ack_error(prefix, number)
        settled: list[Settle] = []
        for outcome, prefix, number in acks:
            if self.subscriptions.holds(prefix, number):
                if not settled or settled[-1].outcome is not outcome:
                    settled.append(Settle(self._channel, outcome, []))
                self.subscriptions.take(prefix, number, number, settled[-1].deliveries)
        self.step(Commit(name, settled), *receipts, receipt)
        if self.subscriptions.new_gaps:
            self._report_gaps()

    def _known_transaction_in(self, frame: Frame) -> bytes:
        name = require_header(frame, b"transaction")
        if name not in self._transactions:
            raise FrameRefused("Bad transaction", f'Invalid transaction identifier: "{quoted(name)}"\n')
        return name
