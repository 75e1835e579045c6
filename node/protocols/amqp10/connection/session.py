"""One AMQP session: it finds the link of each frame, and splits dispositions by link (section 2.5).

A SoftError from one of its methods ends the session, and a HardError the connection.
"""

from collections.abc import Callable
from enum import Enum, auto

from node.errors import AmqpError, FrameError, SoftError
from node.limits import AMQP10_LINKS_MAX, AMQP10_WINDOW_FRAMES
from node.message.channel_events import ACKED, Deliveries, Disposition, GapsLeft, Request, Settle
from node.protocols.amqp10.connection.coordinator import CoordinatorLink
from node.protocols.amqp10.connection.events import Attached, CreditChange, TransactionalOutcomes
from node.protocols.amqp10.connection.incoming import IncomingLink
from node.protocols.amqp10.connection.link import ACTIVE, LEAVING, Link
from node.protocols.amqp10.connection.outgoing import OutgoingLink
from node.protocols.amqp10.connection.serial import HALF, MASK
from node.protocols.amqp10.connection.shared import SharedOutput
from node.protocols.amqp10.connection.transactions import ProvisionalRun, Txn, unknown_txn_error
from node.protocols.amqp10.connection.windows import OUTGOING_WINDOW, Windows
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition

SESSION_CHARGE_BYTES = 4 << 10
HANDLE_CHARGE_BYTES = 512
"""What they are charged. A link is also charged its `attach`."""
_REFUSAL_BYTES = 64
"""The most that an `attach` without termini has, besides its name."""
_DELIVERY_TIME = "x-opt-delivery-time"
REQUEUED_TEXT = "a link has ended, and the deliveries that the transaction has taken from it are requeued"


class SessionState(Enum):
    MAPPED = auto()
    END_RECEIVED = auto()  # its links are leaving; then it answers
    FAILING = auto()  # its links are leaving; then it sends the error
    DISCARDING = auto()  # it waits for the client's `end`
    UNMAPPED = auto()


MAPPED, END_RECEIVED, FAILING, DISCARDING, UNMAPPED = SessionState


