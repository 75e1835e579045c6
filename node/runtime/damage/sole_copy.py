"""A node without peers goes on with what remains of its damaged store. An operator must agree to any loss first.

A group cannot just skip a lost entry: later acks would settle other messages. So it is rolled back to that entry, as
in a recovery, and then takes the messages of the later entries again. All this is done in a copy. The damaged store
goes into a quarantine that nothing deletes.
"""

import logging
import shlex
import shutil
import zlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from cluster.recovery.participant import recovery_epoch
from cluster.replication import checkpoint, rollback, version
from cluster.replication.origin import BATCH_HEADER, ORIGIN_GONE_LAYOUT, Origins
from cluster.replication.roster_register import RosterRegister
from cluster.replication.state_machine import ApplyContext
from cluster.roster import Roster
from cluster.types import METADATA_GROUP, Entry, EntryKind, HardState
from node.broker.metadata.machine import MetadataMachine
from node.broker.version import NEWEST
from node.control.recovery import repairs, repeatable_commands
from node.storage import fsync
from node.storage.bit_flips import Poll
from node.storage.environment import Environment
from node.storage.errors import (
    CorruptRow,
    DamagedStore,
    ReadError,
    StoreError,
    UnexplainedError,
    as_store_error,
)
from node.storage.flusher import flush_records
from node.storage.lmdb.decoder import END_KEY
from node.storage.lmdb.row_checks import has_entries
from node.storage.log_store import LmdbStore
from node.storage.quarantine import quarantine
from node.storage.rebuild import RebuildCancelled
from node.storage.remains import Hole, RemainingLog, copy_remains
from node.storage.roster_file import ROSTER_FILE

logger = logging.getLogger(__name__)

NAMED_QUEUES_MAX = 10
"""Of one shard, in the error. `LOSS_FILE` has all."""
LOSS_FILE = "loss.txt"
CONSENT_PREFIX = "accept-loss-"
"""An operator makes this file in the store. Its name ends with a checksum of the loss, so it accepts no other."""


class LossNotAccepted(StoreError):
    """The text names the loss, and the command that accepts it."""


@dataclass(slots=True, kw_only=True)
class _Remains:
    """Of one group. `index`, `term` and `ts` are those of the last entry that can be replayed."""

    group: int
    log: RemainingLog
    index: int
    term: int
    ts: int
    has_checkpoint: bool
    is_cut: bool
    has_holes: bool

    @property
    def loss(self) -> str:
        if not self.has_checkpoint:
            return "all messages"
        since = f" since {datetime.fromtimestamp(self.ts // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}" if self.ts else ""
        if self.group == METADATA_GROUP:
            return f"the changes of definitions and users{since}" if self.is_cut else ""
        return (
            "messages of any age" if self.has_holes else f"messages confirmed{since}" if self.is_cut else ""
        )


def check_replayable(environment: Environment, poll: Poll) -> None:
    """Raise CorruptRow unless all is intact that a start reads."""
    for group in environment.groups():
        remains = _survey(environment, group, (), poll)
        if not remains.has_checkpoint:
            raise CorruptRow(group, None, "checkpoint")
        if remains.is_cut:
            raise CorruptRow(group, remains.index + 1, "log row")


def keep_remains(
    store: Path,
    damage: StoreError,
    roster: Roster,
    open_copy: Callable[[Path], Environment],
    *,
    segment_bytes: int,
    poll: Poll,
) -> None:
    """Replace the store. Raises LossNotAccepted, DamagedStore if too little remains, or another StoreError."""
    if len(roster.members) > 1:
        raise DamagedStore(f"{damage}, and the other processes of this node depend on that") from damage
    copy = store.with_name(f"{store.name}.rebuilding")
    try:
        holes = copy_remains(store, copy, segment_bytes, poll)
        with closing(open_copy(copy)) as environment:
            is_whole = _replay(environment)
            groups = [_survey(environment, group, holes, poll) for group in environment.groups()]
            _require_no_peers(store, damage, groups[METADATA_GROUP], roster)
            for each in groups:
                each.is_cut |= not is_whole
            if any(each.loss for each in groups):
                _require_consent(store, damage, groups)
            for each in groups:
                _rewrite(each, roster, poll, is_told=any(other.is_cut for other in groups))
            environment.close_and_drop_journal(environment.mark)
        LmdbStore(open_copy(copy)).environment.close()
        fsync.rename(copy, _replacement_path(store))
    except (ReadError, RebuildCancelled, OSError, MemoryError):
        raise
    except Exception as error:  # damaged rows can cause any error
        if not isinstance(failure := as_store_error(error, store), DamagedStore | UnexplainedError):
            raise failure from failure.__cause__
        why = str(error).replace(str(copy), str(store))
        raise DamagedStore(
            why if why == str(damage) else f"{damage}, and the rest cannot be used ({why})"
        ) from error
    finally:
        shutil.rmtree(copy, ignore_errors=True)
    finish_replacement(store)


