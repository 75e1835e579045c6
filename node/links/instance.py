"""One link on its owner, from its start to its stop: it is built, ticked and reported, and its progress is saved."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import ClassVar, Final, NamedTuple

from cluster.backoff import Backoff
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.records import LinkProgress
from node.core import NodeCore
from node.errors import InternalError
from node.links import permissions
from node.links.budget import LinkMemory
from node.links.catalog import DesiredLink
from node.links.interfaces import (
    Dialer,
    LinkContext,
    Receiver,
    RunningLink,
    Socket,
    State,
    Status,
    StopReason,
)
from node.links.notes import forget_former_source, former_sources_in
from node.links.spec import LinkStart
from node.links.uri import Uri
from node.session.faults import LINK
from node.session.pending_requests import NoReply, Script, Signal, Task

SAMPLE_MS: Final = 1_000
SAVE_INTERVAL_MS: Final = 5 * SAMPLE_MS
"""A crash loses the counts of so long. Links save at multiples of it, in one entry; one that counts down, each tick."""
RATE_SAMPLES: Final = 6
FINAL_SAVE_TIMEOUT_MS: Final = 2_000
"""How long a successor, or the node's shutdown, waits for the last progress to be saved."""
FAULT_RESTART_MS: Final = 10_000
"""A link is built again so long after a bug has ended it."""
REPORT_BACKOFF_MS: Final = (1_000, 60_000)
TICKET_USER: Final = "link"


class Guard:
    """Keeps a bug in one link from its node: all calls into the link, also those of its sockets, pass through here.

    The `Dialer` of one link. An exception closes all its sockets, and the first one stays in `fault`.

    Args:
        is_outsider: see `Uri`. Otherwise a policymaker could log in as guest, by a link to localhost.
        check_lease: after a pause of the process, sockets are read before the tick that would end the metadata lease.
    """

    def __init__(self, dialer: Dialer, check_lease: Callable[[], None], *, is_outsider: bool) -> None:
        self.fault: Exception | None = None
        self.sockets: dict[Socket, None] = {}
        self.check_lease = check_lease
        self._dialer, self._is_outsider = dialer, is_outsider

    def dial(self, uri: Uri, receiver: Receiver) -> Socket:
        socket = _GuardedSocket(self, self._dialer, replace(uri, is_outsider=self._is_outsider), receiver)
        self.sockets[socket] = None
        return socket

    def call[*Args](self, function: Callable[[*Args], None], *args: *Args) -> None:
        try:
            function(*args)
        except Exception as error:  # noqa: BLE001 - the root of a link's work
            self.fail(error)

    def fail(self, error: Exception) -> None:
        self.fault = self.fault or error
        for socket in list(self.sockets):
            socket.close()


class _GuardedSocket:
    """The `Socket` for the link, and the `Receiver` for the real one."""

    def __init__(self, guard: Guard, dialer: Dialer, uri: Uri, receiver: Receiver) -> None:
        self._guard = guard
        self._receiver: Receiver | None = receiver
        self._socket = dialer.dial(uri, self)

    def write(self, data: bytes | memoryview) -> None:
        if self in self._guard.sockets:
            self._socket.write(data)

    def set_reading(self, *, is_reading: bool) -> None:
        if self in self._guard.sockets:
            self._socket.set_reading(is_reading=is_reading)

    def close(self) -> None:
        if self in self._guard.sockets:
            del self._guard.sockets[self]
            self._socket.close()
            self._receiver = None  # otherwise both objects keep each other in memory
            del self._socket

    def received(self, data: bytes) -> None:
        self._guard.check_lease()
        if self._receiver is not None:
            self._guard.call(self._receiver.received, data)

    def lost(self, reason: str) -> None:
        if self._receiver is not None:
            self._guard.call(self._receiver.lost, reason)
        self.close()


class Report(NamedTuple):
    """A line for the log. `fault`: a bug in a link, to be logged with its traceback."""

    text: str
    is_warning: bool = False
    fault: Exception | None = None


@dataclass(slots=True, frozen=True)
class LinkEnvironment:
    """What all links of a node share."""

    core: NodeCore
    dialer: Dialer
    report: Callable[[Report], None]
    cluster_name: Callable[[], str]
    message_bytes_max: int
    budget: LinkMemory
    check_lease: Callable[[], None]
    link_stopped: Signal = field(default_factory=Signal)


