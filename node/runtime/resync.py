"""A store that cannot be trusted: the node quarantines it, and resyncs into a new one.

If the other nodes cannot supply the data, an operator can put the quarantined store back (ADR 27).
"""

import asyncio
import contextlib
import logging
import os
import signal
import time
from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from itertools import islice
from pathlib import Path

from cluster.interfaces import RepairPending
from cluster.membership.bootstrap import may_delete_quarantined
from cluster.membership.peer import Peer
from cluster.membership.placement import first_configuration_of
from cluster.multiraft.replica_set import ReplicaSet
from cluster.repair.decision import Step
from cluster.repair.entry_repair import EntryRepair
from cluster.repair.start import step_for_store
from cluster.roster import Roster
from cluster.types import Entry
from node.config.settings import Config
from node.runtime.damage.fewest_peers import count_fewest_peers, fewest_peers, save_fewest_peers
from node.runtime.processes.child import die_with_parent
from node.storage import fsync, rebuild
from node.storage.cluster_records import ClusterRecords
from node.storage.crash_marker import record_bus_error
from node.storage.data_directory import DataDirectory, DirectoryHistory, StartupError, stored_cluster_id
from node.storage.environment import Environment
from node.storage.errors import DamagedStore, DiskFull, ReadError, StoreError
from node.storage.log_store import LmdbStore
from node.storage.quarantine import (
    CLUSTER_LABEL_FILE,
    clear_at_risk,
    cluster_of,
    discard,
    protect_from_deletion,
    protect_if_at_risk,
    quarantine,
    quarantined,
    record_at_risk,
)
from node.storage.salvage import salvage
from node.system.restart import restart

logger = logging.getLogger(__name__)

RESYNC_INTERVAL_S_MIN = 30
"""A disk that damages a new store within this time damages the next one too."""
SAVE_MARKS_POLLS = 10
"""The peers' high-water marks are persisted once in so many polls."""
SALVAGES_PER_POLL_MAX = 16
"""Damaged entries that one poll copies or reads: each may have megabytes."""
PROGRESS_INTERVAL_S = 10
TRUST_FILE = "trust"
"""An operator makes this file in a store to have it used, although it is older than what other nodes remember."""