def finish_replacement(store: Path) -> None:
    """Also after a crash between its two steps. Raises StoreError, OSError."""
    if (replacement := _replacement_path(store)).exists():
        if store.exists():
            logger.warning(
                "this node goes on with what is intact in %s: check the disk", quarantine(store, "")
            )
        fsync.rename(replacement, store)


def _replacement_path(store: Path) -> Path:
    return store.with_name(f"{store.name}.remains")


def _replay(environment: Environment) -> bool:
    """False: it has ended at a lost record."""
    try:
        records, is_whole = environment.journal.records(is_lenient=True), True
    except DamagedStore:
        if environment.is_flushing:  # LMDB may have a part of what came after that record
            raise
        records, is_whole = environment.journal.records_until_gap(), False
    flush_records(environment, records)
    return is_whole


def _survey(environment: Environment, group: int, holes: Sequence[Hole], poll: Poll) -> _Remains:
    log, holes = RemainingLog(environment, group), [hole for hole in holes if hole.hits(group)]
    index, term, ts, *_ = log.snapshot_meta()
    has_checkpoint = log.has_checkpoint and not (index and any(hole.table == b"rows" for hole in holes))
    for entry in log.replayable() if has_checkpoint else ():
        poll()
        index, term, ts = entry.index, entry.term, entry.ts
    lacks_end = any(hole.table.startswith(b"log.") and hole.high == END_KEY for hole in holes)
    return _Remains(
        group=group,
        log=log,
        index=index,
        term=term,
        ts=ts,
        has_checkpoint=has_checkpoint,
        is_cut=not has_checkpoint or lacks_end or index < log.committed or bool(log.indexes_after(index)),
        has_holes=any(has_entries(hole.table) for hole in holes),
    )


def _require_no_peers(store: Path, damage: StoreError, metadata: _Remains, assumed: Roster) -> None:
    """Without its roster file, a founder assumes its first roster. A member must never commit entries on its own."""
    log, register = metadata.log, RosterRegister()
    if metadata.has_checkpoint:
        register.restore([value for key, value in log.rows() if key == checkpoint.ROSTER_ROW])
    for entry in filter(None, map(log.intact, log.indexes_after(log.snapshot_meta().index))):
        if entry.kind == EntryKind.ROSTER:
            register.apply(entry.data)
    stored = register.roster
    if stored is not None and stored.revision > assumed.revision and len(stored.members) > 1:
        names = ", ".join([member.name for member in stored.members.values()])
        raise StoreError(
            f"{damage}; {ROSTER_FILE} is lost or outdated, and the store has the members {names}: "
            f"if other nodes serve, set seeds to them and move {store} away; otherwise restore a backup"
        ) from damage


def _require_consent(store: Path, damage: StoreError, groups: Sequence[_Remains]) -> None:
    if not groups[METADATA_GROUP].has_checkpoint:
        raise DamagedStore("the checkpoint of the definitions is lost")
    queues = _queues_by_group(groups[METADATA_GROUP].log)
    report = "".join([f"{line}\n" for line in _describe(groups, queues, None)]).encode(errors="replace")
    loss = "; ".join(_describe(groups, queues, NAMED_QUEUES_MAX))
    consent = store.absolute() / f"{CONSENT_PREFIX}{zlib.crc32(report):08x}"
    if not consent.exists():
        fsync.write(store / LOSS_FILE, report)
        raise LossNotAccepted(
            f"{damage}; no other node has a copy, and going on may lose {loss} (see {store / LOSS_FILE}): "
            f"restore a backup, or go on without them: run `touch {shlex.quote(str(consent))}` and start again"
        )
    logger.error("as its operator has accepted, this node may have lost %s", loss)


