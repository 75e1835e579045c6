"""What a node does with a store that it cannot trust: it quarantines the store and begins anew with an empty one.

The other nodes then give it back what it lacks. If they cannot, an operator can put the store back (ADR 27).
"""

import asyncio
import contextlib
import logging
import os
import sys
import time
from collections.abc import Callable
from itertools import islice
from typing import NoReturn

from cluster.host import Host
from cluster.membership.bootstrap import is_replaced
from node.config.settings import Config
from node.storage.cluster_records import ClusterRecords
from node.storage.data_directory import DataDirectory, DirectoryHistory, StartupError, stored_cluster_id
from node.storage.errors import DamagedStore, DiskFull, StoreError
from node.storage.log_store import LmdbStore
from node.storage.quarantine import cluster_of, discard, quarantine, quarantined
from node.storage.salvage import salvage

logger = logging.getLogger(__name__)

AGAIN_S_MIN = 30
"""A disk that damages a new store within this time damages the next one too."""
REMEMBER_LOOKS = 10
"""So many looks lie between two times at which what is remembered of other nodes is written down."""
SALVAGED_MAX = 16
"""Damaged entries that one look copies: each may have megabytes."""
TRUST = "trust"
"""An operator makes this file in a store to have it used, although it is older than what other nodes remember."""


class Recovery:
    """Looks, about once a second, after what may have to heal: this node's store, and those of others.

    Args:
        host, store: the node's.
        relations: where the marks of the other nodes' stores are written down.
    """

    def __init__(self, host: Host, store: LmdbStore, relations: ClusterRecords) -> None:
        self._groups = host.groups
        self._peers = host.peers
        self._mending = host.repair
        self._store = store
        self._path = store.environment.path
        self._relations = relations
        self._salvaged: set[tuple[int, int]] = set()  # (group, index)
        self._marks: dict[int, int] = {}  # as written down
        self._looks = 0
        self._is_ill = bool(quarantined(self._path)) or self._in_doubt > 0
        self._work: asyncio.Future[None] | None = None

    def poll(self) -> None:
        """Delete quarantined stores once every group is whole; write down what is new of other nodes."""
        self._looks += 1
        if self._work is not None and not self._work.done():
            return
        if self._is_ill and not self._in_doubt:
            self._is_ill = False
            logger.info("all %d groups of this node are whole", len(self._groups))
            self._begin(self._end_quarantines)
        elif rows := self._rows_to_salvage():
            self._begin(salvage, self._path, rows)
        elif self._looks % REMEMBER_LOOKS == 0:
            self._begin(self._remember)

    @property
    def _in_doubt(self) -> int:
        return sum(group.raft.recovering for group in self._groups.values())

    def close(self) -> None:
        """Write down the last of it, when no other thread writes any more."""
        self._remember()

    def _begin(self, work: Callable[..., None], *args: object) -> None:
        self._work = asyncio.get_running_loop().run_in_executor(None, work, *args)

    def _rows_to_salvage(self) -> dict[tuple[int, int], bytes]:
        """Rows of entries that are given up, or will be in some seconds, because every member lacks them."""
        hopeless = [(each.group, each.index) for each in self._mending.overdue() if not each.away]
        new = (key for key in (*hopeless, *self._mending.lost) if key not in self._salvaged)
        rows = {
            (group, index): self._store.view(group).raw(index) for group, index in islice(new, SALVAGED_MAX)
        }
        self._salvaged.update(rows)
        return {key: row for key, row in rows.items() if row}

    def _end_quarantines(self) -> None:
        founding = self._relations.bootstrap_record
        assert founding is not None
        for place in quarantined(self._path):
            if not is_replaced(cluster_of(place), founding, self._in_doubt):
                logger.warning(
                    "%s is kept: it may be of another cluster; delete it if nobody needs it", place
                )
                continue
            try:
                discard(place)
            except StoreError as error:
                logger.warning("%s", error)

    def _remember(self) -> None:
        marks = {node: peer.mark for node, peer in self._peers.items()}
        if marks != self._marks:
            with contextlib.suppress(DiskFull):  # the disk alarm says so, and the next time they are written
                self._relations.remember(marks)
                self._marks = marks


def history_of(directory: DataDirectory) -> DirectoryHistory:
    """Find out whether the node of a directory has been a member of a cluster, whatever its store holds."""
    store = directory.path / "store"
    kept = quarantined(store)
    member_of = None
    if directory.has_identity or kept:
        member_of = directory.identity.cluster_id or next(filter(None, map(cluster_of, kept)), "")
    way_back = f"put {kept[0]} back as {store}" if kept else f"restore {store} from a backup"
    advice = (
        f"start such a node; or stop this one and {way_back}; "
        "or give the data up and empty the data directories of all nodes (docs/operations/recovery.md)"
    )
    return DirectoryHistory(member_of, advice, is_trusted=(store / TRUST).exists())


def resync(config: Config, damage: DamagedStore) -> NoReturn:
    """Quarantine the store, and start this program again in the same process.

    Raises:
        StartupError: there is no other node that could help, the last time was a moment ago, or the disk refuses.
    """
    if len(config.members) == 1:
        raise StartupError(
            f"{damage}; no other node has a copy: restore the data directory from a backup"
        ) from damage
    store = config.data / "store"
    if any(time.time() - place.stat().st_mtime < AGAIN_S_MIN for place in quarantined(store)):
        raise StartupError(f"{damage}, as it was a moment ago: look at the disk of {config.data}") from damage
    try:
        (store / TRUST).unlink(missing_ok=True)
        place = quarantine(store, stored_cluster_id(config.data))
    except (OSError, StoreError) as error:
        raise StartupError(f"{damage}; {error}") from error
    logger.warning(
        "%s; this node begins anew with what the other nodes have, and keeps %s until then", damage, place
    )
    logging.shutdown()
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 - the very same command
