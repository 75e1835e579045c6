"""A link on which the client publishes: its credit, and the outcome of each message.

Credit is renewed as messages get their outcomes. So whatever delays confirms also slows the publisher, while its acks
are still read. Credit counts no bytes and is never taken back, so the bounds of `BackPressure` apply as well.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import groupby
from typing import Final, NamedTuple, assert_never

from node.broker.metadata.accounts.permissions import resource_name
from node.errors import AmqpError, NotFound, SoftError
from node.message.channel_events import ChannelEvent, Publish, Request
from node.message.published_run import PublishedRun
from node.protocols.amqp10.connection.incoming import IncomingLink
from node.protocols.amqp10.connection.link import NOT_STORED_ERROR
from node.protocols.amqp10.session.link import LinkChannel, OnEnd
from node.protocols.amqp10.session.termini import ResolvedTarget, Terminus
from node.protocols.amqp10.session.work import Work
from node.protocols.amqp10.wire.codec import to_runs
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.performatives import (
    ACCEPTED,
    RELEASED,
    DeliveryState,
    Outcome,
    Rejected,
    TransactionalState,
    error_of,
)
from node.protocols.amqp10.wire.types import Symbol
from node.session.clients.client import ClientSession
from node.session.pending_requests import Script
from node.session.publishing.publisher import ExplainingPublisher
from node.session.topology.destinations import Path

CREDIT_MAX: Final = 8192
"""A link's credit and its messages without an outcome, together. A quarter is renewed at a time."""


class _DeclareQueue(NamedTuple):
    """The queue of the next burst is missing. `last_seq` is that of its last message; 0: they came settled."""

    path: Path
    last_seq: int


@dataclass(slots=True)
class _TransactionalPublish:
    """Messages of a transaction. As a `Request`, it comes before and after their events.

    Those from `next_seq` up to `end_seq` have no outcome yet. Both are 0 if the client has settled them.
    """

    work: Work
    next_seq: int
    end_seq: int


class _Malformed(NamedTuple):
    """A message of a `_TransactionalPublish`, whose outcomes must be found in their order."""

    seq: int
    outcome: Rejected


_UNROUTABLE_TEXT: Final = "a message has reached no queue"


