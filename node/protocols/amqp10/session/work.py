"""The work of one transaction, which any links of its connection may share (section 4.4).

Each link executes its events in their order, but links do not wait for each other. So a discharge is a barrier for the
links of its transaction: it waits until they have executed all that came before it, and they wait until it is done.
Each link meets the discharges in the order of the client's frames, so no two wait for each other.
"""

from functools import partial
from typing import Final

from node.errors import AmqpError, ContentTooLarge
from node.message.channel_events import Deliveries, Request, Settle
from node.protocols.amqp10.connection.outgoing import OutgoingLink
from node.protocols.amqp10.connection.session import REQUEUED_TEXT, disposition_of
from node.protocols.amqp10.connection.transactions import Txn
from node.protocols.amqp10.session.link import LinkChannel
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.session.channels.transaction import Transaction
from node.session.clients.client import ClientSession
from node.session.pending_requests import Script, Signal
from node.session.publishing.bundle import Bundle

OUTCOME_CHARGE_BYTES: Final = 512
"""What the outcome of neighbouring deliveries is charged."""


class SignalQueue:
    """Fires the signals of a connection one after the other: a chain of discharges must not nest their calls."""

    __slots__ = ("_pending_signals",)

    def __init__(self) -> None:
        self._pending_signals: list[Signal] = []

    def fire(self, signal: Signal) -> None:
        self._pending_signals.append(signal)
        if len(self._pending_signals) == 1:
            for each in self._pending_signals:
                each.fire()
            self._pending_signals.clear()


class Work(Transaction):
    """Whatever fails in it makes it rollback-only, and ends no link: the commit is then refused.

    As the method of a `Request`, it asks a link to run `await_discharge`.
    """

    __slots__ = (
        "_all_links_arrived",
        "_awaited_links",
        "_end_signal",
        "_is_over",
        "_pending_parts_by_link",
        "_receivers",
        "_wakeups",
        "txn",
    )

    def __init__(self, session: ClientSession, txn: Txn, wakeups: SignalQueue) -> None:
        super().__init__(session, partial(_roll_back, txn))
        self.txn = txn
        self._wakeups = wakeups
        # With the number of their parts that are not executed yet.
        self._pending_parts_by_link: dict[LinkChannel, int] = {}
        self._receivers: dict[LinkChannel, None] = {}
        self._awaited_links: dict[LinkChannel, None] = {}  # the links for which the discharge waits
        self._all_links_arrived, self._end_signal = Signal(), Signal()
        self._is_over = False

    @property
    def error(self) -> Amqp10Error | None:
        """Why it cannot be committed."""
        fault = self.txn.fault
        return Amqp10Error(Condition.ROLLBACK, f"the transaction is rolled back: {fault}") if fault else None

    def set_rollback_only(self, fault: str) -> None:
        """Its messages are freed at once. Its deliveries stay, or the client would get them again within it."""
        self.txn.set_rollback_only(fault)
        settled = self.settled
        self.clear()
        self.settled = settled

    def keep(self, bundles: list[Bundle], size_bytes: int) -> None:
        if not (self.txn.fault or self._is_over):
            super().keep(bundles, size_bytes)
            self.check()

    def check(self) -> None:
        try:
            super().check()
        except ContentTooLarge as error:
            self.set_rollback_only(error.text)

    # Its links

    def expect(self, link: LinkChannel) -> None:
        """A link is about to get a part of the work."""
        if not self._is_over:
            self._pending_parts_by_link[link] = self._pending_parts_by_link.get(link, 0) + 1
            link.transactions[self] = None

    def on_part_executed(self, link: LinkChannel) -> None:
        if link in self._pending_parts_by_link:
            self._pending_parts_by_link[link] -= 1

    def retire(self, link: LinkChannel, event: Settle | None) -> None:
        """Execute `TransactionalOutcomes`. Clients settle one by one, so neighbours are joined."""
        self.on_part_executed(link)
        if self._is_over:
            if event is not None:
                _give_default_outcome(link, event.deliveries)
            return
        self._receivers[link] = None
        if event is None or not _merge_into_last_settle(self.settled.get(link), event):
            if event is not None:
                self.add_settled(link, event)
            self._charge(OUTCOME_CHARGE_BYTES)
            self.check()

    def lose_deliveries(self, link: LinkChannel) -> None:
        """The queue has taken back what a link held."""
        if link in self._receivers:
            self.settled.pop(link, None)
            self.set_rollback_only(REQUEUED_TEXT)

    def remove(self, link: LinkChannel) -> None:
        """A link ends, and has lost its deliveries. The messages that it has posted stay."""
        self._receivers.pop(link, None)
        if self._pending_parts_by_link.pop(link, 0):
            self.set_rollback_only("a link has ended before it had done its part")
        self._mark_link_arrived(link)

    # The discharge

    def on_discharge(self) -> None:
        """Call this when the discharge arrives, before any later event."""
        self._awaited_links = dict.fromkeys(self._pending_parts_by_link)
        for link in list(self._pending_parts_by_link):
            link.handle(Request(link.wire, self))

    def await_discharge(self, link: LinkChannel) -> Script:
        self._mark_link_arrived(link)
        if not self._is_over:
            yield from link.wait(self._end_signal)

    def gather(self, coordinator: LinkChannel) -> Script:
        while self._awaited_links:
            yield from coordinator.wait(self._all_links_arrived)

    def _mark_link_arrived(self, link: LinkChannel) -> None:
        self._awaited_links.pop(link, None)
        if not self._awaited_links:
            self._wakeups.fire(self._all_links_arrived)

    def abort(self) -> None:
        self.txn.set_rollback_only("its coordinator link has ended")
        self.end()

    def end(self) -> None:
        """Roll back whatever is not committed, and let the links go on."""
        settled, links = self.settled, self._pending_parts_by_link
        self.clear()
        self._is_over, self._pending_parts_by_link, self._receivers, self._awaited_links = True, {}, {}, {}
        self.txn.work = None  # otherwise both objects keep each other in memory for a while
        for link in links:
            link.transactions.pop(self, None)
            for event in settled.get(link, ()):
                _give_default_outcome(link, event.deliveries)
        self._wakeups.fire(self._end_signal)


def _roll_back(txn: Txn, error: AmqpError) -> None:
    txn.work.set_rollback_only(error.text)


def _merge_into_last_settle(events: list[Settle] | None, event: Settle) -> bool:
    if not events or events[-1].outcome is not event.outcome or len(event.deliveries) > 1:
        return False
    holder, first_id, last_id = events[-1].deliveries[-1]
    if event.deliveries[0][:2] != (holder, last_id + 1) or events[-1].due_ms != event.due_ms:
        return False
    events[-1].deliveries[-1] = holder, first_id, event.deliveries[0][2]
    return True


def _give_default_outcome(link: LinkChannel, deliveries: Deliveries) -> None:
    """After a broken connection, they count as failed like all others: one of them may have crashed the client."""
    if not link.session.ended:
        assert isinstance(link.wire, OutgoingLink)
        link.settle(Settle(link.wire, disposition_of(link.wire.default_outcome), deliveries))
