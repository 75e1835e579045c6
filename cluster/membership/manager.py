"""The membership of one node: its roster, its peers, and the control loops that follow and change the roster."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from cluster.membership import roster_changes
from cluster.membership.failure_detector import FailureDetector
from cluster.membership.leadership_transfers import LeadershipTransfers
from cluster.membership.lifecycle import Lifecycle
from cluster.membership.peer import Peer
from cluster.membership.reconfiguration import Reconfiguration
from cluster.membership.roster_changes import ChangeRefused
from cluster.membership.roster_requests import Outcome, RosterRequest, RosterRequests
from cluster.replication.group import Group, Handle
from cluster.replication.messenger import Messenger
from cluster.roster import GENERATION_SHIFT, Member, Profile, Roster
from cluster.types import METADATA_GROUP

CONTROL_LOOP_TICKS = 10
"""Ticks between two passes of the control loops. While a group is being reconfigured, each tick has one."""


class NodeNames(dict[int, str]):
    """The names of the members, by id. Logs may name other nodes too, so a lookup never fails."""

    roster: Roster

    def follow(self, roster: Roster) -> None:
        self.roster = roster
        self.clear()
        self.update({node: member.name for node, member in roster.members.items()})

    def __missing__(self, node: int) -> str:
        tombstone = self.roster.tombstone(node)
        return tombstone.name if tombstone is not None else f"#{node}"


class MembershipManager:
    """Holds the newest roster that this node knows. It may be ahead of the metadata replica, or behind a shard.

    Attributes:
        profile_refusal: why the roster does not have this node's profile; empty if nothing is in the way.
        is_leaving: this node leaves the cluster, or is removed.
        leaves_last: this node does not report itself drained yet, because an operator watches other drains through it.
    """

    def __init__(
        self,
        node: int,
        roster: Roster,
        groups: Mapping[int, Group],
        peers: Mapping[int, Peer],
        detector: FailureDetector,
        *,
        handles: Mapping[int, Handle],
        transfers: LeadershipTransfers,
        messenger: Messenger,
        dead_node_ms: int,
    ) -> None:
        self.node = node
        self._metadata = groups[METADATA_GROUP]
        self.names = NodeNames()
        self.requests = RosterRequests(self._metadata, messenger)
        self.lifecycle = Lifecycle(node, handles, peers, detector, dead_node_ms)
        self.profile_refusal = ""
        self.leaves_last = False
        self._profile_request: tuple[Profile, RosterRequest] | None = None
        self._reconfiguration = Reconfiguration(node, groups, detector, transfers)
        self._ticks_to_next_pass = 0
        self.follow(roster)

    @property
    def member(self) -> Member | None:
        """This node; None once it is removed."""
        return self.roster.members.get(self.node)

    def follow(self, roster: Roster) -> None:
        self.roster = roster
        self.is_leaving = self.member is None or self.member.departure is not None
        self.names.follow(roster)
        self.requests.follow(roster)
        self._ticks_to_next_pass = 0
        if self._profile_request is not None and (member := self.member) is not None:
            # The registration may have ended at a stale roster. But another store has taken this node's place for good.
            profile = self._profile_request[0]
            if member.profile != profile and member.profile.store == profile.store:
                self.register(profile)

    def register(self, profile: Profile) -> None:
        """Keep this node's entry in the roster up to date."""
        if self._profile_request is not None:
            self.requests.cancel(self._profile_request[1])
        change = partial(roster_changes.set_profile, node=self.node, profile=profile)
        self._profile_request = (profile, self.requests.submit(change, self._on_registered))

    def _on_registered(self, outcome: Outcome) -> None:
        self.profile_refusal = str(outcome) if isinstance(outcome, ChangeRefused) else ""

    def admit(self, roster: Roster, profile: Profile) -> Roster:
        """`roster_changes.admit`, by what this node knows of the members now."""
        return roster_changes.admit(roster, profile, list(filter(self.lifecycle.is_running, roster.members)))

    def drain(self, roster: Roster, names: list[str]) -> Roster:
        """`roster_changes.drain`, by what this node knows of the members now."""
        return roster_changes.drain(roster, names, self.lifecycle.unfit_members())

    def tick(self, now_ms: int) -> None:
        roster = self.roster
        if self.requests.pending:
            self.requests.tick(roster, now_ms)
        self._ticks_to_next_pass -= 1
        if self._ticks_to_next_pass > 0 or self.member is None:
            return
        self._ticks_to_next_pass = 0 if self._reconfiguration.tick(roster, now_ms) else CONTROL_LOOP_TICKS
        self.lifecycle.watch_disks(roster, now_ms)
        if self._metadata.register.revision >> GENERATION_SHIFT < roster.generation:
            self._metadata.propose_roster(roster)  # a recovery has made it without the group
        elif self._metadata.follows(roster):
            wanted = self.lifecycle.next_roster(roster, now_ms)
            if wanted != roster:
                self.requests.propose(replace(wanted, revision=roster.revision + 1))