class Session:
    """It answers `begin` at once, on the client's channel number. `on_end` gets that number when it is free."""

    __slots__ = ("_detached_handles", "_error", "_on_end", "handle_max", "links", "state", "windows")

    def __init__(
        self, shared: SharedOutput, channel: int, begin: p.Begin, on_end: Callable[[int], object]
    ) -> None:
        self.state = MAPPED
        self.windows = Windows(shared, channel, begin)
        self.links: dict[int, Link] = {}
        # The handles that the server has detached. Frames for them are ignored until the client's detach.
        self._detached_handles: set[int] = set()
        self.handle_max = min(begin.handle_max, AMQP10_LINKS_MAX - 1)
        self._error: p.Error | None = None
        self._on_end = on_end
        shared.keep(SESSION_CHARGE_BYTES)
        self.windows.write(
            p.Begin(
                remote_channel=channel,
                next_outgoing_id=0,
                incoming_window=AMQP10_WINDOW_FRAMES,
                outgoing_window=OUTGOING_WINDOW,
                handle_max=self.handle_max,
            )
        )

    def receive(self, body: object, payload: bytes) -> None:
        match body:
            case p.End():
                self._receive_end()
            case p.Transfer() | p.Disposition() if self.state is not MAPPED:
                self._fail_transaction(body.state, "a session has ended")
            case _ if self.state is not MAPPED:
                pass
            case p.Flow():
                self._receive_flow(body)
            case p.Transfer():
                self._receive_transfer(body, payload)
            case p.Disposition(role=p.RECEIVER):  # that of a sender changes nothing: the server settles first
                self._receive_disposition(body)
            case p.Attach():
                self._receive_attach(body)
            case p.Detach():
                self._receive_detach(body)

    # Links

    def _receive_attach(self, attach: p.Attach) -> None:
        handle, shared = attach.handle, self.windows.shared
        if handle > self.handle_max:
            raise FrameError(f"handle {handle} is above handle-max, which is {self.handle_max}")
        if len(attach.name.encode()) + _REFUSAL_BYTES > shared.frame_max:
            raise Amqp10Error(Condition.FRAME_SIZE_TOO_SMALL, "the name of a link does not fit into a frame")
        if shared.leaving:
            self._finish_replaced_links(attach)
        if handle in self.links or handle in self._detached_handles:
            raise Amqp10Error(Condition.HANDLE_IN_USE, f"handle {handle} is in use")
        shared.keep(HANDLE_CHARGE_BYTES)
        incoming = CoordinatorLink if type(attach.target) is p.Coordinator else IncomingLink
        kind = OutgoingLink if attach.role is p.RECEIVER else incoming
        link = self.links[handle] = kind(self.windows, attach, self._link_ended)
        if refusal := _refusal_of(attach):
            link.fail(refusal)
        else:
            shared.events.append(Attached(link))

    def _finish_replaced_links(self, attach: p.Attach) -> None:
        """A client may use a handle or a name again without waiting. The old link's `detach` must go first."""
        for link in [link for link in self.links.values() if link.state is LEAVING]:
            if link.handle == attach.handle or (link.attach.name, link.attach.role) == (
                attach.name,
                attach.role,
            ):
                link.finish_early()

    def _receive_detach(self, detach: p.Detach) -> None:
        link = self._link(detach.handle)
        if link is None:
            self._detached_handles.remove(detach.handle)
            self.windows.shared.keep(-HANDLE_CHARGE_BYTES)
        else:
            link.peer_detach = detach
            link.leave(None)

    def _link(self, handle: int) -> Link | None:
        link = self.links.get(handle)
        if link is None and handle not in self._detached_handles:
            raise Amqp10Error(Condition.UNATTACHED_HANDLE, f"no link has the handle {handle}")
        return link

    def _link_ended(self, link: Link) -> None:
        del self.links[link.handle]
        if link.peer_detach is None:
            self._detached_handles.add(link.handle)
        else:
            self.windows.shared.keep(-HANDLE_CHARGE_BYTES)
        self._end_when_done()

    def _receive_flow(self, flow: p.Flow) -> None:
        windows = self.windows
        link = None if flow.handle is None else self._link(flow.handle)
        was_closed, held_handle = not windows.room, windows.held_handle
        windows.update(flow)
        if held_handle is not None:
            self.links[held_handle].send_owed_flow()
        if was_closed and windows.room:
            self._resume_links()
        if link is not None and link.state is ACTIVE:
            link.receive_flow(flow)
        elif flow.handle is None and flow.echo:
            windows.write_flow()

    def _resume_links(self) -> None:
        """The first link may take the whole window, so it is the last next time."""
        waiting = [link for link in self.links.values() if type(link) is OutgoingLink and link.sendable]
        self.windows.shared.events += [Request(link, CreditChange.WINDOW) for link in waiting]
        if waiting:
            self.links[waiting[0].handle] = self.links.pop(waiting[0].handle)

    # Transfers

    def receive_burst(self, handle: int, first_id: int, payloads: list[bytes], *, is_settled: bool) -> None:
        if link := self._receiver(handle, len(payloads)):
            try:
                link.receive_burst(first_id, payloads, is_settled=is_settled)
            except SoftError as error:
                error.drop_traceback()
                link.leave(error)

    def _receive_transfer(self, transfer: p.Transfer, payload: bytes) -> None:
        try:
            link = self._receiver(transfer.handle, 1)
        except SoftError as error:
            self._fail_transaction(transfer.state, error.text)
            raise
        if link is None:
            self._fail_transaction(transfer.state, "a message was sent on a link that had ended")
            return
        try:
            link.receive_transfer(transfer, payload)
        except SoftError as error:
            error.drop_traceback()
            self._fail_transaction(transfer.state, error.text)
            link.leave(error)

    def _fail_transaction(self, state: p.DeliveryState | None, fault: str) -> None:
        """A frame with this state has no effect."""
        if isinstance(state, p.TransactionalState) and (
            txn := self.windows.shared.transactions.open.get(state.txn_id)
        ):
            txn.set_rollback_only(fault)

    def _receiver(self, handle: int, frame_count: int) -> IncomingLink | None:
        """Count transfers, and find their link. None: it is ending."""
        self.windows.count_received(frame_count)
        link = self._link(handle)
        if link is None or link.state is not ACTIVE:
            return None
        if type(link) is IncomingLink or type(link) is CoordinatorLink:
            return link
        raise Amqp10Error(Condition.ILLEGAL_STATE, f"the client is the receiver of handle {handle}")

    # Dispositions

    def _receive_disposition(self, body: p.Disposition) -> None:
        last = body.first if body.last is None else body.last
        if isinstance(body.state, p.TransactionalState):
            self._retire_in_txn(body.first, last, body.state, is_settled=body.settled)
            return
        outcome = body.state if isinstance(body.state, p.Outcome) else None
        if outcome is None and not body.settled:
            return
        self.settle(body.first, last, outcome)
        if not body.settled:  # the client waits for the server to settle first
            state = None if outcome is None else type(outcome)()
            self.windows.write(p.Disposition(p.SENDER, body.first, body.last, settled=True, state=state))

    def settle(self, first: int, last: int, outcome: p.Outcome | None, txn: Txn | None = None) -> None:
        """Settle the deliveries in a range that are unsettled. The work does not depend on its width."""
        windows, width = self.windows, (last - first) & MASK
        if width >= HALF:
            raise _reversed_range_error(first, last)
        if windows.provisional.runs:
            self._supersede_provisional(*windows.sent_tag_range(first, width), outcome, txn)
        by_handle: dict[int, Deliveries] = {}
        for run in windows.take_unsettled(first, width):
            if run[0] in windows.handles:
                by_handle.setdefault(windows.handles[run[0]], []).append(run)
        due_ms = _redelivery_due_ms(outcome) if type(outcome) is p.Modified else 0
        for handle, deliveries in by_handle.items():
            link = self.links[handle]
            assert type(link) is OutgoingLink, "it has sent them"
            link.unsettled_count -= sum([last_id - first_id + 1 for _, first_id, last_id in deliveries])
            if link.state is ACTIVE:
                event = Settle(link, disposition_of(outcome or link.default_outcome), deliveries, due_ms)
                windows.shared.events.append(
                    event if txn is None else TransactionalOutcomes(link, txn, event)
                )
                if windows.unsettled.new_gaps:
                    windows.shared.events.append(GapsLeft(link, windows.unsettled.take_new_gaps()))

    # Dispositions in transactions (section 4.4.2)

    def _retire_in_txn(self, first: int, last: int, state: p.TransactionalState, *, is_settled: bool) -> None:
        """Clients repeat the state when they settle after the discharge, so an id that has ended is no error."""
        windows, width = self.windows, (last - first) & MASK
        if not windows.shared.transactions.was_declared(state.txn_id):
            raise unknown_txn_error(state.txn_id)
        if width >= HALF:
            self._fail_transaction(state, "a disposition is reversed")
            raise _reversed_range_error(first, last)
        txn = windows.shared.transactions.open.get(state.txn_id)
        if txn is None or state.outcome is None:
            if is_settled:
                self.settle(first, last, None, txn)
            return
        tags = windows.sent_tag_range(first, width)
        runs = self._runs_to_retire(*tags, txn, state.outcome)
        if is_settled:
            self.settle(first, last, state.outcome, txn)
            return
        self._supersede_provisional(*tags, state.outcome, txn)
        txn.provisional[windows.provisional] = self._commit_provisional
        for run in runs:
            if windows.provisional.add(run):
                windows.shared.events.append(TransactionalOutcomes(run.link, txn, None))

    def _runs_to_retire(
        self, first_tag: int, last_tag: int, txn: Txn, outcome: p.Outcome
    ) -> list[ProvisionalRun]:
        """The unsettled deliveries in a range. The disposition may have crossed the `detach` of their link."""
        windows, runs = self.windows, list[ProvisionalRun]()
        if first_tag > last_tag:
            return runs
        if isinstance(outcome, p.Modified):  # what is ignored is not kept
            given = outcome.message_annotations or {}
            kept = {_DELIVERY_TIME: given[_DELIVERY_TIME]} if _redelivery_due_ms(outcome) else None
            outcome = p.Modified(outcome.delivery_failed, outcome.undeliverable_here, kept)
        elif isinstance(outcome, p.Rejected):
            outcome = p.Rejected()
        for first, last, holder, _ in windows.unsettled.runs_within(first_tag, last_tag):
            if holder in windows.handles and (link := self.links[windows.handles[holder]]).state is ACTIVE:
                runs.append(ProvisionalRun(max(first, first_tag), min(last, last_tag), link, txn, outcome))
            else:
                txn.set_rollback_only(REQUEUED_TEXT)
        count = sum([run.last_tag - run.first_tag + 1 for run in runs])
        if count <= last_tag - first_tag and first_tag < windows.orphaned_before_tag:
            txn.set_rollback_only(REQUEUED_TEXT)
        return runs

    def _supersede_provisional(
        self, first_tag: int, last_tag: int, outcome: p.Outcome | None, txn: Txn | None
    ) -> None:
        """A later disposition replaces a provisional outcome. One without an outcome only settles it."""
        for run in self.windows.provisional.take_within(first_tag, last_tag):
            if outcome is None:
                self.settle(run.first_tag & MASK, run.last_tag & MASK, run.outcome, run.txn)
            elif run.txn is not txn:
                run.txn.set_rollback_only("one of its deliveries has got another outcome outside it")

    def _commit_provisional(self, run: ProvisionalRun) -> None:
        """The commit settles them before it is decided. So if it fails, they get their default outcome."""
        assert isinstance(run.link, Link)
        if run.link.state is not ACTIVE:
            run.txn.set_rollback_only(REQUEUED_TEXT)
            return
        first, last, state = (
            run.first_tag & MASK,
            run.last_tag & MASK,
            p.TransactionalState(run.txn.id, run.outcome),
        )
        self.settle(first, last, run.outcome, run.txn)
        self.windows.write(p.Disposition(p.SENDER, first, last, settled=True, state=state))

    # The end

    def fail(self, error: AmqpError) -> None:
        self._error = p.error_of(error)
        self._begin_ending(FAILING)

    def _receive_end(self) -> None:
        if self.state is DISCARDING:
            self._unmap()
        elif self.state is not END_RECEIVED:
            self._begin_ending(END_RECEIVED)

    def _begin_ending(self, state: SessionState) -> None:
        self.state = state
        for link in self.links.values():
            link.leave(None)
        self._end_when_done()

    def finish_early(self) -> None:
        """The client has sent `end`, and uses the channel again without waiting for the answer."""
        for link in list(self.links.values()):
            link.finish_early()

    def _end_when_done(self) -> None:
        if self.links or self.state is MAPPED:
            return
        self.windows.shared.write_outcomes()
        self.windows.write(p.End(self._error))
        if self.state is FAILING:
            self.state = DISCARDING
        else:
            self._unmap()

    def _unmap(self) -> None:
        self.state = UNMAPPED
        self.windows.shared.keep(-SESSION_CHARGE_BYTES - HANDLE_CHARGE_BYTES * len(self._detached_handles))
        self._on_end(self.windows.channel)

    def lose(self) -> None:
        """The connection has ended."""
        self.state = UNMAPPED
        for link in self.links.values():
            link.end()
        self.links.clear()


