"""A node with the only voter of a group goes on with what remains of its damaged store. A loss needs consent.

A group cannot just skip a lost entry: later acks would settle other messages. So it is rolled back to that entry, as
in a recovery, and then takes the messages of the later entries again. All this is done in a copy. The damaged store
goes into a quarantine that nothing deletes.

On a node of several processes, each group has its only voter in one of them. A replica that does not vote is
emptied, and the voter fills it again.

In a cluster, the groups of other nodes must know of a rollback too. So the node serves its other groups, and leaves a
shard that would lose something without its vote. `warren recover` then gets the consent, and tells all groups.
"""

import logging
import shlex
import shutil
import zlib
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from cluster.membership.placement import first_configuration_of
from cluster.raft import membership
from cluster.recovery.participant import recovery_epoch
from cluster.repair.decision import Step
from cluster.repair.start import count_peers, step_for_replica
from cluster.replication import checkpoint, rollback, version
from cluster.replication.origin import BATCH_HEADER, ORIGIN_GONE_LAYOUT, Origins
from cluster.replication.roster_register import RosterRegister
from cluster.replication.state_machine import ApplyContext
from cluster.roster import Roster
from cluster.types import METADATA_GROUP, Configuration, Entry, EntryKind, HardState
from node.broker.metadata.machine import MetadataMachine
from node.broker.version import NEWEST
from node.control.recovery import repairs, repeatable_commands
from node.runtime.processes.directories import siblings_of
from node.storage import fsync
from node.storage.bit_flips import Poll
from node.storage.cluster_records import ClusterRecords
from node.storage.disk_space import release_reserve
from node.storage.entry_cache import EntryCache
from node.storage.environment import Environment
from node.storage.errors import (
    CorruptRow,
    DamagedStore,
    OutdatedStore,
    ReadError,
    StoreError,
    UnexplainedError,
    as_store_error,
)
from node.storage.flusher import flush_records
from node.storage.group_log import GroupLog
from node.storage.lmdb.decoder import END_KEY
from node.storage.lmdb.row_checks import has_entries
from node.storage.log_store import LmdbStore
from node.storage.quarantine import quarantine
from node.storage.rebuild import RebuildCancelled, empty_replica
from node.storage.remains import Hole, RemainingLog, copy_remains
from node.storage.roster_file import ROSTER_FILE

logger = logging.getLogger(__name__)

NAMED_QUEUES_MAX = 10
"""Of one shard, in the error. `LOSS_FILE` has all."""
LOSS_FILE = "loss.txt"
CONSENT_PREFIX = "accept-loss-"
"""An operator makes this file in the store. Its name ends with a checksum of the loss, so it accepts no other."""
NOTICE_FILE = "rollback"
"""In a store: a group of another process may go back, which the groups of this one must know before they serve."""
LOST_RECORDS_MAX = 1 << 32
"""The mark skips so many records, because other processes remember the mark of the damaged store."""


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
    def may_vote(self) -> bool:
        """False for the empty replica that stays when a shard has moved to another process."""
        return not self.log.initial_state()[0].recovering

    @property
    def loss(self) -> str:
        if not self.has_checkpoint:
            return "all messages"
        since = f" since {datetime.fromtimestamp(self.ts // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}" if self.ts else ""
        if self.group == METADATA_GROUP:
            moved = "with the messages of queues that have moved meanwhile"
            return f"the changes of definitions and users{since}, {moved}" if self.is_cut else ""
        if self.has_holes:
            return "messages of any age"
        return f"messages confirmed or moved there{since}" if self.is_cut else ""


class _Findings(NamedTuple):
    """`is_whole`: the store has every write that it has acknowledged, if only as a damaged one."""

    store: Path
    damage: StoreError
    groups: list[_Remains]
    is_whole: bool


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
    free_bytes_min: int,
    poll: Poll,
) -> None:
    """Replace the store. Raises LossNotAccepted, DamagedStore if too little remains, or another StoreError."""
    copy = store.with_name(f"{store.name}.rebuilding")
    try:
        release_reserve(store)  # the copy gets its own
        holes = copy_remains(store, copy, segment_bytes, free_bytes_min, poll)
        with closing(open_copy(copy)) as environment:
            is_whole = _replay(environment) and not isinstance(damage, OutdatedStore)
            groups = [_survey(environment, group, holes, poll) for group in environment.groups()]
            for each in groups:
                each.is_cut |= not is_whole
            findings = _Findings(store, damage, groups, is_whole)
            keep = _keep_alone if roster.is_one_node else _keep_in_cluster
            keep(environment, findings, roster, poll)
            environment.close_and_drop_journal(environment.mark + LOST_RECORDS_MAX)
        LmdbStore(open_copy(copy)).environment.close()
        fsync.rename(copy, _replacement_path(store))
    except ReadError, RebuildCancelled, OSError, MemoryError:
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