class Instance:
    """`status` is the latest sample. `stop_reason` is None until the manager stops it, even if the link has ended."""

    owner_kind: ClassVar = LINK

    def __init__(self, node: LinkEnvironment, desired: DesiredLink, *, is_cleanup: bool = False) -> None:
        assert desired.record is not None
        self.desired, self._record = desired, desired.record
        self._node, self._core = node, node.core
        self.permissions = permissions.local_permissions(node.core.metadata, desired.record, desired.uris)
        self.status = Status(since_ms=node.core.now_ms())
        self.stop_reason: StopReason | None = None
        is_outsider = not permissions.is_by_administrator(node.core.metadata, desired.record)
        self._guard = Guard(node.dialer, node.check_lease, is_outsider=is_outsider)
        self._link: RunningLink | None = None
        self._ended_ms: int | None = None
        self._saved_progress = LinkProgress()  # what the metadata has of `status`
        self._is_saving = False
        self._ticked_ms = node.core.now_ms()
        # Times, with the messages forwarded by then.
        self._samples = deque([(self._ticked_ms, 0)], RATE_SAMPLES)
        self._logged_state = (State.STARTING, "")
        self._log_backoff = Backoff(*REPORT_BACKOFF_MS)
        self._guard.call(partial(self._build, is_cleanup=is_cleanup))
        if is_cleanup:
            self.stop(StopReason.DELETED)

    def tick(self, now_ms: int) -> None:
        last_ms, self._ticked_ms = self._ticked_ms, now_ms
        self._tick_link()
        status, is_due = self.status, now_ms // SAMPLE_MS != last_ms // SAMPLE_MS
        if (
            not is_due
            and status.state is State.RUNNING
            and status.remaining is None
            and self.stop_reason is None
        ):
            return
        status = self.sample()
        if is_due:
            self._samples.append((now_ms, status.forwarded))
        self._report_state(now_ms)
        is_changed = (status.possible_duplicates, status.checkpoint) != (
            self._saved_progress.possible_duplicates,
            self._saved_progress.checkpoint,
        )
        is_urgent = is_changed or self._link is None or status.remaining is not None
        if is_urgent or now_ms // SAVE_INTERVAL_MS != last_ms // SAVE_INTERVAL_MS:
            self._save_if_changed()

    def _tick_link(self) -> None:
        if self._link is not None and self._guard.fault is None:
            self._guard.call(self._link.tick)

    def stop(self, reason: StopReason) -> None:
        if self.stop_reason is None:
            self.stop_reason = reason
            if self._link is not None and self._guard.fault is None:
                self._guard.call(self._link.stop, reason)

    def abort(self) -> None:
        if self._link is not None:
            self._guard.call(self._link.abort)

    def crash(self, error: InternalError) -> None:
        """Its progress may have been saved, and the counts must not be added twice."""
        self._saved_progress = self._progress._replace(remaining=None, checkpoint="")
        self._is_saving = False
        self._guard.fail(error)

    @property
    def is_draining(self) -> bool:
        """Whether it was told to stop, and may still move messages."""
        return self.stop_reason is not None and self.sample().is_connected and self._link is not None

    @property
    def is_over(self) -> bool:
        """Whether another may take its place."""
        if self._ended_ms is None or self._is_finished:
            return False
        wait_ms = FAULT_RESTART_MS if self.stop_reason is None else FINAL_SAVE_TIMEOUT_MS * self._is_saving
        return self._ticked_ms >= self._ended_ms + wait_ms

    @property
    def _progress(self) -> LinkProgress:
        status = self.status
        return LinkProgress(
            status.forwarded, status.possible_duplicates, status.dropped, status.remaining, status.checkpoint
        )

    @property
    def unsaved(self) -> LinkProgress:
        status, saved = self.status, self._saved_progress
        checkpoint = "" if status.checkpoint == saved.checkpoint else status.checkpoint
        return LinkProgress(
            status.forwarded - saved.forwarded,
            status.possible_duplicates - saved.possible_duplicates,
            status.dropped - saved.dropped,
            status.remaining,
            checkpoint,
        )

    @property
    def rate(self) -> float:
        """Messages a second, over the last few."""
        (first_ms, first), (last_ms, last) = self._samples[0], self._samples[-1]
        return round(1000 * (last - first) / max(last_ms - first_ms, SAMPLE_MS), 1)

    def sample(self) -> Status:
        if self._ended_ms is None:
            self._guard.call(self._read_status)
            if self._guard.fault is not None:
                self._fail(self._guard.fault)
            if self._guard.fault is not None or self.status.state is State.STOPPED:
                self._link, self._ended_ms = None, self._core.now_ms()
                if self._is_finished:
                    self._report_end()
        return self.status

    def _report_end(self) -> None:
        link = self.desired.id
        count = self._core.metadata.links.progress(link[:3], link.type_and_name).forwarded
        count += self.unsaved.forwarded
        self._node.report(Report(f"{link} has moved its messages, {count} in all, and deletes itself"))

    @property
    def _is_finished(self) -> bool:
        return self.stop_reason is None and self.status.state is State.STOPPED and self.status.remaining == 0

    def _build(self, *, is_cleanup: bool) -> None:
        node, core, link, spec = self._node, self._core, self.desired.id, self.desired.spec
        assert spec is not None
        context = LinkContext(
            key=spec.key,
            title=spec.title,
            cluster_name=node.cluster_name(),
            dialer=self._guard,
            now_ms=core.now_ms,
            random_bytes=core.random_bytes,
            local_login=self._local_login,
            message_bytes_max=node.message_bytes_max,
            budget=node.budget,
            has_lease=lambda: core.lease.is_valid and not core.metadata.standbys.is_fenced,
            is_limited=self._has_delivery_limit,
            on_stopped=node.link_stopped.fire,
            warn=lambda text: node.report(Report(f"{link}: {text}", is_warning=True)),
        )
        progress = partial(core.metadata.links.progress, link[:3], link.type_and_name)
        start = LinkStart(
            context,
            core,
            progress(),
            is_cleanup,
            lambda: progress().checkpoint,
            self._record.revision,
            lambda: self._saved_progress.remaining,
            self._save_now,
        )
        self._link = spec.build(start)

    def _has_delivery_limit(self, vhost: str, name: str) -> bool:
        record = self._core.metadata.topology.queue(vhost, name)
        return record is not None and record.settings.limits_deliveries

    def _local_login(self) -> tuple[str, str]:
        answer = permissions.identity(self._core.metadata, self._record)
        return TICKET_USER, self._core.frontend.context.tickets.issue(answer)

    def _read_status(self) -> None:
        if self._link is not None:
            status = self._link.status()
            if not (status.reason + status.last_error).isprintable():  # they quote other brokers
                status = replace(
                    status, reason=_printable(status.reason), last_error=_printable(status.last_error)
                )
            self.status = status

    def _fail(self, fault: Exception) -> None:
        self.abort()  # which returns its share of the budget
        reason, now_ms = f"internal error: {type(fault).__name__}; see the log", self._core.now_ms()
        self.status = replace(
            self.status,
            state=State.FAILED,
            since_ms=now_ms,
            reason=reason,
            last_error=reason,
            last_error_ms=now_ms,
        )
        self._node.report(Report(f"{self.desired.id} has an internal error", is_warning=True, fault=fault))

    def _report_state(self, now_ms: int) -> None:
        state, reason = current = self.status.state, self.status.reason
        is_lasting = self._link is not None and state in (State.RUNNING, State.BLOCKED, State.FAILED)
        if is_lasting and current != self._logged_state and self._log_backoff.is_due(now_ms):
            self._logged_state = current
            self._log_backoff.start(now_ms)
            text = f"{self.desired.id}: {state}"
            self._node.report(Report(f"{text}: {reason}" if reason else text, is_warning=bool(reason)))

    def _save_now(self) -> None:
        if not self._is_saving:
            self._read_status()
            self._save_if_changed()

    def _save_if_changed(self) -> None:
        progress = self._progress
        if not self._is_saving and (progress != self._saved_progress or self._may_end):
            self._core.frontend.context.requests.run(self._save, progress, owner=self)

    @property
    def _is_drain(self) -> bool:
        return self.desired.spec is not None and self.desired.spec.is_drain

    @property
    def _may_end(self) -> bool:
        """The end of a parameter would delete the buffers of its former sources, so it waits for their drains."""
        if not self._is_finished:
            return False
        return self._is_drain or not any(former_sources_in(self._core.metadata.links.notes(self._record[:3])))

    def _save(self, task: Task, progress: LinkProgress) -> Script:
        request_id = task.request(METADATA_GROUP)
        link = self.desired.id
        command = changes.save_link_progress(request_id, self._record, link.type_and_name, self.unsaved)
        if self._may_end and self._is_drain:
            command += forget_former_source(self._record, link.name)
            command += changes.forget_link_progress(self._record, link.type_and_name)
        elif self._may_end:
            command = changes.end_link(request_id, self._record)
        self._is_saving = True
        self._core.submit(METADATA_GROUP, command)
        try:
            yield
        except NoReply:  # it may have been applied, and the counts must not be added twice
            progress = progress._replace(remaining=None, checkpoint="")
        self._saved_progress, self._is_saving = progress, False
        if progress.remaining is not None:  # acks wait for it
            self._tick_link()


def _printable(text: str) -> str:
    return "".join([each if each.isprintable() else "?" for each in text])
