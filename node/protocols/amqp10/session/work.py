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
from node.protocols.amqp10.connection.session import REQUEUED_TEXT, effect_of
from node.protocols.amqp10.connection.transactions import Txn
from node.protocols.amqp10.session.link import LinkChannel
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.session.channels.transaction import Transaction
from node.session.clients.client import ClientSession
from node.session.pending_requests import Script, Signal
from node.session.publishing.bundle import Bundle

RUN_BYTES: Final = 512
"""What the outcome of neighbouring deliveries is charged."""


class Wakeups:
    """Fires the signals of a connection one after the other: a chain of discharges must not nest their calls."""

    __slots__ = ("_due",)

    def __init__(self) -> None:
        self._due: list[Signal] = []

    def fire(self, signal: Signal) -> None:
        self._due.append(signal)
        if len(self._due) == 1:
            for each in self._due:
                each.fire()
            self._due.clear()


class Work(Transaction):
    """Whatever fails in it makes it rollback-only, and ends no link: the commit is then refused.

    As the method of a `Request`, it asks a link to run `await_discharge`.
    """

    __slots__ = ("_absent", "_ended", "_gathered", "_is_over", "_links", "_receivers", "_wakeups", "txn")

    def __init__(self, session: ClientSession, txn: Txn, wakeups: Wakeups) -> None:
        super().__init__(session, partial(_roll_back, txn))
        self.txn = txn
        self._wakeups = wakeups
        self._links: dict[LinkChannel, int] = {}  # with the number of their parts that are not executed yet
        self._receivers: dict[LinkChannel, None] = {}
        self._absent: dict[LinkChannel, None] = {}  # the links for which the discharge waits
        self._gathered, self._ended = Signal(), Signal()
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
            self._links[link] = self._links.get(link, 0) + 1
            link.transactions[self] = None

    def executed(self, link: LinkChannel) -> None:
        if link in self._links:
            self._links[link] -= 1

    def retire(self, link: LinkChannel, event: Settle | None) -> None:
        """Execute `TransactionalOutcomes`. Clients settle one by one, so neighbours are joined."""
        self.executed(link)
        if self._is_over:
            if event is not None:
                _give_default_outcome(link, event.deliveries)
            return
        self._receivers[link] = None
        if event is None or not _extend(self.settled.get(link), event):
            if event is not None:
                self.add_settled(link, event)
            self._charge(RUN_BYTES)
            self.check()

    def lose_deliveries(self, link: LinkChannel) -> None:
        """The queue has taken back what a link held."""
        if link in self._receivers:
            self.settled.pop(link, None)
            self.set_rollback_only(REQUEUED_TEXT)

    def remove(self, link: LinkChannel) -> None:
        """A link ends, and has lost its deliveries. The messages that it has posted stay."""
        self._receivers.pop(link, None)
        if self._links.pop(link, 0):
            self.set_rollback_only("a link has ended before it had done its part")
        self._arrive(link)

    # The discharge

    def on_discharge(self) -> None:
        """Call this when the discharge arrives, before any later event."""
        self._absent = dict.fromkeys(self._links)
        for link in list(self._links):
            link.handle(Request(link.wire, self))

    def await_discharge(self, link: LinkChannel) -> Script:
        self._arrive(link)
        if not self._is_over:
            yield from link.wait(self._ended)

    def gather(self, coordinator: LinkChannel) -> Script:
        while self._absent:
            yield from coordinator.wait(self._gathered)

    def _arrive(self, link: LinkChannel) -> None:
        self._absent.pop(link, None)
        if not self._absent:
            self._wakeups.fire(self._gathered)

    def abort(self) -> None:
        self.txn.set_rollback_only("its coordinator link has ended")
        self.end()

    def end(self) -> None:
        """Roll back whatever is not committed, and let the links go on."""
        settled, links = self.settled, self._links
        self.clear()
        self._is_over, self._links, self._receivers, self._absent = True, {}, {}, {}
        self.txn.work = None  # otherwise both objects keep each other in memory for a while
        for link in links:
            link.transactions.pop(self, None)
            for event in settled.get(link, ()):
                _give_default_outcome(link, event.deliveries)
        self._wakeups.fire(self._ended)


def _roll_back(txn: Txn, error: AmqpError) -> None:
    txn.work.set_rollback_only(error.text)


def _extend(events: list[Settle] | None, event: Settle) -> bool:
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
        link.settle(Settle(link.wire, effect_of(link.wire.default_outcome), deliveries))
