"""Makes the shell of a running node follow the roster, and serves the nodes that ask for admission."""

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from itertools import count

from cluster.backoff import Backoff
from cluster.membership.manager import MembershipManager
from cluster.membership.peer import Peer
from cluster.membership.roster_changes import ChangeRefused
from cluster.membership.roster_requests import Outcome
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.replication.group import Group
from cluster.roster import Profile, Roster
from cluster.transport.network import Network
from cluster.transport.seeds import ADMISSION_TIMEOUT_S, Answers, Seeds
from node.runtime.local_roster import LocalRoster
from node.runtime.monitor import log_roster_change

POLL_MS = 1_000
INQUIRY_MS_MAX = 16 * POLL_MS
"""The longest backoff between two inquiries at the seeds, while the same links stay down."""
COMMIT_TIMEOUT_S = ADMISSION_TIMEOUT_S / 2


class RosterFollower:
    """Args:
    adopt: hands a roster to the core.
    on_change: is called with each new roster, after the links follow it.
    """

    def __init__(
        self,
        local: LocalRoster,
        membership: MembershipManager,
        peers: Mapping[int, Peer],
        network: Network,
        *,
        adopt: Callable[[Roster], None],
        on_change: Callable[[Roster], None],
    ) -> None:
        self._local = local
        self._membership = membership
        self._peers = peers
        self._network = network
        self._adopt = adopt
        self._on_change = on_change
        self._current_roster: Roster | None = None
        self._save_future: asyncio.Future[None] | None = None

    def adopt(self, roster: Roster) -> None:
        """Take a roster from a peer. The links follow at once, because that peer may be a member only by this one."""
        self._adopt(roster)
        self.follow()

    def announce(self, node: int, address: str) -> None:
        self._local.announce(node, address)
        self._network.set_peers(self._local.peers)

    def follow(self) -> None:
        """Go by the roster of the core."""
        local, roster = self._local, self._membership.roster
        if roster is not self._current_roster:
            log_roster_change(self._current_roster or roster, roster)
            self._current_roster = local.roster = roster
            self._network.set_peers({} if local.is_removed else local.peers)
            self._save()
            self._on_change(roster)

    async def run(self, seeds: Seeds) -> None:
        """Retry what could not be saved. While a link is down, ask the seeds for a newer roster and for addresses."""
        down: list[int] = []
        backoff = Backoff(POLL_MS, INQUIRY_MS_MAX)
        for polled_ms in count(step=POLL_MS):
            await asyncio.sleep(POLL_MS / 1000)
            self._save()
            before, down = down, [node for node, peer in self._peers.items() if not peer.up]
            if down != before:
                backoff.reset()
                backoff.start(polled_ms)
            if down and backoff.is_due(polled_ms):
                backoff.start(polled_ms)
                self._learn_from_seeds(
                    await seeds.inquire(self._local.addresses.seeds(self._membership.roster))
                )

    async def close(self) -> None:
        if self._save_future is not None:
            await self._save_future
        if not self._local.is_saved:
            self._local.save()

    def _learn_from_seeds(self, answers: Answers) -> None:
        if self._local.learn(answers):
            self.adopt(self._local.roster)
            self._network.set_peers(self._local.peers)

    def _save(self) -> None:
        if self._local.roster.generation > self._local.saved_generation:
            self._local.save()  # before any write that follows from it: it fences the nodes that a recovery gave up
        elif not self._local.is_saved and (self._save_future is None or self._save_future.done()):
            self._save_future = asyncio.get_running_loop().run_in_executor(None, self._local.save)


async def admit(
    membership: MembershipManager, health: HealthMonitor, metadata: Group, profile: Profile
) -> int:
    """Serve a request for admission; see `cluster.transport.join.Admit`."""
    if not metadata.leader:
        return _admit_without_change(membership, health, profile)
    done: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
    request = membership.requests.submit(partial(membership.admit, profile=profile), done.set_result)
    try:
        await asyncio.wait([done], timeout=COMMIT_TIMEOUT_S)
    finally:
        membership.requests.cancel(request)
    outcome = done.result() if done.done() else ChangeRefused("no majority has stored the new roster in time")
    if isinstance(outcome, ChangeRefused):
        raise outcome
    member = outcome.named(profile.name)
    assert member is not None
    return member.id


def _admit_without_change(membership: MembershipManager, health: HealthMonitor, profile: Profile) -> int:
    """The roster cannot change now, but a member that has lost its store may resync under its id (ADR 27)."""
    roster = membership.roster
    member = membership.admit(roster, profile).named(profile.name)
    node = member.id if member is not None and member.id in roster.members else 0
    # A node that has only just started cannot know yet whether the namesake is running.
    if node and membership.lifecycle.silent_ms(node, health.clock.now_ms) > health.detector.grace_ms:
        return node
    raise ChangeRefused("the node that was asked is catching up, or has no majority")