class PublishingLink(LinkChannel, ExplainingPublisher):
    """It is its own `Outcomes`. `unconfirmed` counts the messages that wait for one."""

    __slots__ = (
        "_is_detach_pending",
        "_resolved_target",
        "_transactional_publish",
        "_unroutable_outcome",
        "unconfirmed",
    )

    wire: IncomingLink

    def __init__(self, session: ClientSession, wire: IncomingLink, on_end: OnEnd) -> None:
        super().__init__(session, wire, on_end)
        self.outcomes = self
        self.unconfirmed = 0
        self._resolved_target: ResolvedTarget | None = None
        self._transactional_publish: _TransactionalPublish | None = None
        self._is_detach_pending = False  # its target is gone, and its detach waits for earlier events
        # Up to this number, the outcome without a queue.
        self._unroutable_outcome: tuple[int, Outcome] = 0, RELEASED

    def _attach(self, terminus: Terminus, /) -> Script:
        inbound = self._resolved_target = yield from terminus.open_target(self.wire.attach.target)
        self.address, self.queue = inbound.target.address, inbound.queue
        self.wire.accept(self.wire.attach.source, inbound.target)
        self.renew_credit()
        self.session.touch()

    def events_of(
        self, messages: list[bytes], first_seq: int, *, is_posted: bool = False
    ) -> Iterator[ChannelEvent]:
        """The bursts of transfers. A wrong message is rejected; if the client has settled it, it ends the link."""
        if self.is_silenced and self._resolved_target is None:
            return
        inbound = self._resolved_target
        assert inbound is not None, "credit is granted after the attach"
        if first_seq:
            self.unconfirmed += len(messages)
        start = 0
        while start < len(messages):
            runs, end, error = to_runs(messages, start, inbound.destination)
            if self._terminus is not None and self._terminus.missing:
                missing, self._terminus.missing = self._terminus.missing, {}
                yield from self._with_declarations(runs, first_seq and first_seq + start, missing)
            elif runs:
                yield Publish(self.wire, runs, first_seq and first_seq + start)
            if error is not None and not first_seq:
                yield Request(self.wire, error)
                return
            if error is not None and is_posted:
                yield Request(self.wire, _Malformed(first_seq + end, Rejected(error_of(error))))
            elif error is not None:
                self._settle(first_seq + end, first_seq + end, Rejected(error_of(error)))
            start = end + 1
        if not first_seq:
            self.renew_credit()

    def events_in_txn(self, work: Work, messages: list[bytes], first_seq: int) -> Iterator[ChannelEvent]:
        work.expect(self)
        posting = _TransactionalPublish(work, first_seq, first_seq and first_seq + len(messages))
        yield Request(self.wire, posting)
        yield from self.events_of(messages, first_seq, is_posted=True)
        yield Request(self.wire, posting)

    def _with_declarations(
        self, runs: list[PublishedRun], first_seq: int, missing: dict[bytes, Path]
    ) -> Iterator[ChannelEvent]:
        for path, neighbours in groupby(runs, lambda run: missing.get(run[0][:-1])):
            burst = list(neighbours)
            next_seq = first_seq and first_seq + sum([count for _, count, _ in burst])
            if path is not None:
                yield Request(self.wire, _DeclareQueue(path, next_seq and next_seq - 1))
            yield Publish(self.wire, burst, first_seq)
            first_seq = next_seq

    def execute(
        self, method: AmqpError | _DeclareQueue | _TransactionalPublish | _Malformed | Work, /
    ) -> None:
        match method:
            case _TransactionalPublish() if method is not self._transactional_publish:
                self._transactional_publish, self.transaction = method, method.work
            case _TransactionalPublish(work, _, end_seq):
                self._settle_txn_publishes(method, end_seq)
                self._transactional_publish = self.transaction = None
                work.on_part_executed(self)
            case _Malformed(seq, outcome):
                self._refuse(seq, seq, outcome)
            case Work():
                self.run(method.await_discharge(self))
            case _DeclareQueue(path, last_seq):
                self.run(self._declare(path, last_seq))
            case AmqpError():
                self.run(self._fail_when_confirmed(method))
            case _:
                assert_never(method)

    def _declare(self, path: Path, last_seq: int) -> Script:
        """A refusal concerns only the next burst: the link's other messages have other addresses."""
        assert self._terminus is not None, "an ended link executes nothing"
        try:
            if self._terminus.is_queue_missing(path.key):
                yield from self._terminus.check_target(path)
        except SoftError as error:
            if not last_seq:
                yield from self._fail_when_confirmed(error)
            self._unroutable_outcome = last_seq, Rejected(error_of(error))

    def _fail_when_confirmed(self, error: AmqpError) -> Script:
        yield from self._await_in_flight()
        raise error

    # Outcomes

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        if (
            self._transactional_publish is not None
            and self._transactional_publish.next_seq <= ranges[0][0] < self._transactional_publish.end_seq
        ):
            return  # to a topic without subscribers: they are answered with their neighbours
        super().confirm(ranges, ok=ok)
        for first_seq, last_seq in ranges:
            self.unconfirmed -= last_seq - first_seq + 1
        self.renew_credit()

    def refused_by(self, ranges: list[tuple[int, int]], uid: int, *, is_full: bool) -> None:
        record = self.session.node.metadata.topology.queue_by_uid(uid)
        if record is None or self.is_silenced:
            self.confirm(ranges, ok=False)
            return
        name, reason = record.name.encode(errors="replace").decode(), "maxlen" if is_full else "unavailable"
        outcome = Rejected(
            replace(NOT_STORED_ERROR, info={Symbol("queue"): name, Symbol("reason"): Symbol(reason)})
        )
        for first_seq, last_seq in ranges:
            self.traffic.confirm += last_seq - first_seq + 1
            self.session.traffic.confirm += last_seq - first_seq + 1
            self._settle(first_seq, last_seq, outcome)

    def unroutable(self, first_seq: int, last_seq: int) -> None:
        until_seq, outcome = self._unroutable_outcome
        self._refuse(first_seq, last_seq, outcome if last_seq <= until_seq else RELEASED)
        self._detach_if_queue_gone()

    def return_unroutable(self, count: int, packed: bytes) -> None:  # noqa: ARG002 - an override
        """The client has settled these messages."""
        if self._transactional_publish is not None:
            self._transactional_publish.work.set_rollback_only(_UNROUTABLE_TEXT)
        self._detach_if_queue_gone()

    def refused(self, first_seq: int, last_seq: int, error: AmqpError) -> None:
        self._refuse(first_seq, last_seq, Rejected(error_of(error)))
        if isinstance(error, NotFound) and self.address is not None:
            self._detach(NotFound(error.text))

    def _refuse(self, first_seq: int, last_seq: int, outcome: Outcome) -> None:
        """For messages of the running event."""
        posting = self._transactional_publish
        if posting is None:
            self._settle(first_seq, last_seq, outcome)
            return
        self._settle_txn_publishes(posting, first_seq)
        self._settle(first_seq, last_seq, TransactionalState(posting.work.txn.id, outcome))
        posting.next_seq = last_seq + 1
        error = outcome.error if isinstance(outcome, Rejected) else None
        posting.work.set_rollback_only(
            _UNROUTABLE_TEXT if error is None else f"a message was rejected: {error.description}"
        )

    def _settle_txn_publishes(self, posting: _TransactionalPublish, end_seq: int) -> None:
        """The messages before `end_seq` are accepted, unless their transaction can only roll back."""
        if (count := end_seq - posting.next_seq) > 0:
            error = posting.work.error
            outcome = ACCEPTED if error is None else Rejected(error_of(error))
            self._settle(posting.next_seq, end_seq - 1, TransactionalState(posting.work.txn.id, outcome))
            self.traffic.confirm += count
            self.session.traffic.confirm += count

    def _settle(self, first_seq: int, last_seq: int, outcome: DeliveryState) -> None:
        self.unconfirmed -= last_seq - first_seq + 1
        self.wire.settle(first_seq, last_seq, outcome)
        self.renew_credit()
        self.session.touch()

    def _detach_if_queue_gone(self) -> None:
        """If the target is a queue, only its deletion makes a message unroutable."""
        if self.queue:
            queue = resource_name("queue", self.queue, self.session.vhost)
            self._detach(Amqp10Error(Condition.RESOURCE_DELETED, f"{queue} is deleted"))

    def _detach(self, error: AmqpError) -> None:
        assert self.is_busy, "only a script that has awaited the metadata finds that a target is gone"
        if not self._is_detach_pending:
            self._is_detach_pending = True
            self.handle(Request(self.wire, error))

    def fail(self, error: AmqpError) -> None:
        if self._transactional_publish is not None:
            self._transactional_publish.work.set_rollback_only(error.text)
        super().fail(error)

    def end(self) -> None:
        # The transaction is not its own, and outlives it.
        self._transactional_publish = self.transaction = None
        # That of an anonymous link refers to the link, which would stay in memory.
        self._resolved_target = None
        super().end()

    # Credit

    def renew_credit(self) -> None:
        credit = CREDIT_MAX - self.unconfirmed
        if (
            credit - self.wire.credit >= CREDIT_MAX // 4
            and self.session.conn not in self.session.context.gate.notified
            and self._resolved_target is not None
        ):
            self.wire.grant(credit)
            self.session.touch()
