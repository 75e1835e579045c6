"""Keeps a node that resyncs from filling its disk, of which the store in quarantine takes a part.

It measures the room, and asks the peers for scrubs. cluster/repair/decision.py says what follows from that.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress

from cluster.multiraft.host import Host
from cluster.repair.decision import Copy, Step
from cluster.types import METADATA_GROUP
from node.management.queries import Queries
from node.runtime.resync import ResyncTask
from node.runtime.scrub.peer_scrubs import scrubs_since
from node.storage.allocation import allocated_bytes
from node.storage.disk_space import spare_bytes
from node.storage.environment import Environment
from node.storage.quarantine import quarantined

logger = logging.getLogger(__name__)

MEASURE_INTERVAL_S = 0.25
"""As for the disk alarm, which must not go off between two measurements."""
ASK_INTERVAL_S = 2
"""Between two questions to the peers. After a start, their reports of the shards' sizes come within this time."""


class RoomKeeper:
    """`wake` is `Driver.wake`."""

    def __init__(
        self,
        host: Host,
        environment: Environment,
        resync: ResyncTask,
        *,
        queries: Queries,
        free_bytes_min: int,
        wake: Callable[[], None],
    ) -> None:
        self._host = host
        self._environment = environment
        self._resync = resync
        self._queries = queries
        self._free_bytes_min = free_bytes_min
        self._wake = wake
        self._scrubbed: dict[int, Copy] = {}
        self._needs_scrubs = False

    async def run(self) -> None:
        """Ends when all replicas have recovered, or no store is in quarantine any more."""
        if not quarantined(self._environment.path):
            return
        asking = asyncio.create_task(self._ask_for_scrubs())
        try:
            while self._host.replicas.count_unrecovered() and quarantined(self._environment.path):
                # An operator may be moving the quarantined store away.
                with suppress(OSError):
                    self._review(has_room=self._has_room())
                await asyncio.sleep(MEASURE_INTERVAL_S)
            self._review(has_room=True)
        finally:
            asking.cancel()

    def _review(self, *, has_room: bool) -> None:
        repair, may_be_last_copy = self._host.store_repair, self._resync.may_have_last_copy()
        was_waiting = repair.awaits_room
        step = repair.review_quarantine(
            self._host.roster, self._scrubbed, has_room=has_room, may_be_last_copy=may_be_last_copy
        )
        self._needs_scrubs = step is Step.AWAIT_ROOM and not may_be_last_copy
        if step is Step.DISCARD:
            self._resync.discard_quarantines()
            self._scrubbed = {}
        if repair.awaits_room and not was_waiting:
            fate = "is kept" if may_be_last_copy else "is deleted once the other nodes have passed a scrub"
            logger.warning(
                "the disk has no room for this node's data beside the store in quarantine, which %s: "
                "until then, or until you add space, the node copies no large shard",
                fate,
            )
        elif was_waiting and not repair.awaits_room:
            self._wake()

    def _has_room(self) -> bool:
        """What the new store has allocated is its own to use."""
        store = self._environment.path
        whole_bytes = max(self._expected_bytes(), self._environment.space.used_bytes)
        missing_bytes = whole_bytes - allocated_bytes(store / "data.mdb")
        return missing_bytes <= spare_bytes(store, self._free_bytes_min)

    def _expected_bytes(self) -> int:
        """What the new store will hold. Until all leaders have told their sizes, that is as much as the old one."""
        host, usage = self._host, self._host.membership.lifecycle.usage
        unrecovered = host.replicas.leaders_of_unrecovered()
        sizes = [
            usage.stored_at_leader.get(gid) if gid in unrecovered else usage.stored.get(gid, 0)
            for gid, placement in enumerate(host.roster.placements)
            if gid != METADATA_GROUP and host.node in placement.voters
        ]
        known_bytes = sum(filter(None, sizes))
        if None not in sizes:
            return known_bytes
        files = [each / "data.mdb" for each in quarantined(self._environment.path)]
        return max([known_bytes, *[allocated_bytes(file) for file in files if file.exists()]])

    async def _ask_for_scrubs(self) -> None:
        since_s = time.monotonic()
        while True:
            await asyncio.sleep(ASK_INTERVAL_S)
            answers = await scrubs_since(self._host, self._queries, since_s) if self._needs_scrubs else {}
            self._scrubbed = {node: copy for node, (copy, _) in answers.items()}