def _keep_alone(environment: Environment, findings: _Findings, roster: Roster, poll: Poll) -> None:
    store, damage, groups, _ = findings
    _require_no_peers(store, damage, groups[METADATA_GROUP], roster)
    own, refilled = _divide(groups, roster, ClusterRecords(environment).node)
    if any(each.loss for each in own):
        _require_consent(store, damage, own, groups[METADATA_GROUP])
    is_told = any(each.is_cut for each in own) or (store / NOTICE_FILE).exists()
    for each in own:
        _rewrite(each, roster, poll, is_told=is_told)
    for group in refilled:
        empty_replica(environment, group, first_configuration_of(roster, group))


def _keep_in_cluster(environment: Environment, findings: _Findings, roster: Roster, poll: Poll) -> None:
    node = ClusterRecords(environment).node
    sole, refilled = [], []
    for each in findings.groups:
        is_damaged = each.is_cut or each.has_holes
        if not is_damaged and _is_loadable(environment, each.group):
            continue
        peer_count = count_peers(roster, _configuration_of(each), node)
        is_empty = not (each.may_vote or each.index)
        if is_empty or step_for_replica(None, peer_count, can_rebuild_later=False) is not Step.GIVE_UP:
            refilled.append(each.group)
        else:
            sole.append(each)
    stopped = [each for each in sole if each.loss]
    if any(each.group == METADATA_GROUP for each in stopped):
        raise DamagedStore("the definitions cannot go back while other nodes join")
    _report_stopped(findings, stopped)
    for each in sole:
        # Only if no other replica can have the lost entries may new ones take their place.
        is_alone = roster.placements[each.group].voters == (node,) and not _configuration_of(each).learners
        is_only_voter = _is_only_voter(each, node)
        may_repeat = each.is_cut and findings.is_whole and is_alone and is_only_voter
        if each.has_checkpoint or may_repeat:
            _rewrite(each, roster, poll, is_told=may_repeat, has_vote=is_only_voter and each not in stopped)
        else:
            refilled.append(each.group)
    for group in refilled:
        empty_replica(environment, group, first_configuration_of(roster, group))


def _is_loadable(environment: Environment, group: int) -> bool:
    try:
        GroupLog(environment, group, EntryCache(0), EntryCache(0))
    except CorruptRow:
        return False
    return True


def _report_stopped(findings: _Findings, stopped: Sequence[_Remains]) -> None:
    if not stopped:
        return
    metadata = findings.groups[METADATA_GROUP]
    queues = _queues_by_group(metadata.log) if metadata.has_checkpoint else {}
    logger.error(
        "%s; no other node has a copy, and going on %s: restore a backup, or go on with `warren recover`",
        findings.damage,
        ", and ".join([f"may lose {each}" for each in _describe(stopped, queues, NAMED_QUEUES_MAX)]),
    )


def take_notice(environment: Environment, roster: Roster, poll: Poll) -> None:
    """Do what `NOTICE_FILE` asks for, in a store whose journal is flushed. Raises StoreError, OSError."""
    check_replayable(environment, poll)
    node = ClusterRecords(environment).node
    for group in environment.groups():
        if _is_only_voter(remains := _survey(environment, group, (), poll), node):
            _rewrite(remains, roster, poll, is_told=True)
    fsync.remove(environment.path / NOTICE_FILE)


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


def _divide(groups: list[_Remains], roster: Roster, node: int) -> tuple[list[_Remains], list[int]]:
    """The groups that this process decides alone, and those that another process decides.

    A log that is cut may lack a change of its members, so the roster must agree with it.
    """
    if len(roster.members) == 1:
        return groups, []
    own, refilled = [], []
    for each in groups:
        is_placed_here = node in roster.placements[each.group].voters
        configuration, is_empty = _configuration_of(each), not (each.index or each.is_cut)
        has_vote = each.may_vote and not is_empty and membership.is_voter(configuration, node)
        may_go_back = is_placed_here and not configuration.learners and each.group != METADATA_GROUP
        if not (is_placed_here or has_vote):
            refilled.append(each.group)
        elif _is_only_voter(each, node) and (may_go_back or not each.is_cut):
            own.append(each)
        elif each.loss:
            what = "the definitions" if each.group == METADATA_GROUP else f"the moving shard {each.group}"
            raise DamagedStore(f"{what} cannot go back without the other processes")
    return own, refilled


