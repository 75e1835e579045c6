"""What a node does with a store that it cannot trust: it sets the store aside and begins anew with an empty one.

The other nodes then give it back what it lacks (docs/adr/0027-disks-heal.md).
"""

import asyncio
import logging
import os
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NoReturn

from cluster.balance import Peer
from cluster.group import Group
from node.config import Config
from node.startup import StartupError
from node.store.errors import DamagedStore
from node.store.quarantine import place_aside, remove_set_aside, set_aside
from node.store.relations import Relations

logger = logging.getLogger(__name__)

AGAIN_S_MIN = 30
"""A disk that damages a new store within this time damages the next one too."""
REMEMBER_LOOKS = 10
"""So many looks lie between two times at which what is remembered of other nodes is written down."""


class Healing:
    """Looks, about once a second, after what may have to heal: this node's store, and those of others.

    Args:
        groups: the node's.
        store: path of its store.
        relations: where the marks of the other nodes' stores are written down.
        peers: the other nodes as the host knows them.
    """

    def __init__(
        self, groups: Mapping[int, Group], store: Path, relations: Relations, peers: Mapping[int, Peer]
    ) -> None:
        self._groups = groups
        self._path = store
        self._relations = relations
        self._peers = peers
        self._marks: dict[int, int] = {}  # as written down
        self._looks = 0
        self._is_ill = place_aside(store).exists() or self._in_doubt > 0
        self._work: asyncio.Future[None] | None = None

    def look(self) -> None:
        """Delete the store that was set aside once every group is whole; write down what is new of other nodes."""
        self._looks += 1
        if self._work is not None and not self._work.done():
            return
        if self._is_ill and not self._in_doubt:
            self._is_ill = False
            logger.info("all %d groups of this node are whole", len(self._groups))
            self._begin(remove_set_aside, self._path)
        elif self._looks % REMEMBER_LOOKS == 0:
            self._begin(self._remember)

    @property
    def _in_doubt(self) -> int:
        return sum(group.raft.in_doubt for group in self._groups.values())

    def close(self) -> None:
        """Write down the last of it, when no other thread writes any more."""
        self._remember()

    def _begin(self, work: Callable[..., None], *args: object) -> None:
        self._work = asyncio.get_running_loop().run_in_executor(None, work, *args)

    def _remember(self) -> None:
        marks = {node: peer.mark for node, peer in self._peers.items()}
        if marks != self._marks:
            self._relations.remember(marks)
            self._marks = marks


def begin_anew(config: Config, damage: DamagedStore) -> NoReturn:
    """Set the store aside, and start this program again in the same process.

    Raises:
        StartupError: there is no other node that could help, or the last time was a moment ago.
    """
    if len(config.members) == 1:
        raise StartupError(
            f"{damage}; no other node has a copy: restore the data directory from a backup"
        ) from damage
    store = config.data / "store"
    if _was_set_aside_just_now(store):
        raise StartupError(f"{damage}, as it was a moment ago: look at the disk of {config.data}") from damage
    logger.warning("%s; this node begins anew with what the other nodes have", damage)
    set_aside(store)
    logging.shutdown()
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 - the very same command


def _was_set_aside_just_now(store: Path) -> bool:
    try:
        return time.time() - place_aside(store).stat().st_mtime < AGAIN_S_MIN
    except FileNotFoundError:
        return False