def _describe(
    groups: Sequence[_Remains], queues: dict[int, list[str]], names_max: int | None
) -> Iterator[str]:
    for each in groups:
        if each.loss and each.group == METADATA_GROUP:
            yield each.loss
        elif each.loss:
            names = sorted(queues.get(each.group, ()))
            more = f" and {len(names) - names_max} more" if names_max and len(names) > names_max else ""
            yield f"{each.loss} in shard {each.group}, with {', '.join(names[:names_max]) or 'no known queue'}{more}"


def _queues_by_group(log: RemainingLog) -> dict[int, list[str]]:
    """Replays the metadata as far as that tells the names of its durable queues."""
    machine, meta = MetadataMachine(0), log.snapshot_meta()
    machine.version = version.effective_version(
        METADATA_GROUP, max(meta.machine_version, version.FIRST), NEWEST
    )
    if meta.index:
        checkpoint.restore(log.rows(), meta.index, checkpoint.GroupState(machine))
    for entry in log.replayable():
        if entry.kind == EntryKind.VERSION:
            machine.version = version.effective_version(METADATA_GROUP, version.decode(entry.data), NEWEST)
        elif entry.kind == EntryKind.BATCH:
            context = ApplyContext(entry.index, entry.ts, BATCH_HEADER.unpack_from(entry.data)[0])
            machine.apply(context, entry.data, BATCH_HEADER.size)
    queues: dict[int, list[str]] = {}
    for queue in machine.topology.queues():
        queues.setdefault(queue.group, []).append(f"queue {queue.name!r} of {queue.vhost!r}")
    return queues


def _rewrite(remains: _Remains, roster: Roster, poll: Poll, *, is_told: bool) -> None:
    """`is_told`: some group goes back, which all must know. No new entry lies above the one that it is made of."""
    log, index = remains.log, remains.index
    hard_state, _ = log.initial_state()
    term = max(hard_state.term, remains.term) + 1
    for kind, ts, data in _entries_after_gap(remains, roster, term) if is_told else ():
        poll()
        log.replace(Entry(index := index + 1, term, kind, ts, data))
    log.end_at(index, HardState(term, 0, index), keeps_checkpoint=remains.has_checkpoint)


def _entries_after_gap(remains: _Remains, roster: Roster, term: int) -> Iterator[tuple[int, int, bytes]]:
    """Kind, time and data. The sessions end first, so that none of their consumers takes a message."""
    log, ts, sequence = remains.log, remains.ts, 1
    # A group ignores a lower epoch than its last, and the flags of an earlier recovery outweigh any term.
    epoch_min = (_last_epoch(remains, rollback.ORIGIN) | rollback.DATA_LOSS_FLAG) + 1
    epoch = max(recovery_epoch(roster, term), epoch_min) | (rollback.DATA_LOSS_FLAG if remains.is_cut else 0)
    later, [node] = log.indexes_after(remains.index + 1), roster.members
    yield EntryKind.ORIGIN_GONE, ts, ORIGIN_GONE_LAYOUT.pack(node, _last_epoch(remains, node))
    for entry in filter(None, map(log.intact, later)):
        ts = entry.ts
        if entry.kind in (EntryKind.VERSION, EntryKind.ROSTER, EntryKind.MEMBERSHIP):
            yield entry.kind, ts, entry.data
        elif entry.kind == EntryKind.BATCH and (commands := repeatable_commands(remains.group, entry.data)):
            yield entry.kind, ts, BATCH_HEADER.pack(rollback.ORIGIN, epoch, sequence) + commands
            sequence += 1
    yield EntryKind.BATCH, ts, BATCH_HEADER.pack(rollback.ORIGIN, epoch, sequence) + repairs(remains.group)
    yield EntryKind.ORIGIN_GONE, ts, ORIGIN_GONE_LAYOUT.pack(rollback.ORIGIN, epoch)


def _last_epoch(remains: _Remains, node: int) -> int:
    if not remains.has_checkpoint:
        return 0
    origins, prefix = Origins(), checkpoint.ORIGIN_ROW_PREFIX
    origins.restore(
        [(key[len(prefix) :], value) for key, value in remains.log.rows() if key.startswith(prefix)]
    )
    for entry in remains.log.replayable():
        if entry.kind == EntryKind.BATCH and origins.accepts(
            *(batch := BATCH_HEADER.unpack_from(entry.data))
        ):
            origins.advance(*batch)
    return origins.get(node)[0]
