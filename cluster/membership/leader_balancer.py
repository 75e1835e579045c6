"""Leader balancing: a rule spreads the leaders over the nodes, and one group moves at a time.

A node that was away leads its groups again when it has been healthy for a while. A node that stops first transfers
its leaderships, so nobody has to wait for an election.

Every node needs the leader of every group. Raft keeps a leader that reaches a majority, so a leader at one end of a
broken link transfers leadership to a voter that reaches more nodes. It also keeps a leader that commits
nothing, so a degraded node (stall_detector.py) gives up its leaderships. A node with a damaged store, or in
maintenance, leads only if no other is as well connected.
"""

from collections.abc import Mapping

from cluster.membership.failure_detector import FailureDetector
from cluster.membership.leadership_transfers import LeadershipTransfers
from cluster.membership.peer import Peer
from cluster.raft.damaged_entries import NO_CAMPAIGN_TIMEOUTS
from cluster.replication.envelope import Health
from cluster.replication.group import Group
from cluster.roster import Roster

PEER_STABLE_MS = 5_000
"""A peer must have been up, with all its links, for this long before leadership is handed back to it."""
TRANSFER_BACKOFF_MS = 30_000
"""Backoff after a leadership transfer that failed: each attempt can block the group for an election timeout."""


class LeaderBalancer:
    def __init__(
        self, node: int, groups: Mapping[int, Group], peers: Mapping[int, Peer], detector: FailureDetector
    ) -> None:
        self._node = node
        self._groups = groups
        self._peers = peers
        self._detector = detector
        self.transfers = LeadershipTransfers(detector)
        self._yielded_ms: dict[int, int] = {}  # when each group was last offered to a better connected voter
        self._last_transfers: dict[
            int, tuple[int, int]
        ] = {}  # group -> its wanted leader at the last offer, and when

    def rebalance(self, roster: Roster, now_ms: int) -> None:
        """Give the lead of one group back to the node that should have it, once that node is healthy.

        If this node should lead a group that has no leader, it campaigns.
        """
        for group in self._groups.values():
            preferred = roster.placements[group.id].leader
            if preferred not in group.raft.configuration.voters:
                continue
            if preferred == self._node and not self._detector.reports_health(preferred, Health.MAINTENANCE):
                # Only if no campaign is in flight: one may still wait for votes, or for the own vote to be durable.
                if group.raft.is_idle and self._detector.has_majority(group.raft.configuration.voters):
                    group.raft.campaign()
                    group.touch()
                continue
            if not group.leads or not self._is_peer_stable(preferred, now_ms):
                continue
            offered_to, offered_ms = self._last_transfers.get(group.id, (0, 0))
            is_due = offered_to != preferred or now_ms - offered_ms >= TRANSFER_BACKOFF_MS
            if is_due and group.raft.is_peer_caught_up(preferred) and self.transfers.begin(group, preferred):
                self._last_transfers[group.id] = (preferred, now_ms)
                return

    def _is_peer_stable(self, node: int, now_ms: int) -> bool:
        if node not in self._detector.contacts or self._should_not_lead(node):
            return False
        if (report := self._peers[node].report) is not None and Health.LEASED not in report.health:
            return False  # it may have the whole log, and still be applying it
        return now_ms - max(self._peers[node].since_ms, self._detector.suspected_ms(node)) >= PEER_STABLE_MS

    def yield_to_fitter_voters(self, now_ms: int) -> None:
        """Offer each group that this node leads to a voter with a smaller handicap, if there is one."""
        detector = self._detector
        own = self._handicap(self._node)
        if not own:
            return
        for gid, group in self._groups.items():
            # An offer that fails blocks the group for an election timeout.
            if not group.leads or now_ms - self._yielded_ms.get(gid, 0) < detector.grace_ms:
                continue
            best = self._successor(group)
            is_better = best and self._handicap(best) < own and group.raft.is_peer_caught_up(best)
            if is_better and self.transfers.begin(group, best):
                self._yielded_ms[gid] = now_ms

    def step_down_if_degraded(self) -> None:
        """While this node is degraded, leave to the others each group that can do without it.

        None of this needs the disk: neither a transfer nor stepping down changes the own term or vote.
        """
        if Health.DEGRADED not in self._detector.health:
            return
        for group in self._groups.values():
            raft = group.raft
            if not raft.leader or not self._detector.can_spare_this_node(raft.configuration.voters):
                continue
            # This runs out if the others elect nobody: then they may need this node after all.
            raft.no_campaign_until = raft.ticks + NO_CAMPAIGN_TIMEOUTS * raft.options.election_ticks
            if not raft.is_leader or raft.transferee in self._detector.contacts:
                continue
            # A transfer saves an election timeout. But it needs applied entries, which may never come.
            if self.transfers.was_tried(group) or not self.transfers.begin(group, self._successor(group)):
                raft.become_follower(raft.term, 0)
                group.touch()

    def transfer_leadership(self) -> bool:
        """This node will stop: offer each group that it leads to another voter. False when nothing is left to offer."""
        leads = False
        for group in self._groups.values():
            if group.raft.is_leader and (best := group.raft.transferee or self._successor(group)):
                leads = True
                self.transfers.begin(group, best)
        return leads

    def _successor(self, group: Group) -> int:
        """The successor with the smallest handicap and, among those, the longest log; 0: there is none."""
        progress = group.raft.progress
        able = self.transfers.successors(group)
        return max(able, key=lambda n: (-self._handicap(n), progress[n].match_index), default=0)

    def _handicap(self, node: int) -> int:
        """A broken link counts for more than a damaged store or maintenance."""
        return 2 * self._detector.broken_link_count(node) + self._should_not_lead(node)

    def _should_not_lead(self, node: int) -> bool:
        reports = self._detector.reports_health
        return reports(node, Health.DAMAGED) or reports(node, Health.MAINTENANCE)
