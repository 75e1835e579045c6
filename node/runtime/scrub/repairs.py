"""Repairs what the scrubber has found in the store of a serving node.

A file of the WAL is flushed and filled anew. All else goes to cluster/repair/, which decides on it. This module adds
what only the shell knows: whether a repair has reached the disk, and the scrubs of the peers.
"""

import asyncio
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Executor

from cluster.multiraft.host import Host
from cluster.repair.decision import Copy, Step
from node.management.queries import Queries
from node.runtime.scrub.peer_scrubs import scrubs_since
from node.storage.environment import Environment
from node.storage.errors import ConfinedDamage, DamagedStore
from node.storage.quarantine import quarantined
from node.storage.scrub.segments import SEGMENT_NAMES
from node.storage.scrub.state import Damage, DamageKind
from node.storage.writer import Writer

ORPHAN_DAMAGE_S_MAX = 600
"""A damaged entry that no group needs is soon trimmed. One that stays may be a needed one whose key has changed."""
REWRITES_MAX = 3
"""A damaged row that outlasts so many rewrites of its replica needs a rebuild."""
REWRITE_INTERVAL_S = 20
"""The time that a rewrite has to reach LMDB."""
ENTRY_PAUSE_S = 0.01
"""Between the repairs of two entries, each of which may have megabytes."""


class NodeRepairs:
    """`attempt` is the scrubber's `Repair`. `wake` is `Driver.wake`.

    Attributes:
        verdict: the error with which the node gives up its store once the peers agree. It decides what is kept.
    """

    def __init__(
        self,
        host: Host,
        environment: Environment,
        writer: Writer,
        *,
        queries: Queries,
        thread: Executor,
        wake: Callable[[], None],
    ) -> None:
        self._host = host
        self._environment = environment
        self._writer = writer
        self._queries = queries
        self._thread = thread
        self._wake = wake
        self.verdict: type[DamagedStore] = DamagedStore
        self._orphan_damage_since_s: dict[Damage, float] = {}  # since when
        self._rewrites_s: dict[Damage, list[float]] = {}  # when each was requested
        self._peer_scrubs_since_s: float | None = None  # a peer's pass counts if it has begun later

    async def attempt(self, damages: Sequence[Damage]) -> str:
        segments = [SEGMENT_NAMES.index(each.part) for each in damages if each.harm is DamageKind.SEGMENT]
        may_write = all(each.harm is not DamageKind.FILE for each in damages)
        await self._blank_journal_segment(segments[0] if segments and may_write else None)
        lasting = [each for each in damages if each.harm in (DamageKind.ROW, DamageKind.FILE)]
        if may_write:
            await self._rewrite_entries([each for each in damages if each.harm is DamageKind.ENTRY])
            lasting = self._rewrite_rows(lasting)
            if len(lasting) < len(damages) and not self._environment.space.stalled:
                self._writer.flush_soon()  # the scrubber looks for the repairs in LMDB
        lasting += [
            each
            for each, since_s in self._orphan_damage_since_s.items()
            if time.monotonic() - since_s > ORPHAN_DAMAGE_S_MAX
        ]
        self._host.health.set_damaged(is_damaged=bool(lasting))
        if lasting:
            return await self._request_resync(lasting[0])
        self._peer_scrubs_since_s = None
        if segments or self._rewrites_s:
            return "the repair waits for a flush: make sure that the disk has space"
        return (
            "no other node has given an intact copy so far: start any that are down, "
            "or else restore a backup, or let consumers skip these messages"
        )

    async def _blank_journal_segment(self, segment: int | None) -> None:
        journal = self._environment.journal
        if journal.withhold(segment) and segment is not None:
            await asyncio.get_running_loop().run_in_executor(self._thread, journal.blank, segment)
            journal.withhold(None)

    async def _rewrite_entries(self, entries: Sequence[Damage]) -> None:
        strays = {}
        for damage in entries:
            self._wake()
            self._host.idle_mode.note_activity()
            if not self._host.repair.rewrite(*damage.entry):
                strays[damage] = self._orphan_damage_since_s.get(damage, time.monotonic())
            await asyncio.sleep(ENTRY_PAUSE_S)
        self._orphan_damage_since_s = strays

    def _rewrite_rows(self, rows: Sequence[Damage]) -> list[Damage]:
        """Returns those that no rewrite removes."""
        self._rewrites_s = {each: self._rewrites_s.get(each, []) for each in rows}
        groups, now_s, lasting = self._host.groups, time.monotonic(), []
        waiting = {gid for gid, group in groups.items() if group.compactor.is_damaged}
        for damage, times_s in self._rewrites_s.items():
            group = groups.get(damage.checkpoint_group)
            if group is None:
                lasting.append(damage)
            elif group.id in waiting or self._environment.space.stalled:
                times_s[-1:] = [now_s]
            elif not times_s or now_s - times_s[-1] >= REWRITE_INTERVAL_S:
                if len(times_s) >= REWRITES_MAX:
                    lasting.append(damage)
                    continue
                times_s.append(now_s)
                self._wake()
                group.compactor.note_damage()
        return lasting

    async def _request_resync(self, damage: Damage) -> str:
        if obstacle := self._own_resync_blocker() or await self._ask_peers_for_resync(damage):
            return f"this node serves, but may fail or not start again, and {obstacle}"
        return "this node rebuilds its store as soon as all others agree: keep them running"

    def _own_resync_blocker(self) -> str | None:
        step = self._host.store_repair.step_for_store(dict.fromkeys(self._host.peers, Copy.INTACT))
        if step is Step.WAIT:
            self._peer_scrubs_since_s = None
            return (
                "the cluster cannot do without it during a rebuild: start any nodes that are down, "
                "or else move the messages to another cluster, or restore a backup"
            )
        if kept := quarantined(self._environment.path):
            return (
                f"an earlier store is still in quarantine: check the disk, and delete {kept[0]} if it stays"
            )
        if step is Step.AWAIT_ROOM:
            return "its disk has no room for a rebuild: add space, or replace the node"
        return None

    async def _ask_peers_for_resync(self, damage: Damage) -> str | None:
        """Returns what stands in the way."""
        since_s = self._peer_scrubs_since_s = self._peer_scrubs_since_s or time.monotonic()
        answers = await scrubs_since(self._host, self._queries, since_s)
        if obstacle := self._own_resync_blocker():
            return obstacle
        self._wake()
        self._host.idle_mode.note_activity()
        # With another reason, a replica may have diverged, which no checksum of a row shows.
        is_only_reason = not self._host.consistency_check.resync_lock.reason
        scrubbed = {node: copy for node, (copy, _) in answers.items()}
        if not self._host.store_repair.request_rebuild(
            f"the scrub has found damage in {damage.text}", scrubbed
        ):
            texts = [
                text
                for kind in (Copy.UNKNOWN, Copy.DAMAGED)
                for copy, text in answers.values()
                if copy is kind
            ]
            return texts[0] if texts else "it is rebuilt once all other nodes have their data: wait for that"
        if is_only_reason and damage not in self._orphan_damage_since_s:  # a copy would have that one again
            self.verdict = ConfinedDamage
        return None