class ResyncTask:
    """Polled once a second: ends quarantines, salvages lost entries, and saves what a start must know of the peers."""

    def __init__(
        self,
        replicas: ReplicaSet,
        peers: Mapping[int, Peer],
        repair: EntryRepair,
        store: LmdbStore,
        records: ClusterRecords,
    ) -> None:
        self._replicas = replicas
        self._peers = peers
        self._repair = repair
        self._store = store
        self._store_directory = store.environment.path
        self._cluster_records = records
        self._salvaged: set[tuple[int, int]] = set()  # (group, index)
        self._saved_peer_marks: dict[int, int] = {}  # as persisted
        self._saved_fewest_peers = -1
        self._polls = 0
        self._is_recovering = bool(quarantined(self._store_directory)) or any(
            group.raft.recovering for group in replicas.groups.values()
        )
        self._background_job: asyncio.Future[None] | None = None
        self._unrepaired = {
            key: each for each in quarantined(self._store_directory) for key in rebuild.damaged_entries(each)
        }
        repair.former_entry = self._former_entry
        repair.on_risk_of_loss = self._on_risk_of_loss

    def poll(self, roster: Roster) -> None:
        self._polls += 1
        if self._background_job is not None and not self._background_job.done():
            return
        for key in list(islice(self._unrepaired, SALVAGES_PER_POLL_MAX)):
            if not self._lacks(*key):
                del self._unrepaired[key]
        if (
            self._is_recovering
            and not self._unrepaired
            and not (unrecovered := self._replicas.count_unrecovered())
        ):
            self._is_recovering = False
            logger.info("all %d groups of this node have recovered", len(self._replicas.groups))
            self._run_in_thread(self._end_quarantines, unrecovered)
        elif rows := self._rows_to_salvage():
            self._run_in_thread(salvage, self._store_directory, rows)
        elif (
            count := count_fewest_peers(roster, self._replicas.groups.values())
        ) != self._saved_fewest_peers:
            self._run_in_thread(self._save_fewest_peers, count)
        elif self._polls % SAVE_MARKS_POLLS == 0:
            self._run_in_thread(self._save_marks)

    def close(self) -> None:
        """Persist the final marks. No other thread may write any more."""
        self._save_marks()

    def may_have_last_copy(self) -> bool:
        """Whether no quarantined store could be deleted, even if the peers had all that they know of."""
        record = self._cluster_records.bootstrap_record
        assert record is not None
        labels = map(cluster_of, quarantined(self._store_directory))
        return bool(self._unrepaired) or record.cluster not in labels

    def discard_quarantines(self) -> None:
        """Carry out `Step.DISCARD`, unless other work is under way. Those that may have a last copy stay."""
        if self._background_job is None or self._background_job.done():
            logger.info(
                "the other nodes have passed a scrub, so the store in quarantine makes room for its successor"
            )
            self._run_in_thread(self._end_quarantines, 0)

    def _lacks(self, gid: int, index: int) -> bool:
        """Whether an entry still waits for its repair, which this read requests."""
        if (group := self._replicas.groups.get(gid)) is None:
            return False
        if index > group.applied or group.machine.is_counting:
            return True
        try:
            self._repair.entry(gid, index)
        except RepairPending:
            return True
        except KeyError:  # it is given up, or nothing in it is live
            return False
        clear_at_risk(self._store_directory, gid, index)
        return False

    def _on_risk_of_loss(self, gid: int, index: int) -> None:
        """Blocks until the record is durable: once its messages are dropped, a lost entry looks like a consumed one."""
        if (directory := self._unrepaired.get((gid, index))) is None:
            return
        group = self._replicas.groups[gid]
        if index > group.applied or group.machine.is_counting or index in group.machine.live():
            try:
                record_at_risk(directory, gid, index)
            except OSError:
                protect_from_deletion(self._store_directory)  # this needs no space

    def _former_entry(self, gid: int, index: int) -> Entry | None:
        """A recovery may replace committed entries. It also takes the labels from the quarantines."""
        record = self._cluster_records.bootstrap_record
        assert record is not None
        own = (each for each in quarantined(self._store_directory) if cluster_of(each) == record.cluster)
        return next(filter(None, (rebuild.kept_entry(each, gid, index) for each in own)), None)

    def _run_in_thread(self, work: Callable[..., None], *args: object) -> None:
        self._background_job = asyncio.get_running_loop().run_in_executor(None, work, *args)

    def _rows_to_salvage(self) -> dict[tuple[int, int], bytes]:
        """Rows of entries that are given up, or will be in some seconds, because every member lacks them."""
        unrepairable = [(each.group, each.index) for each in self._repair.overdue() if not each.away]
        new = (key for key in (*unrepairable, *self._repair.lost) if key not in self._salvaged)
        rows = {
            (group, index): self._store.view(group).raw(index)
            for group, index in islice(new, SALVAGES_PER_POLL_MAX)
        }
        self._salvaged.update(rows)
        return {key: row for key, row in rows.items() if row}

    def _end_quarantines(self, unrecovered: int) -> None:
        record = self._cluster_records.bootstrap_record
        assert record is not None
        try:
            protect_if_at_risk(self._store_directory)
        except OSError as error:
            logger.warning("the stores in quarantine are kept: %s; check the disk", error)
            return
        for directory in quarantined(self._store_directory):
            if not may_delete_quarantined(cluster_of(directory), record, unrecovered):
                logger.warning(
                    "%s is kept: it may have data that this cluster lacks; delete it if nobody needs it",
                    directory,
                )
                continue
            try:
                discard(directory)
            except StoreError as error:
                logger.warning("%s", error)

    def _save_fewest_peers(self, count: int) -> None:
        with contextlib.suppress(OSError):  # the disk alarm reports it, and the next poll retries
            save_fewest_peers(self._store_directory, count)
            self._saved_fewest_peers = count

    def _save_marks(self) -> None:
        marks = {node: peer.mark for node, peer in self._peers.items()}
        if marks != self._saved_peer_marks:
            with contextlib.suppress(DiskFull):  # the disk alarm reports it, and a later poll retries
                self._cluster_records.set_marks(marks)
                self._saved_peer_marks = marks


def directory_history_of(directory: DataDirectory) -> DirectoryHistory:
    """Find out whether the node of a directory has been a member of a cluster, whatever its store holds."""
    store = directory.path / "store"
    kept = quarantined(store)
    member_of = None
    if directory.has_identity or kept:
        member_of = directory.identity.cluster_id or next(filter(None, map(cluster_of, kept)), "")
    remedy = f"put {kept[0]} back as {store}" if kept else f"restore {store} from a backup"
    advice = (
        f"start such a node; or stop this one and {remedy}; "
        "or give the data up and empty the data directories of all nodes (docs/operations/recovery.md)"
    )
    return DirectoryHistory(member_of, advice, is_trusted=(store / TRUST_FILE).exists())


