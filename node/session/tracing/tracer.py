"""The one place on a node that takes notes."""

from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from node.broker.metadata.records import QueueRecord
from node.session.interfaces import NodeInterface
from node.session.tracing.notes import TraceNote
from node.session.tracing.ring import NoteRing, Source

LOSSES_BYTES_MAX: Final = 8 << 20
TIMELINES_BYTES_MAX: Final = 4 << 20
"""Sampled messages have as much again, so that they push out none that somebody has asked for."""
DELETED_QUEUES_MAX: Final = 16_384
DELETED_QUEUE_TTL_MS: Final = 30_000
"""The names of so many deleted queues are kept so long. Their groups drop the messages after the metadata does."""
MISSING_EXCHANGE_SOURCE: Final = "(missing)"
"""The one source of all exchanges that do not exist. Otherwise a client could push out all notes by making up names."""


class Tracer:
    """One for each node.

    Attributes:
        sampled_below: a message with a sampled `traceparent` is traced if its trace id ends in 32 bits below this.
    """

    __slots__ = (
        "_listener", "_node", "_started_ms", "deleted", "losses", "sampled", "sampled_below", "timelines",
    )  # fmt: skip

    def __init__(self, node: NodeInterface) -> None:
        self._node = node
        self._started_ms = node.now_ms()
        self.deleted: OrderedDict[int, tuple[str, str, int]] = OrderedDict()  # with the time
        self._listener: Callable[[TraceNote], None] | None = None
        self.sampled_below = 0
        self.losses = NoteRing(LOSSES_BYTES_MAX)
        self.timelines = NoteRing(TIMELINES_BYTES_MAX)
        self.sampled = NoteRing(TIMELINES_BYTES_MAX)

    def subscribe(self, listener: Callable[[TraceNote], None], share: float) -> None:
        """Have the notes that end a span passed to an exporter, and trace this share of the sampled messages."""
        self._listener = listener
        self.sampled_below = round(share * (1 << 32))

    def note(self, note: TraceNote, *, is_sampled: bool = False) -> None:
        vhost, queue = note.vhost, note.queue
        source = Source(vhost, queue) if queue else self.exchange_source(vhost, note.ids.exchange)
        (self.losses if not note.order else self.sampled if is_sampled else self.timelines).add(source, note)
        self.export(note)

    def export(self, note: TraceNote) -> None:
        if note.span is not None and self._listener is not None:
            self._listener(note)

    @property
    def started_ms(self) -> int:
        """When this process began to take notes, by the cluster's time."""
        return self._node.cluster_ms() - (self._node.now_ms() - self._started_ms)

    def source_of(self, uid: int) -> Source | None:
        """None: the metadata here does not have the queue yet, or it is one for direct replies."""
        record = self._node.metadata.topology.queue_by_uid(uid)
        if record is not None:
            return Source(record.vhost, record.name)
        return Source(*self.deleted[uid][:2]) if uid in self.deleted else None

    def exchange_source(self, vhost: str, exchange: str) -> Source:
        is_missing = self._node.metadata.topology.exchange(vhost, exchange) is None
        return Source(vhost, "", MISSING_EXCHANGE_SOURCE if is_missing else exchange)

    def on_queue_deleted(self, record: QueueRecord) -> None:
        if len(self.deleted) >= DELETED_QUEUES_MAX:
            self.deleted.popitem(last=False)
        self.deleted[record.uid] = (record.vhost, record.name, self._node.now_ms())

    def on_vhost_deleted(self, vhost: str) -> None:
        """A new vhost of this name may be another tenant's."""
        self.deleted = OrderedDict([each for each in self.deleted.items() if each[1][0] != vhost])
        for ring in (self.losses, self.timelines, self.sampled):
            ring.drop_all_in(vhost)

    def expire_deleted(self) -> None:
        before_ms = self._node.now_ms() - DELETED_QUEUE_TTL_MS
        while self.deleted and next(iter(self.deleted.values()))[2] < before_ms:
            self.deleted.popitem(last=False)
