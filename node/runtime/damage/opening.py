"""Opens a node's store, and checks all of it first if it has failed or crashed a process.

A process restarts for that check only if it has not made one itself, so no error restarts a node again and again.

The fewer peers its groups have, the more a node does to keep a replica. With one, it corrects flipped bits, because
that peer is no majority that could refill the replica. With none, it also keeps what remains (sole_copy.py).
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from cluster.repair.decision import PEERS_FOR_MAJORITY_MIN, Extent, Step
from cluster.repair.start import step_for_store
from cluster.roster import Roster
from node.runtime.damage import sole_copy
from node.runtime.damage.fewest_peers import fewest_peers
from node.storage import bit_flips, fsync
from node.storage.crash_marker import has_crashed
from node.storage.environment import Environment
from node.storage.errors import (
    ConfinedDamage,
    DamagedStore,
    OutdatedStore,
    ReadError,
    StoreError,
    SuspectStore,
    UnexplainedError,
    as_store_error,
    damaged,
)
from node.storage.journal.journal import SEGMENT_BYTES
from node.storage.lmdb.row_checks import has_entries
from node.storage.lmdb.structure import BrokenStructure
from node.storage.log_store import CACHE_BYTES_MAX, LmdbStore
from node.storage.rebuild import RebuildCancelled

logger = logging.getLogger(__name__)

CHECK_FILE = "check"
"""In a store: the next start checks all of it."""
OUTDATED = b"outdated"
"""In `CHECK_FILE`: a peer remembers more of the store than it holds."""


class StoreOpener:
    def __init__(
        self,
        store: Path,
        open_environment: Callable[[Path], Environment],
        *,
        cache_bytes_max: int = CACHE_BYTES_MAX,
        segment_bytes: int = SEGMENT_BYTES,
        free_bytes_min: int = 0,
    ) -> None:
        self._free_bytes_min = free_bytes_min
        self._store = store
        self._open_environment = open_environment
        self._cache_bytes_max = cache_bytes_max
        self._segment_bytes = segment_bytes
        self._has_checked = self._has_passed = False

    def open(
        self,
        roster: Roster,
        set_reason: Callable[[str], object] = lambda _: None,
        must_stop: Callable[[], bool] = lambda: False,
    ) -> LmdbStore:
        """Raises DamagedStore if only the peers or a backup can help, any other StoreError, or RebuildCancelled."""
        is_reported = self._has_checked

        def poll() -> None:
            nonlocal is_reported
            if must_stop():
                raise RebuildCancelled
            if self._has_checked and not is_reported:
                is_reported = True
                set_reason("checks its store for damage: keep it running")

        try:
            opened = self._open_or_check(roster, poll)
            if (self._store / sole_copy.NOTICE_FILE).exists():
                with _inspecting(opened.environment) as environment:
                    sole_copy.take_notice(environment, roster, poll)
                return self._open()
            return opened
        except OSError as error:
            raise as_store_error(error, self._store) from error

    def request_check(self, error: StoreError, roster: Roster) -> bool:
        """Have the next start check the store, if that may cure an error. Returns whether to restart for it now.

        Raises:
            StoreError: the store has failed although it has passed a check in this process.
        """
        peer_count = fewest_peers(self._store, roster)
        is_outdated = isinstance(error, OutdatedStore) and not roster.is_one_node
        # Only a check finds a flipped bit, and only `sole_copy` keeps a replica that has no peer.
        may_be_bit = isinstance(error, SuspectStore | BrokenStructure | ConfinedDamage)
        has_nothing_to_find = not may_be_bit or (self._has_passed and isinstance(error, DamagedStore))
        if (has_nothing_to_find and not _is_sole_copy(peer_count)) or not _needs_check(error, peer_count):
            return False
        try:
            fsync.write(self._store / CHECK_FILE, OUTDATED if is_outdated else b"")
        except OSError:
            return False
        if is_outdated:
            logger.warning("%s; this node restarts to keep what it can of its store", error)
            return True
        if self._has_passed:
            raise StoreError(
                f"{error}, although the store has passed a check at this start: check the disk and the memory, "
                "and start again for a new check; if the same error returns, report it as a bug"
            ) from error
        if not self._has_checked:
            logger.warning("%s; this node restarts to check its store", error)
        return not self._has_checked

    def _open_or_check(self, roster: Roster, poll: bit_flips.Poll) -> LmdbStore:
        store, file = self._store, self._store / "data.mdb"
        sole_copy.finish_replacement(store)
        if not (file.exists() and file.stat().st_size):
            return self._open()
        peer_count, is_requested = fewest_peers(store, roster), (store / CHECK_FILE).exists()
        if not (is_requested or has_crashed(store)):
            try:
                # Before the replay, which would write beside a row whose key has changed.
                if _corrects_values(peer_count):
                    bit_flips.correct_rows(store, poll, is_thorough=False)
                return self._open()
            except StoreError as error:
                if not _needs_check(error, peer_count):
                    raise
                logger.warning("%s; this node checks its store", error)
        self._has_checked = True
        if not is_requested:
            with suppress(
                OSError
            ):  # the store may open although its check is interrupted, or ends with a refusal
                fsync.write(store / CHECK_FILE, b"")
        if _is_sole_copy(peer_count):
            opened = self._check_sole_copy(roster, poll)
        else:
            opened = self._check_replica(peer_count, poll)
        fsync.remove(store / CHECK_FILE)
        self._has_passed = True
        return opened

    def _check_replica(self, peer_count: int, poll: bit_flips.Poll) -> LmdbStore:
        """Damaged entries are repaired while the node serves, unless they keep the store from opening."""
        bit_flips.correct_structure(self._store, poll)
        if _corrects_values(peer_count):
            self._correct_values(poll)
        tables = bit_flips.damaged_tables(self._store, poll)
        extent = Extent.ENTRY if all(map(has_entries, tables)) else Extent.REPLICA
        try:
            if step_for_store(peer_count, extent) is Step.FETCH:
                return self._open()
        except UnexplainedError as error:
            if not tables:
                raise StoreError(
                    f"{error}, but no page or row is damaged: report this as a bug; "
                    f"while all other nodes serve, move {self._store} away to have it copied from them"
                ) from error
        names = b", ".join(tables).decode(errors="replace")
        raise damaged(self._store, f"rows of these tables have changed: {names}", ConfinedDamage)

    def _check_sole_copy(self, roster: Roster, poll: bit_flips.Poll) -> LmdbStore:
        store = self._store
        try:
            bit_flips.correct_structure(store, poll)
            self._correct_values(poll)
            if (store / CHECK_FILE).exists() and (store / CHECK_FILE).read_bytes() == OUTDATED:
                raise damaged(store, "it is older than what the other nodes remember", OutdatedStore)
            with _inspecting(self._open().environment) as environment:
                sole_copy.check_replayable(environment, poll)
        except (DamagedStore, UnexplainedError) as damage:
            if isinstance(damage, ReadError) or (isinstance(damage, BrokenStructure) and damage.is_ambiguous):
                raise
            sole_copy.keep_remains(
                store,
                damage,
                roster,
                self._open_environment,
                segment_bytes=self._segment_bytes,
                free_bytes_min=self._free_bytes_min,
                poll=poll,
            )
        return self._open()

    def _correct_values(self, poll: bit_flips.Poll) -> None:
        bit_flips.correct_rows(self._store, poll, is_thorough=True)
        with _inspecting(self._open_environment(self._store)) as environment:
            bit_flips.correct_journal(self._store, environment.uuid.encode(), environment.mark, poll)

    def _open(self) -> LmdbStore:
        return LmdbStore(self._open_environment(self._store), self._cache_bytes_max)


@contextmanager
def _inspecting(environment: Environment) -> Iterator[Environment]:
    """Earlier crashes still count afterwards, or a store that passes its check could crash for ever."""
    try:
        yield environment
    finally:
        environment.close(forgets_crashes=False)


def _needs_check(error: StoreError, peer_count: int) -> bool:
    """Enough peers cure any other damage. What cannot be read may well be intact, so nothing is given up for that."""
    if isinstance(error, SuspectStore | BrokenStructure):
        return True
    return (
        isinstance(error, DamagedStore) and not isinstance(error, ReadError) and _corrects_values(peer_count)
    )


def _corrects_values(peer_count: int) -> bool:
    return peer_count < PEERS_FOR_MAJORITY_MIN


def _is_sole_copy(peer_count: int) -> bool:
    """Whether some group has no other voter."""
    return step_for_store(peer_count) is Step.GIVE_UP
