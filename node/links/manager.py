"""Runs the links that this node owns.

The owner of a link is the leader of its shard, unless that node is cut off or retired. For a moment a deposed
leader may run it too: a Warren source then fences it, and the metadata ignores what it says about a changed link.

Invariant: on a node, at most one instance of a link carries messages. Its successor starts when it has stopped.
"""

from collections.abc import Callable, Container, Hashable, Iterator
from dataclasses import dataclass, replace
from typing import Any, Final

from cluster.types import METADATA_GROUP
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import LinkProgress
from node.core import NodeCore
from node.links import permissions
from node.links.budget import LinkMemory
from node.links.catalog import Catalog, DesiredLink, LinkId
from node.links.checkpointer import resume_point_in
from node.links.instance import Instance, LinkEnvironment, Report
from node.links.interfaces import Dialer, State, Status, StopReason
from node.links.leftovers import Leftovers, needs_cleanup
from node.links.permissions import has_unchecked_creator
from node.links.uri import Uri
from node.session.flow_control.charges import LINK, LINK_MESSAGES
from node.session.pending_requests import Script, Task

__all__ = ["TICK_MS", "LinkManager", "ManagerOptions", "Report"]

TICK_MS: Final = 250
"""A node that sleeps has only every other one of these ticks."""
LINKS_MAX: Final = 2_000
"""That one node runs."""
STARTS_PER_TICK_MAX: Final = 20
"""In one tick."""
TAKEOVER_DELAY_MS: Final = 4 * TICK_MS
"""A new owner waits so long, in which a living predecessor usually stops its links and saves their progress."""

NO_OWNER_REASON: Final = "no node runs it now: if that lasts, see `warren status`"
LOW_MEMORY_REASON: Final = "its node is low on memory: it starts when there is room"
HELD_BACK_REASON: Final = "its node has run out of memory, and holds it back: see the alarm out_of_memory"
FORMER_SOURCE_HINT: Final = "; if that broker is gone for good, delete the link's former sources"
MEMORY_WAIT_WARNING_MS: Final = 10_000
"""When links have waited for their budget for so long, the log says it."""

Row = dict[str, Any]

PAUSED: Final = "paused"
NO_RECORD_REASON: Final = "it was stored before this cluster could run links: check it, and resume it"
RESTORED_REASON: Final = (
    "the cluster was restored, or promoted by force: make sure that the original is off, and resume it"
)


@dataclass(slots=True, frozen=True)
class ManagerOptions:
    """`cluster_name` counts until the global parameter of that name is set. See also `LinkMemory` and `Guard`."""

    cluster_name: str
    message_bytes_max: int = 128 << 20
    held_bytes_max: int = 64 << 20
    check_lease: Callable[[], None] = lambda: None


