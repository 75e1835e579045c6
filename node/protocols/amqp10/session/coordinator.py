"""A link to the transaction coordinator. It answers in order, and its end rolls back what it has not discharged."""

from typing import Final, NamedTuple

from node.errors import AmqpError, ContentTooLarge, PreconditionFailed
from node.message.channel_events import Request
from node.protocols.amqp10.connection.coordinator import CoordinatorLink
from node.protocols.amqp10.connection.events import TxnAction, TxnControl
from node.protocols.amqp10.session.link import LinkChannel, OnEnd
from node.protocols.amqp10.session.termini import Terminus
from node.protocols.amqp10.session.work import Work
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition, condition_of
from node.session.channels.commit import DeliveryTakenBack, commit
from node.session.clients.client import ClientSession
from node.session.pending_requests import Script

CONTROL_CREDIT: Final = 32
"""An alarm does not withhold it: receivers must commit to empty their queues."""
_COORDINATOR_TARGET: Final = p.Coordinator(
    ("amqp:local-transactions", "amqp:multi-txns-per-ssn", "amqp:multi-ssns-per-txn")
)
_PARTIAL_COMMIT_TEXT: Final = (
    "partial tx completion: a full queue has refused messages; "
    "other messages may be committed, and the deliveries come again"
)


class _Answer(NamedTuple):
    seq: int
    result: p.Declared | AmqpError


class _Discharge(NamedTuple):
    seq: int
    work: Work
    is_commit: bool


class CoordinatingLink(LinkChannel):
    """`declared` has its transactions until they end."""

    __slots__ = ("declared",)

    wire: CoordinatorLink

    def __init__(self, session: ClientSession, wire: CoordinatorLink, on_end: OnEnd) -> None:
        super().__init__(session, wire, on_end)
        self.declared: dict[Work, None] = {}

    def _attach(self, _terminus: Terminus, /) -> Script:
        self.wire.accept(self.wire.attach.source, _COORDINATOR_TARGET)
        self.wire.grant(CONTROL_CREDIT)
        yield from ()

    def receive(self, event: TxnControl[CoordinatorLink]) -> None:
        """This part does not wait for the link's earlier events, since other links may get the next ones."""
        if event.txn is None:
            assert event.error is not None
            self.handle(Request(self.wire, _Answer(event.seq, event.error)))
        elif event.verb is TxnAction.DECLARE:
            self.declared[event.txn.work] = None
            self.handle(Request(self.wire, _Answer(event.seq, p.Declared(event.txn.id))))
        else:
            work = event.txn.work
            work.on_discharge()
            self.handle(Request(self.wire, _Discharge(event.seq, work, event.verb is TxnAction.COMMIT)))

    def execute(self, method: _Answer | _Discharge, /) -> None:
        if isinstance(method, _Answer):
            self._answer(*method)
        else:
            self.run(self._discharge(*method))

    def _discharge(self, seq: int, work: Work, is_commit: bool) -> Script:
        yield from work.gather(self)
        error = work.error if is_commit else None
        if is_commit and error is None:
            try:
                yield from commit(self, work)
            except DeliveryTakenBack as failure:
                if failure.is_partial:
                    raise Amqp10Error(Condition.PRECONDITION_FAILED, failure.text) from None
                error = Amqp10Error(Condition.ROLLBACK, failure.text)
            except ContentTooLarge as failure:
                error = Amqp10Error(Condition.ROLLBACK, failure.text)
            except PreconditionFailed:  # it ends the link: clients take `rejected` for a rollback
                raise Amqp10Error(Condition.RESOURCE_LIMIT_EXCEEDED, _PARTIAL_COMMIT_TEXT) from None
        self._answer(seq, error or p.ACCEPTED)
        self.declared.pop(work, None)
        work.end()

    def _answer(self, seq: int, result: p.Declared | p.Accepted | AmqpError) -> None:
        """Proton and AMQP.NET Lite list no outcomes, and expect `rejected` all the same."""
        if isinstance(result, AmqpError):
            source = self.wire.attach.source
            if source is not None and source.outcomes and "amqp:rejected:list" not in source.outcomes:
                raise Amqp10Error(condition_of(result), result.text)
            self.wire.settle(seq, seq, p.Rejected(p.error_of(result)))
        else:
            self.wire.settle(seq, seq, result)
        if self.wire.credit <= CONTROL_CREDIT // 2:
            self.wire.grant(CONTROL_CREDIT - len(self._waiting))
        self.session.touch()

    def free(self, *, is_awaited: bool) -> None:
        super().free(is_awaited=is_awaited)
        declared, self.declared = self.declared, {}
        for work in declared:
            work.abort()