def _refusal_of(attach: p.Attach) -> Amqp10Error | None:
    if type(attach.target) is p.Coordinator and attach.role is p.RECEIVER:
        return Amqp10Error(Condition.INVALID_FIELD, "only a sender can have a coordinator as its target")
    if attach.unsettled or attach.incomplete_unsettled:
        return Amqp10Error(Condition.NOT_IMPLEMENTED, "link recovery is not supported")
    if attach.snd_settle_mode > p.SEND_MIXED or attach.rcv_settle_mode > p.SETTLE_SECOND:
        return Amqp10Error(Condition.INVALID_FIELD, "there is no such settle mode")
    if attach.rcv_settle_mode == p.SETTLE_SECOND and attach.snd_settle_mode != p.SEND_SETTLED:
        return Amqp10Error(Condition.NOT_IMPLEMENTED, "rcv-settle-mode second is not supported")
    return None


def _reversed_range_error(first: int, last: int) -> Amqp10Error:
    return Amqp10Error(Condition.INVALID_FIELD, f"a disposition ends at {last}, before its first id {first}")


def _redelivery_due_ms(outcome: p.Modified) -> int:
    """When the client wants the messages again. 0: it names no time. As in RabbitMQ, any integer type is one."""
    time = (outcome.message_annotations or {}).get(_DELIVERY_TIME)
    return max(0, int(time)) if isinstance(time, int) else 0


def disposition_of(outcome: p.Outcome) -> Disposition:
    match outcome:
        case p.Accepted():
            return ACKED
        case p.Rejected() | p.Modified(undeliverable_here=True):
            return Disposition.REJECT
        case p.Modified(delivery_failed=True):
            return Disposition.REQUEUE
    return Disposition.RELEASE
