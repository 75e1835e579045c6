"""Lets `warren drain` learn its outcome from a node that is itself being drained.

Such a node ends once it is removed, and to the command that looks like a crash. So while a command polls it, the node
leaves after the others that the command waits for, and ends only when it has answered once more.
"""

import asyncio
from collections.abc import Collection
from contextlib import suppress

from cluster.cluster_time import Clock
from cluster.membership.manager import MembershipManager
from cluster.roster import State

WATCH_S = 5.0
"""A command that has not polled for so long has gone."""
YIELD_MS_MAX = 10_000
"""How long it waits for nodes that have only their clients left. They may be waiting for this node in turn."""
LINGER_S = 1.0
"""After the answer: other commands poll too, and one may run in this node's container."""


class DrainWatch:
    def __init__(self, membership: MembershipManager, clock: Clock) -> None:
        self._membership = membership
        self._clock = clock
        self._expiry: asyncio.TimerHandle | None = None
        self._yields_until_ms = 0
        self._answered = asyncio.Event()

    def note_poll(self, draining: Collection[int]) -> None:
        """A command that waits for the removal of these members is told the present roster."""
        if self._membership.node not in draining:
            return
        membership, roster = self._membership, self._membership.roster
        others = [
            roster.members[n] for n in roster.ids(State.LEAVING) if n in draining and n != membership.node
        ]
        if self._expiry is None or any(membership.lifecycle.groups_holding(roster, each) for each in others):
            self._yields_until_ms = self._clock.now_ms + YIELD_MS_MAX
        membership.leaves_last = bool(others) and self._clock.now_ms < self._yields_until_ms
        if self._expiry is not None:
            self._expiry.cancel()
        self._expiry = asyncio.get_running_loop().call_later(WATCH_S, self._expire)
        if membership.member is None:
            self._answered.set()

    def _expire(self) -> None:
        self._expiry, self._membership.leaves_last = None, False

    async def wait_until_answered(self) -> None:
        """Call this before the HTTP port closes."""
        if self._expiry is not None and self._membership.member is None:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._answered.wait(), WATCH_S)
                await asyncio.sleep(LINGER_S)
