"""Writes all rows or the changed rows of a queue machine, and restores its queues from them."""

from collections.abc import Iterator, Mapping
from itertools import chain, islice, repeat

from cluster.replication.state_machine import Row
from cluster.replication.steps import Steps
from node.broker.queues.checkpoint import consumers, header, layout, queue_rows
from node.broker.queues.checkpoint.layout import (
    EXPIRED_KEY,
    HEADER,
    QUEUE_KEY,
    ROW_VERSION,
    VERSION_KEY,
    Rows,
    RunDecoder,
)
from node.broker.queues.commands.fields import pack_blob
from node.broker.queues.state.queue import Queue
from node.broker.version import Behaviour

DELETED_ROWS_BATCH_MAX = 4096
STEP_QUEUES_MAX = 16
"""The changed queues whose rows are one step of a checkpoint."""
STEP_DELIVERIES_MAX = 1_024
"""If a queue has more, its changed consumers take steps of their own."""


class DirtyQueues:
    """Tracks which queues have changed since the last checkpoint. Each queue tracks what has changed in it.

    Attributes:
        is_save_due: the keys of many deleted rows wait in memory. During an alarm, no traffic brings a checkpoint.
        orphans: the uid of each deleted stream, and the keys of its names that the store may still have. They can be
            millions, so each checkpoint deletes some (`Behaviour.RELEASE_1_1`), and `take_orphan_rows` finds the
            others.
    """

    def __init__(self, *, is_started: bool = False) -> None:
        self._has_version_row = is_started  # the store has the row of the version
        self.touched: dict[int, None] = {}
        self._expired_uids: dict[int, None] = {}
        self._pending_rows: Rows = {}  # of the queues that were dropped or imported
        self.is_save_due = False
        self.orphans: list[tuple[int, Iterator[bytes]]] = []

    def touch(self, uid: int) -> None:
        self.touched[uid] = None

    def expire(self, uid: int) -> None:
        """Record that a queue has expired, or that an expired queue was deleted."""
        self._expired_uids[uid] = None

    def drop(self, queue: Queue) -> None:
        """Delete the rows of a queue at the next checkpoint, but for `orphans`."""
        self._pending_rows.update(dict.fromkeys(queue_rows.saved_keys(queue)))
        names = iter(queue.kind.saved_keys(queue.uid))
        self._pending_rows.update(dict.fromkeys(first := list(islice(names, DELETED_ROWS_BATCH_MAX))))
        if len(first) == DELETED_ROWS_BATCH_MAX:
            self.orphans.append((queue.uid, names))
        self.touched.pop(queue.uid, None)
        self.is_save_due |= len(self._pending_rows) >= DELETED_ROWS_BATCH_MAX or bool(self.orphans)

    def drop_legacy_rows(self, queue: Queue) -> None:
        """Call this before a queue closes lanes. Only these know the keys of their rows of earlier releases."""
        self._pending_rows.update(dict.fromkeys(queue_rows.legacy_keys(queue)))
        self.touch(queue.uid)

    def add_rows(self, uid: int, rows: Mapping[bytes, bytes]) -> None:
        """Write these with the next checkpoint. A queue was restored from them, and takes them for saved."""
        self._pending_rows.update({key: None for owner, rest in self.orphans if owner == uid for key in rest})
        self._pending_rows.update(rows)

    def take_orphan_rows(self, rows: list[tuple[bytes, bytes]]) -> None:
        """Before `restore`: remove the rows of names whose stream is deleted, and go on deleting them."""
        heads = {key[: QUEUE_KEY.size] for key, _ in rows if key[:1] == b"Q"}
        keys: dict[bytes, list[bytes]] = {}
        for head in sorted(heads):
            _, uid, section = QUEUE_KEY.unpack(head)
            if (
                section in (layout.STORED_OFFSET, layout.PUBLISHER)
                and QUEUE_KEY.pack(b"Q", uid, HEADER) not in heads
            ):
                keys[head] = [key for key, _ in rows if key.startswith(head)]
                self.orphans.append((uid, iter(keys[head])))
        if keys:
            rows[:] = [row for row in rows if row[0][: QUEUE_KEY.size] not in keys]
            self.is_save_due = True

    def early_rows(self, queues: Mapping[int, Queue], version: int) -> list[Row]:
        """Return a part of `changed_rows`, while that is long. Deletions go first, as there."""
        next_queues = [queues[uid] for uid in islice(reversed(self.touched), STEP_QUEUES_MAX)]
        long = [
            each for each in next_queues if each.unacked_count > STEP_DELIVERIES_MAX and each.consumers.dirty
        ]
        if not long and len(self.touched) <= STEP_QUEUES_MAX:
            return []
        rows: Rows = dict(self._pending_rows)
        rows.update({key: None for uid, rest in self.orphans if uid in queues for key in rest})
        self._pending_rows = {}
        if long:
            queue = long[0]
            count = len(rows)
            while queue.consumers.dirty and len(rows) == count:
                consumers.add_some_changes(queue, rows, STEP_DELIVERIES_MAX)
            return list(rows.items()) or self.early_rows(queues, version)
        for _ in range(STEP_QUEUES_MAX):
            queue_rows.add_changes(queues[self.touched.popitem()[0]], rows, version)
        return list(rows.items())

    def changed_rows(
        self, queues: Mapping[int, Queue], expired: Mapping[int, object], version: int
    ) -> list[Row]:
        """Return the rows that differ from the store, in the layout of a version. The caller must write them."""
        # If a uid was dropped and created again, its new rows replace the deletions: each key is there once.
        rows: Rows = dict(self._pending_rows)
        rows.update(dict.fromkeys(self._next_orphan_keys(queues, version)))
        if not self._has_version_row:
            rows[VERSION_KEY] = bytes((ROW_VERSION,))
        for uid in self._expired_uids:
            rows[EXPIRED_KEY.pack(b"X", uid)] = b"" if uid in expired else None
        for uid in self.touched:
            queue_rows.add_changes(queues[uid], rows, version)
        self._reset()
        return list(rows.items())

    def _next_orphan_keys(self, queues: Mapping[int, Queue], version: int) -> list[bytes]:
        """A stream that is created again must inherit none, and an older release cannot start with any."""
        keys: list[bytes] = []
        for uid, rest in self.orphans:
            is_whole = uid in queues or version < Behaviour.RELEASE_1_1
            keys += rest if is_whole else islice(rest, max(DELETED_ROWS_BATCH_MAX - len(keys), 0))
        if len(keys) < DELETED_ROWS_BATCH_MAX:
            self.orphans = []
        return keys

    def all_rows(self, queues: Mapping[int, Queue], expired: Mapping[int, object], version: int) -> list[Row]:
        """Return all rows in the order of their keys. The caller must replace the rows in the store by them."""
        return sorted(chain.from_iterable(self.all_rows_by_step(queues, expired, version)))

    def all_rows_by_step(
        self, queues: Mapping[int, Queue], expired: Mapping[int, object], version: int
    ) -> Iterator[list[Row]]:
        yield [*_own_rows(expired)]
        for queue in queues.values():
            queue_rows.prepare_full_checkpoint(queue, version)
            yield [*queue_rows.all_rows(queue, queue.saved_blocks if queue.uses_blocks else None)]
        self.orphans = []
        self._reset()

    def _reset(self) -> None:
        self._has_version_row, self.is_save_due = True, bool(self.orphans)
        self.touched, self._expired_uids, self._pending_rows = {}, {}, {}