def restart_after_bus_error(file: Path, offset: int, *, is_supervised: bool) -> None:
    """Runs on the thread that has failed. The next start says what has happened, and deals with it."""
    if _drop_kept_entries(file) if file.name == rebuild.ENTRIES else record_bus_error(file.parent, offset):
        if is_supervised:  # only the main thread has this setting, and `exec` ends all other threads
            die_with_parent(os.getppid(), signal.SIGKILL)
        restart()
    else:
        logger.error("%s cannot be read, and its disk is full or takes no writes: check the disk", file)
    logging.shutdown()


def _drop_kept_entries(file: Path) -> bool:
    """Else each request of a peer would end the process. The quarantined store has them too, so it must stay."""
    try:
        fsync.remove(file.with_name(CLUSTER_LABEL_FILE))
        fsync.remove(file)
    except OSError:
        return False
    logger.warning("%s cannot be read, so this node restarts without it: check the disk", file)
    return True


def rebuild_store(
    store: Path,
    open_copy: Callable[[Path], Environment],
    roster: Roster,
    set_reason: Callable[[str], object],
    must_stop: Callable[[], bool] = lambda: False,
    *,
    free_bytes_min: int = 0,
) -> None:
    """Begin a new store with the intact parts of the one that the last process has quarantined, if there is one.

    Raises:
        StartupError: the request stays. A later start would rebuild a store that lacks the promises of this one.
        rebuild.RebuildCancelled: `must_stop` has returned True.
    """
    done_bytes, reported_s = Counter[str](), time.monotonic()

    def progress(step: str, size_bytes: int) -> None:
        nonlocal reported_s
        if must_stop():
            raise rebuild.RebuildCancelled
        done_bytes[step] += size_bytes
        if time.monotonic() - reported_s >= PROGRESS_INTERVAL_S:
            reported_s = time.monotonic()
            set_reason(f"rebuilds its damaged store ({done_bytes[step] >> 20} MiB {step}): keep it running")

    rebuild.remove_leftovers(store)
    for directory in quarantined(store):
        peer_count = fewest_peers(directory, roster)
        try:
            first = partial(first_configuration_of, roster)
            rebuilt = rebuild.rebuild(
                directory,
                store,
                open_copy,
                first,
                peer_count=peer_count,
                free_bytes_min=free_bytes_min,
                progress=progress,
            )
        except rebuild.RebuildCancelled:
            logger.info("the rebuild from %s is stopped, and begins again at the next start", directory)
            raise
        except Exception as error:  # damaged pages can cause any error, and the peers have the data
            if os.path.lexists(request := directory / rebuild.REQUEST):
                raise StartupError(f"{request} cannot be removed ({error}): check the disk") from error
            logger.info("nothing of %s is used again: %s", directory, error)
            continue
        if rebuilt is not None:
            logger.info(
                "the store is rebuilt from %s; the other nodes supply %d of its groups and %d of its entries",
                directory,
                len(rebuilt.emptied),
                len(rebuilt.damaged_entries),
            )


def resync(config: Config, damage: DamagedStore, roster: Roster) -> None:
    """Quarantine the store, and re-execute this program.

    Raises:
        StartupError: there is no other node that could help, the last time was a moment ago, or the disk refuses.
    """
    store = config.data / "store"
    if step_for_store(fewest_peers(store, roster)) is Step.GIVE_UP:
        retry = "start again when the disk works, or " if isinstance(damage, ReadError) else ""
        if roster.is_one_node:
            advice = f"no other node has a copy: {retry}restore the data directory from a backup"
        else:
            advice = (
                f"some of its shards have no other replica: {retry}restore a backup; "
                f"to give their messages up, move {store} away, start again, and run `warren recover`"
            )
        raise StartupError(f"{damage}; {advice}") from damage
    # A quarantine may bear a time from the future, if the clock was wrong then.
    recent = [
        each for each in quarantined(store) if abs(time.time() - each.stat().st_mtime) < RESYNC_INTERVAL_S_MIN
    ]
    # A rebuilt store may have inherited its damage. The limit of quarantines ends a series of those.
    if not all((each / rebuild.DAMAGED_ENTRIES).exists() for each in recent):
        raise StartupError(f"{damage}, as it was a moment ago: check the disk of {config.data}") from damage
    try:
        (store / TRUST_FILE).unlink(missing_ok=True)
        directory = quarantine(store, stored_cluster_id(config.data))
    except (OSError, StoreError) as error:
        raise StartupError(f"{damage}; {error}") from error
    rebuild.request(directory, damage)
    logger.warning("%s; this node resyncs from the other nodes, and keeps %s until then", damage, directory)
    restart()
