"""Moves audit records from their outboxes into their streams, and keeps these within the size of the trail.

The leader of the shard does this, because it knows what each stream holds.
"""

import struct
import zlib
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from cluster.types import METADATA_GROUP
from node.broker.argument_tables import encode_table
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.audit.sections import LEGACY_SHARED_STREAMS, ByteQuotas, Owner
from node.broker.queues import commands
from node.broker.queues.commands.special_ids import AUDIT_STREAMS
from node.broker.queues.machine import QueueMachine
from node.broker.queues.streams.commands import Seek, Whence, truncate
from node.message.properties import BasicProperties
from node.message.records import pack_record
from node.session.context import SessionContext
from node.session.pending_requests import Script, Task
from node.session.worker import Worker

AUDIT_SHARD: Final = 1
PAGE_BYTES: Final = 128 << 10
PAGE_FLUSH_AGE_MS: Final = 3_600_000
"""Records go into their stream as a page, one compressed message, when they have this size or the oldest this age."""
TRAIL_PAGES_MIN: Final = 32
"""A small trail has smaller pages, because it can only drop whole ones."""
WAITING_PAGES_MAX: Final = 8
"""While all outboxes together have more, the largest is due."""
PAGE_OVERHEAD_BYTES: Final = 128
"""What a page counts beside its bytes: its entry in the log."""
MIXED_PAGE_HEAD: Final = struct.Struct(">QQ")
PAGE_HEAD: Final = struct.Struct(">QQQ")
"""The lowest id in a page, when its last record was made, and in a section the highest id.

A line of JSON for each record follows, in zlib.
"""
DROPS_PER_STEP_MAX: Final = 64
"""Runs of pages that are dropped in one step."""
MAINTENANCE_MS: Final = 60_000


class _Truncation(NamedTuple):
    """The pages of a stream before an offset, and the time of the last."""

    offset: int
    until_ms: int
    size_bytes: int