def _is_only_voter(remains: _Remains, node: int) -> bool:
    configuration = _configuration_of(remains)
    return remains.may_vote and configuration.voters == (node,) and not configuration.outgoing


def _configuration_of(remains: _Remains) -> Configuration:
    log = remains.log
    configuration = (meta := log.snapshot_meta()).configuration
    for entry in filter(None, map(log.intact, log.indexes_after(meta.index))):
        if entry.kind == EntryKind.MEMBERSHIP:
            with suppress(membership.MembershipRefused):
                configuration = membership.apply_change(configuration, membership.decode_change(entry.data))
    return configuration


def _require_consent(store: Path, damage: StoreError, groups: Sequence[_Remains], metadata: _Remains) -> None:
    """The refusal stops all processes of the node, so each finds its notice before this one serves again."""
    if metadata in groups and not metadata.has_checkpoint:
        raise DamagedStore("the checkpoint of the definitions is lost")
    queues = _queues_by_group(metadata.log) if metadata.has_checkpoint else {}
    lines = _describe(groups, queues, None)
    report = "".join([f"{line}\n" for line in lines]).encode(errors="replace")
    loss = "; ".join(_describe(groups, queues, NAMED_QUEUES_MAX))
    consent = store.absolute() / f"{CONSENT_PREFIX}{zlib.crc32(report):08x}"
    if not consent.exists():
        for other in [each / store.name for each in siblings_of(store.parent)]:
            if other.exists() and any(each.is_cut for each in groups):
                fsync.write(other / NOTICE_FILE, b"")
        fsync.write(store / LOSS_FILE, report)
        raise LossNotAccepted(
            f"{damage}; no other node has a copy, and going on may lose {loss} (see {store / LOSS_FILE}): "
            "restore a backup, or go on without them: "
            f"run `touch {shlex.quote(str(consent))}` and start again"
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
    """Replays the metadata as far as that tells the names of its durable queues, and the shards of MQTT."""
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
    homes = range(1, machine.subscribers.shard_count + 1)
    queues = {group: ["its MQTT sessions and retained messages"] for group in homes}
    for queue in machine.topology.queues():
        move = machine.moves.active.get(queue.uid)  # its target may have taken over
        for group in [queue.group] if move is None else {queue.group, move.target}:
            queues.setdefault(group, []).append(f"queue {queue.name!r} of {queue.vhost!r}")
    return queues


def _rewrite(remains: _Remains, roster: Roster, poll: Poll, *, is_told: bool, has_vote: bool = True) -> None:
    """`is_told`: some group goes back, which all must know."""
    log, index = remains.log, remains.index
    hard_state, _ = log.initial_state()
    term = max(hard_state.term, remains.term) + 1
    entries = _entries_after_gap(remains, roster, term) if is_told else iter(())
    # The new entries begin with one for each member. Reading so far ahead, none replaces an entry that is unread.
    waiting = deque(islice(entries, len(roster.members)))
    while waiting:
        poll()
        log.replace(Entry(index := index + 1, term, *waiting.popleft()))
        waiting.extend(islice(entries, 1))
    log.end_at(
        index, HardState(term, 0, index, recovering=not has_vote), keeps_checkpoint=remains.has_checkpoint
    )


def _entries_after_gap(remains: _Remains, roster: Roster, term: int) -> Iterator[tuple[int, int, bytes]]:
    """Kind, time and data. The sessions end first, so that none of their consumers takes a message."""
    log, ts, sequence = remains.log, remains.ts, 1
    # A group ignores a lower epoch than its last, and the flags of an earlier recovery outweigh any term.
    epoch_min = (_last_epoch(remains, rollback.ORIGIN) | rollback.DATA_LOSS_FLAG) + 1
    epoch = max(recovery_epoch(roster, term), epoch_min) | (rollback.DATA_LOSS_FLAG if remains.is_cut else 0)
    later = log.indexes_after(remains.index + 1)
    for node in roster.members:
        yield EntryKind.ORIGIN_GONE, ts, ORIGIN_GONE_LAYOUT.pack(node, _last_epoch(remains, node))
    for entry in filter(None, map(log.intact, later)):
        ts = entry.ts
        if entry.kind in (EntryKind.VERSION, EntryKind.ROSTER, EntryKind.MEMBERSHIP, EntryKind.OUTAGE):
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
