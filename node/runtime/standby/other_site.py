"""What a member does about the site in `standby_of`: it retires a predecessor, and makes way for a successor.

A member leaves its cluster if three things hold: the other site's predecessor is this member's cluster, the switch was
planned, and the member knows of no clearing of that retirement. None of them needs its peers, so nodes may leave
together, one by one, or after they have missed the switch. A node that is down during two switches finds no successor
that names its cluster. It keeps its data, and can join only with an empty data directory.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import NamedTuple

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.sites import Predecessor
from node.config.settings import Config
from node.core import NodeCore
from node.management.administration import Administration
from node.management.interfaces import WarningStatus
from node.runtime.discovery import pause
from node.runtime.standby.primary_client import Json, PrimaryClient, PrimaryError
from node.storage.site_record import begin_leaving

logger = logging.getLogger(__name__)

POLL_MS = 2_000
"""While the node serves nobody, or its predecessor is not retired."""
POLLS_PER_STATUS_CHECK = 30
"""Otherwise it asks once in so many polls, for its status alone."""
ABSENT_POLLS_MAX = 30
"""If another cluster answers so many times in a row, the predecessor has gone."""


class _RunningNode(NamedTuple):
    core: NodeCore
    administration: Administration


class OtherSite:
    """Args:
    cluster_id: returns that of this node; empty while it has none.
    is_stranded: returns whether the node waits in its start for a cluster that may never answer again.
    on_leave: ends the process. The next one sets the data aside.
    """

    def __init__(
        self,
        config: Config,
        client: PrimaryClient,
        *,
        cluster_id: Callable[[], str],
        is_stranded: Callable[[], bool],
        on_leave: Callable[[], None],
    ) -> None:
        self._config = config
        self._client = client
        self._cluster_id = cluster_id
        self._needs_peer_to_start = is_stranded
        self._on_leave = on_leave
        self._running_node: _RunningNode | None = None
        self._is_due = asyncio.Event()
        self._polls = self._absent_polls = 0
        self._warning = ""

    def attach(self, core: NodeCore, administration: Administration) -> None:
        """The node runs, and calls `poll` from now on."""
        self._running_node = _RunningNode(core, administration)
        self._is_due.set()

    def poll(self) -> None:
        assert self._running_node is not None
        core, self._polls = self._running_node.core, self._polls + 1
        standbys = core.metadata.standbys
        # A node that was away during the switch knows of no retirement, and finds its peers gone.
        if standbys.retirement is not None or not core.host.groups[METADATA_GROUP].leader:
            self._is_due.set()
        elif standbys.predecessor is None:
            if self._polls % POLLS_PER_STATUS_CHECK == 0:
                self._is_due.set()
        elif not standbys.predecessor.is_retired or self._warning:
            self._is_due.set()

    def warnings(self) -> list[WarningStatus]:
        return [WarningStatus("standby_of", self._warning)] if self._warning else []

    async def run(self) -> None:
        while True:
            await (self._is_due.wait() if self._running_node else pause(self._is_due, POLL_MS / 1000))
            self._is_due.clear()
            if (self._running_node or self._needs_peer_to_start()) and await self.check():
                self._on_leave()
                return

    async def check(self) -> bool:
        """Ask the other site once. True: this node leaves its cluster."""
        standbys = self._running_node.core.metadata.standbys if self._running_node else None
        own = standbys.predecessor if standbys is not None else None
        # The setting is void after a promotion, which a node that is catching up may not know of yet.
        is_void = own is not None or self._is_catching_up
        try:
            site = await self._client.site()
        except PrimaryError as error:
            self._absent_polls = 0
            self._warn("" if is_void else f"this cluster has data, so it is no standby; and {error}")
            return False
        if own is not None and not own.is_retired:
            await self._retire_old_primary(own, site)
        theirs, cluster_id = site["predecessor"], self._cluster_id()
        if theirs is not None and cluster_id and theirs["cluster_id"] == cluster_id:
            return await self._yield_to_successor(theirs)
        is_paired = is_void or (site.get("following") or {}).get("primary_cluster_id") in ("", cluster_id)
        self._warn(
            ""
            if is_paired
            else f"this cluster has data, and {self._client.url} has not taken over from it, so it is no standby: "
            "to make it one, stop all its nodes and empty their data directories"
        )
        return False

    @property
    def _is_catching_up(self) -> bool:
        return (
            self._running_node is None or self._running_node.core.host.groups[METADATA_GROUP].raft.recovering
        )

    async def _yield_to_successor(self, predecessor: Json) -> bool:
        """The other site has taken over from this cluster."""
        url = self._client.url
        if not predecessor["is_planned"]:
            self._warn(
                f"{url} has taken over by a forced switch, so this cluster may have messages that nobody else has: "
                "back it up; then stop all its nodes and empty their data directories, to make it a standby"
            )
            return False
        if self._running_node is not None:
            await (
                self._running_node.administration.read_barrier()
            )  # a majority, if there still is one, may know more
            if self._running_node.core.metadata.standbys.was_retirement_cleared(predecessor["retirement_id"]):
                self._warn(
                    f"{url} has taken over, but this cluster was put into service again, so there are two primaries: "
                    "back one up; then stop all its nodes and empty their data directories, to make it a standby"
                )
                return False
        try:
            await asyncio.to_thread(begin_leaving, self._config.data, self._cluster_id())
        except OSError as error:
            self._warn(f"{url} has taken over, but this node cannot become its standby: {error}")
            return False
        logger.warning("%s has taken over by a planned switch: this node restarts as its standby", url)
        return True

    async def _retire_old_primary(self, predecessor: Predecessor, site: Json) -> None:
        """After a forced switch."""
        assert self._running_node is not None
        if site["cluster_id"] == predecessor.cluster_id:
            self._absent_polls = 0
            request = {
                "successor": self._client.name,
                "cluster_id": predecessor.cluster_id,
                "is_forced": True,
            }
            try:
                await self._client.put("/retirement", request)
            except PrimaryError:
                return
            logger.warning("the old primary at %s is retired now", self._client.url)
        else:
            self._absent_polls += 1
            if self._absent_polls < ABSENT_POLLS_MAX:
                return
        self._running_node.administration.send(changes.note_predecessor_retired(0))

    def _warn(self, text: str) -> None:
        if text and text != self._warning:
            logger.warning("standby_of: %s", text)
        self._warning = text