class Archiver:
    """`log` takes a line for the node's log."""

    def __init__(
        self, context: SessionContext, shards: Mapping[int, QueueMachine], log: Callable[[str], None]
    ) -> None:
        self._node = context.node
        self._worker = Worker(context.requests, repeats=False)
        self._options = context.options
        self._shards = shards
        self._log = log
        self._maintenance_due_ms = 0

    def start_pass(self) -> None:
        node = self._node
        if self._worker.is_busy or not self._is_in_charge():
            return
        is_upkeep_due = node.now_ms() >= self._maintenance_due_ms
        if is_upkeep_due or self._next_stream_to_archive() is not None:
            self._worker.run(self._run, is_upkeep_due)

    def _is_in_charge(self) -> bool:
        return AUDIT_SHARD in self._shards and self._node.leads(AUDIT_SHARD)

    def _run(self, task: Task, is_upkeep_due: bool) -> Script:
        """Invariant: a record leaves its outbox only when its stream has it."""
        if is_upkeep_due:
            self._maintenance_due_ms = self._node.now_ms() + MAINTENANCE_MS
            yield from self._apply_retention(task)
        while self._is_in_charge() and (stream := self._next_stream_to_archive()) is not None:
            last_id, page = self._build_page(stream)
            if page and (yield from task.ask(AUDIT_SHARD, self._append, stream, last_id, page)) != 0:
                return
            yield from task.ask(METADATA_GROUP, audit.drop_archived, stream, last_id)
            if page and (section := self._node.metadata.audit.outboxes.sections.get(stream)) is not None:
                yield from self._make_room(task, section.owner, len(page) + PAGE_OVERHEAD_BYTES)
            yield from task.next_tick()

    # -- from the outboxes to the streams

    def _next_stream_to_archive(self) -> int | None:
        """The one that has waited longest, so that a flood holds up no other."""
        now_ms, trail = self._node.cluster_ms(), self._node.metadata.audit
        due_ms, sizes = (
            now_ms - min(PAGE_FLUSH_AGE_MS, self._options.audit_age_s_max * 1000),
            trail.outboxes.sizes,
        )
        page_bytes, due = self._page_bytes(), []
        for stream, outbox in trail.outboxes.by_stream.items():
            uid, oldest = next(iter(outbox.items()))
            if oldest.at_ms <= due_ms or sizes[stream] >= page_bytes:
                due.append((uid, stream))
        if due:
            return min(due)[1]
        if sum(sizes.values()) > WAITING_PAGES_MAX * PAGE_BYTES:
            return max(sizes, key=lambda stream: (sizes[stream], stream))
        return LEGACY_SHARED_STREAMS[0] if trail.has_summary_due(now_ms) else None

    def _page_bytes(self) -> int:
        return min(PAGE_BYTES, self._options.audit_bytes_max // TRAIL_PAGES_MIN)

    def _build_page(self, stream: int) -> tuple[int, bytes]:
        """The oldest records of an outbox, and the id of the last."""
        ids, lines, left_bytes = [], [], self._page_bytes()
        for uid, row in self._node.metadata.audit.outboxes.by_stream.get(stream, {}).items():
            ids.append(uid)
            lines.append(row.text)
            if (left_bytes := left_bytes - len(row.text)) <= 0:
                break
        if not ids:
            return 0, b""
        head = PAGE_HEAD.pack(ids[0], row.at_ms, ids[-1])
        head = head[: MIXED_PAGE_HEAD.size] if stream in LEGACY_SHARED_STREAMS else head
        return ids[-1], head + zlib.compress("\n".join(lines).encode())

    def _append(self, request_id: int, stream: int, last_id: int, page: bytes) -> commands.Parts:
        """Any node may do this at any time: the stream has a fixed uid, and takes only a page that ends later than all.

        So pages may overlap, but they leave no gap.
        """
        uid, arguments = AUDIT_STREAMS[stream], self._arguments(stream)
        numbers = commands.MessageOptions(source_uid=uid, source_low=last_id, source_seq=last_id)
        packed = pack_record("", "", BasicProperties(), page)
        return (
            *commands.create_queue(0, uid, commands.QueueConfig(arguments=arguments).encode()),
            *commands.change_queue(0, uid, last_id, arguments),
            *commands.enqueue_with(request_id, commands.pack_targets([uid]), 1, (packed,), numbers),
        )

    def _arguments(self, stream: int) -> bytes:
        """A section never reaches its limit of bytes, which only keeps its merged runs short."""
        bytes_max, age_s = self._options.audit_bytes_max, self._options.audit_age_s_max
        bytes_max //= len(LEGACY_SHARED_STREAMS) if stream in LEGACY_SHARED_STREAMS else 1
        return encode_table(
            {"x-queue-type": "stream", "x-max-length-bytes": bytes_max, "x-max-age": f"{age_s}s"}
        )

    # -- the bounds

    def _apply_retention(self, task: Task) -> Script:
        """Apply the size and the age also to streams that get no new page, and free the sections that have ended."""
        outboxes = self._node.metadata.audit.outboxes
        for stream in (*LEGACY_SHARED_STREAMS, *sorted(outboxes.sections)):
            if not self._is_in_charge():
                return
            uid = AUDIT_STREAMS[stream]
            current = self._shards[AUDIT_SHARD].arguments_of(uid)
            if current is not None and current[0] != (arguments := self._arguments(stream)):
                yield from task.ask(AUDIT_SHARD, commands.change_queue, uid, current[1] + 1, arguments)
        before_ms = self._node.cluster_ms() - self._options.audit_age_s_max * 1000
        if outboxes.unused(before_ms):
            yield from task.ask(METADATA_GROUP, audit.drop_sections, before_ms)
        yield from self._make_room(task, None, 0)

    def _make_room(self, task: Task, adder: Owner | None, owed_bytes: int) -> Script:
        """Invariant: the metadata says that records were displaced before their stream drops them."""
        while self._is_in_charge() and (cuts := self._plan_truncations(adder, owed_bytes)):
            for stream, (offset, until_ms, size_bytes) in cuts.items():
                owed_bytes -= size_bytes
                yield from task.ask(METADATA_GROUP, audit.note_displaced, stream, until_ms)
                before = Seek(Whence.OFFSET, offset)
                if not (yield from task.ask(AUDIT_SHARD, truncate, AUDIT_STREAMS[stream], before)):
                    return
                if (section := self._node.metadata.audit.outboxes.sections.get(stream)) is not None:
                    whose = f"user {section.user!r}" if section.user else "the broker"
                    self._log(f"the audit trail has dropped old records of {whose}: see audit_bytes_max")

    def _plan_truncations(self, adder: Owner | None, owed_bytes: int) -> dict[int, _Truncation]:
        """By stream. The adder owes no more than it has added: a lowered setting is not its fault."""
        machine, sections = self._shards[AUDIT_SHARD], self._node.metadata.audit.outboxes.sections
        shares, extents = ByteQuotas(self._options.audit_bytes_max), {}
        for stream, section in sections.items():
            if (history := machine.history(AUDIT_STREAMS[stream])) is not None and history.count:
                shares.add(section, history.size_bytes + history.count * PAGE_OVERHEAD_BYTES)
                extents[stream] = history.extents(history.start)
        cuts: dict[int, _Truncation] = {}
        for _ in range(DROPS_PER_STEP_MAX):
            if (shortened := shares.stream_to_trim(adder if owed_bytes > 0 else None)) is None:
                break
            extent = next(extents[shortened])
            size_bytes = extent.size_bytes + (extent.end - extent.start) * PAGE_OVERHEAD_BYTES
            shares.add(sections[shortened], -size_bytes)
            owed_bytes -= size_bytes
            before_bytes = cuts[shortened].size_bytes if shortened in cuts else 0
            cuts[shortened] = _Truncation(extent.end, extent.ts, before_bytes + size_bytes)
        return cuts