def serialize_state(queues: Mapping[int, Queue], expired: Mapping[int, object]) -> bytes:
    """Return all rows as one string of bytes. Each key and each value has its length before it."""
    rows = _own_rows(expired) + [row for queue in queues.values() for row in queue_rows.all_rows(queue, None)]
    return b"".join([pack_blob(part) for row in sorted(rows) for part in row])


def restore(
    rows: list[tuple[bytes, bytes]],
    kind_for: header.KindFor,
    *,
    in_blocks: bool,
    decoder: RunDecoder | None = None,
) -> Steps[tuple[dict[int, Queue], list[int]]]:
    """Return the queues by uid, and the uids of expired queues. It empties `rows`, so each is freed as it is decoded.

    Args:
        in_blocks: the group is at a version with blocks. Some queues may still have older rows.

    Raises:
        ValueError: a row is of another version, or not of a queue machine.
    """
    queues: dict[int, Queue] = {}
    orders: dict[int, header.ConsumerOrder] = {}
    expired: list[int] = []
    decoder = decoder or RunDecoder()
    # In key order, a queue comes before its runs, and a consumer before its deliveries.
    rows.sort(reverse=True)
    for number, (key, value) in enumerate(map(list.pop, repeat(rows, len(rows)))):
        if not number:
            if key != VERSION_KEY or value != bytes((ROW_VERSION,)):
                raise ValueError(f"rows of a queue machine of version {value!r}, this is {ROW_VERSION}")
        elif key[:1] == b"X":
            expired.append(EXPIRED_KEY.unpack(key)[1])
        elif key[:1] == b"Q":
            _, uid, section = QUEUE_KEY.unpack_from(key)
            yield
            if section == HEADER:
                queues[uid], orders[uid] = header.decode(uid, value, kind_for, in_blocks=in_blocks)
            else:
                queue_rows.read(queues[uid], section, key, value, decoder)
        else:
            raise queue_rows.unknown_row_error(key)
    for uid, queue in queues.items():
        yield from queue_rows.finish_restore(queue, orders[uid])
        yield
    return queues, expired


def _own_rows(expired: Mapping[int, object]) -> list[tuple[bytes, bytes]]:
    return [(VERSION_KEY, bytes((ROW_VERSION,))), *[(EXPIRED_KEY.pack(b"X", uid), b"") for uid in expired]]