class LinkManager:
    """One for each node. Its clock is the core's."""

    def __init__(
        self, core: NodeCore, dialer: Dialer, options: ManagerOptions, report: Callable[[Report], None]
    ) -> None:
        self._core = core
        self._options = options
        self._memory_guard = core.frontend.context.memory
        self.budget = budget = LinkMemory(options.held_bytes_max, self._borrow)
        core.frontend.context.output_budget.links_await_memory = lambda: budget.is_short
        self._budget_ok_ms = core.now_ms()  # when no link last waited for it
        self._node = LinkEnvironment(
            core, dialer, report, self._cluster_name, options.message_bytes_max, budget, options.check_lease
        )
        self._catalog = Catalog(core.metadata)
        self._leftovers = Leftovers(self._node, self._catalog.links, self._owns)
        self._instances: dict[LinkId, Instance] = {}
        self._waiting_links: dict[LinkId, DesiredLink] = {}  # for their start
        self._refused_links: dict[LinkId, tuple[str, int]] = {}  # why they may not run, and since when
        self._last_not_leader_ms: dict[int, int] = {}  # when this node was last seen not to lead a shard
        self._owned_shards: frozenset[int] = frozenset()  # whose links it owns
        # When the cluster was last seen to have so many shards.
        self._shard_count_seen_ms: dict[int, int] = {}
        self._shard_counts: tuple[int, ...] = (core.shard_count,)  # those of the last `TAKEOVER_DELAY_MS`
        self._last_assign_inputs: Hashable = None  # the inputs of the last `_assign`; None: it is due
        self._is_stopping = False

    def limit_memory(self, held_bytes_max: int) -> None:
        """The budget follows with the next tick."""
        self._options = replace(self._options, held_bytes_max=held_bytes_max)

    def tick(self) -> None:
        """Call this every `TICK_MS`, between turns. Afterwards the core may have pending work."""
        self._reconcile()
        if not (self._instances or self._waiting_links or self._leftovers):
            return
        now_ms = self._core.now_ms()
        self._leftovers.tick(now_ms)
        self._serve_budget(now_ms)
        # Also for running links: a lazy follower would lose its lease at each change.
        if self._core.frontend.context.metadata_sync.need() and self._waiting_links:
            self._start_some()
        for link, instance in list(self._instances.items()):
            instance.tick(now_ms)
            if instance.is_over:
                del self._instances[link]
                self._last_assign_inputs = None

    def rows(self) -> Iterator[Row]:
        """The links that this node owns, also the paused ones."""
        self._reconcile()
        for link, desired in list(self._catalog.links.items()):
            if self._owns(desired):
                seen = self._instances.get(link) or self._status_of(link)
                yield link_row(self._core.metadata, desired, self._core.node_name, seen)

    def unreported_rows(self, reported: Container[LinkId]) -> Iterator[Row]:
        """The links of the cluster that no owner has reported."""
        for link, desired in list(self._catalog.links.items()):
            if link not in reported:
                yield link_row(self._core.metadata, desired, None, Status(reason=NO_OWNER_REASON))

    def is_behind(self, index: int) -> bool:
        """Whether a link here may still move messages by a state of the metadata that is older than this entry."""
        self._reconcile()
        instances = [*self._instances.values(), *self._leftovers.instances()]
        if (instances or self._waiting_links) and not self._catalog.has_reached(index):
            return True
        return any(each.is_draining for each in instances)

    def await_progress(self, task: Task, index: int, wait_ms_max: int) -> Script:
        """Wait until `is_behind` may have changed. The catalog goes on only when it is asked, so once a tick."""
        return task.wait(self._node.link_stopped, wait_ms_max if self._catalog.has_reached(index) else 0)

    def stop(self) -> None:
        """Hand over all links, because the node stops. It needs ticks and its clients until it `is_stopped`."""
        self._is_stopping = True
        self._reconcile()

    @property
    def is_stopped(self) -> bool:
        return not (self._instances or self._leftovers.busy())

    def abort(self) -> None:
        """Close all sockets at once, and start nothing more."""
        self._is_stopping = True
        for instance in self._instances.values():
            instance.abort()
        self._instances.clear()
        self._leftovers.abort()

    # -- memory

    def _borrow(self, size_bytes: int) -> bool:
        has_room = self._memory_guard.available(LINK_MESSAGES) >= size_bytes
        if has_room:
            self._memory_guard.spend(LINK_MESSAGES.times(size_bytes))
        return has_room

    def _serve_budget(self, now_ms: int) -> None:
        budget = self.budget
        budget.bytes_max = min(self._options.held_bytes_max, self._memory_guard.own_room.budget_bytes // 2)
        budget.tick()
        if not (budget.waiting or budget.is_full):
            self._budget_ok_ms = now_ms
        elif now_ms - self._budget_ok_ms >= MEMORY_WAIT_WARNING_MS:
            self._budget_ok_ms = now_ms
            text = (
                f"links wait for memory, and hold {budget.held_bytes >> 20} MiB of messages: if that lasts, "
                "pause those that are blocked, or give the node more memory"
            )
            self._node.report(Report(text, is_warning=True))

    def _reason_to_wait(self) -> str:
        """Why no link starts now. Some do without spare room, because they may empty the queues that fill it."""
        guard = self._memory_guard
        if guard.is_recovering_from_oom:
            return HELD_BACK_REASON
        return (
            "" if guard.available(LINK) or len(self._instances) < guard.reserved(LINK) else LOW_MEMORY_REASON
        )

    # -- what should run here

    def _reconcile(self) -> None:
        changes = self._catalog.step(self._core.host.groups[METADATA_GROUP].applied)
        if not (changes or self._catalog.links or self._leftovers):
            return
        self._owned_shards, self._shard_counts = self._led_shards(), self._recent_shard_counts()
        for old, new in changes:
            if old is not None and needs_cleanup(old, new, self._catalog.links.values()):
                self._leftovers.add(old, self._instances.pop(old.id, None))
        inputs = (self._owned_shards, self._shard_counts, self._core.metadata.accounts_version)
        if changes or inputs != self._last_assign_inputs:
            self._last_assign_inputs = inputs
            self._assign()

    def _led_shards(self) -> frozenset[int]:
        core, now_ms = self._core, self._core.now_ms()
        is_stopping = self._is_stopping or core.metadata.standbys.retirement is not None
        is_away = is_stopping or core.host.health.availability.readiness.is_cut_off
        led = []
        for shard in range(1, core.shard_count + 1):
            if is_away or not core.leads(shard):
                self._last_not_leader_ms[shard] = now_ms
            elif now_ms - self._last_not_leader_ms.get(shard, -TAKEOVER_DELAY_MS) >= TAKEOVER_DELAY_MS:
                led.append(shard)
        return frozenset(led)

    def _recent_shard_counts(self) -> tuple[int, ...]:
        now_ms = self._shard_count_seen_ms[self._core.shard_count] = self._core.now_ms()
        return tuple(
            count
            for count, seen_ms in self._shard_count_seen_ms.items()
            if now_ms - seen_ms <= TAKEOVER_DELAY_MS
        )

    def _owns(self, desired: DesiredLink) -> bool:
        """When shards are added, a key may pick another one. Its leader then waits, as a new leader does."""
        spec = desired.spec
        if spec is None or spec.shard:
            return (1 if spec is None else spec.shard) in self._owned_shards
        return all(1 + spec.key % count in self._owned_shards for count in self._shard_counts)

    def _assign(self) -> None:
        metadata, links = self._core.metadata, self._catalog.links
        trusts_creators = self._core.frontend.context.options.trusts_external_link_creators
        refused, self._refused_links, self._waiting_links = self._refused_links, {}, {}
        for link, desired in links.items():
            if desired.record is None or desired.record.is_paused or not self._owns(desired):
                continue
            reason = desired.error or permissions.refusal(metadata, desired.record)
            if not (reason or trusts_creators) and permissions.has_unchecked_creator(
                desired.record, desired.uris
            ):
                reason = permissions.UNCHECKED_CREATOR_REFUSAL
            if not reason and desired.spec is not None:
                reason = permissions.authors_refusal(metadata, desired.spec.authors)
            if not reason and link not in self._instances:
                if len(self._instances) + len(self._waiting_links) < LINKS_MAX:
                    self._waiting_links[link] = desired
                else:
                    reason = f"a node runs at most {LINKS_MAX} links: delete or pause some, or add nodes"
            if reason:
                self._refused_links[link] = (
                    reason,
                    refused[link][1] if link in refused else self._core.now_ms(),
                )
        if new := [link for link in self._refused_links if link not in refused]:
            more = f" (and {len(new) - 1} more links)" if new[1:] else ""
            self._node.report(
                Report(f"{new[0]}{more}: failed: {self._refused_links[new[0]][0]}", is_warning=True)
            )
        for link, instance in self._instances.items():
            if stop := self._reason_to_stop(instance, links.get(link)):
                instance.stop(stop)

    def _reason_to_stop(self, instance: Instance, desired: DesiredLink | None) -> StopReason | None:
        if (
            desired is None
            or desired.record is None
            or desired.is_paused
            or desired.id in self._refused_links
        ):
            return StopReason.PAUSED
        if instance.permissions != permissions.local_permissions(
            self._core.metadata, desired.record, desired.uris
        ):
            return StopReason.PAUSED  # its successor may be refused, so the source gets its messages back
        return None if desired == instance.desired and self._owns(desired) else StopReason.HANDED_OVER

    def _start_some(self) -> None:
        busy, started = self._leftovers.busy(), 0
        for link, desired in list(self._waiting_links.items()):
            if started == STARTS_PER_TICK_MAX or self._reason_to_wait():
                break
            # The catalog may be some ticks behind the metadata.
            if link not in busy and self._core.metadata.links.get(*link[:3]) == desired.record:
                self._instances[link] = Instance(self._node, self._waiting_links.pop(link))
                self._memory_guard.spend(LINK)
                started += 1

    def _status_of(self, link: LinkId) -> Status:
        if link not in self._refused_links:
            return Status(reason=self._reason_to_wait() if link in self._waiting_links else "")
        reason, since_ms = self._refused_links[link]
        return Status(
            State.FAILED, since_ms, reason, reason, since_ms, stalled_ms=self._core.now_ms() - since_ms
        )

    def _cluster_name(self) -> str:
        return self._core.metadata.parameters.cluster_name() or self._options.cluster_name


def link_row(
    metadata: MetadataMachine, desired: DesiredLink, node: str | None, seen: Instance | Status
) -> Row:
    """A link as JSON values, for the HTTP API, the alarms and the metrics. Times are milliseconds since 1970.

    `seen`: the link on this node, or why there is none.
    """
    link, record, spec = desired.id, desired.record, desired.spec
    if isinstance(seen, Instance):
        status, unsaved, rate = seen.sample(), seen.unsaved, seen.rate
        state, reason = (
            (State.STOPPING if status.state is State.STOPPED else status.state).value,
            status.reason,
        )
    else:
        status, unsaved, rate = seen, LinkProgress(), 0.0
        state, reason = (
            (PAUSED, _why_paused(desired)) if desired.is_paused else (seen.state.value, seen.reason)
        )
    saved = metadata.links.progress(link[:3], link.type_and_name)
    if spec is not None and spec.is_drain and reason.startswith("source: ") and state == State.FAILED:
        reason += FORMER_SOURCE_HINT
    place = resume_point_in(unsaved.checkpoint or saved.checkpoint)
    return {
        **link._asdict(),
        "node": node,
        "creator": None if record is None else record.creator,
        "unchecked_creator": record is not None and has_unchecked_creator(record, desired.uris),
        "state": state,
        "since": status.since_ms or None,
        "reason": reason,
        "last_error": status.last_error,
        "last_error_at": status.last_error_ms or None,
        "source": "" if spec is None else spec.source,
        "destination": "" if spec is None else spec.destination,
        "forwarded": saved.forwarded + unsaved.forwarded,
        "doubtful": saved.possible_duplicates + unsaved.possible_duplicates,
        "dropped": saved.dropped + unsaved.dropped,
        "pending": status.pending,
        "backlog": status.backlog,
        "lag": status.pending + (status.backlog or 0),
        "offset": None if place is None else place.offset,
        "rate": rate,
        "stalled_s": status.stalled_ms // 1000,
        "remaining": saved.remaining if unsaved.remaining is None else unsaved.remaining,
        "exactly_once": status.is_exactly_once,
        "is_drain": spec is not None and spec.is_drain,
        "buffers": _buffers(desired),
        "source_queue": None if spec is None or spec.source_queue is None else _place(*spec.source_queue),
        "details": {} if spec is None else dict(spec.details),
    }


def _buffers(desired: DesiredLink) -> list[Row]:
    """What a deletion would delete."""
    if desired.spec is None or desired.record is None or not desired.record.has_run:
        return []
    return [_place(uri, queue) for uri, queue, _ in desired.spec.buffers]


def _place(uri: Uri, queue: str) -> Row:
    """Only a queue in this cluster has a `vhost`."""
    return {"uri": str(uri), "vhost": (uri.vhost or "/") if uri.is_local else None, "queue": queue}


def _why_paused(desired: DesiredLink) -> str:
    if desired.record is None:
        return desired.error or NO_RECORD_REASON
    return RESTORED_REASON if desired.record.is_restored else ""
