"""Planted bugs of a cluster whose members change. Each counts only if the invariant that it is planted for finds it."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from cluster.membership import lifecycle, planner, roster_changes
from cluster.membership.lifecycle import Lifecycle
from cluster.membership.roster_requests import RosterRequests
from cluster.multiraft.host import Host
from cluster.raft import candidate, leader
from cluster.raft.core import Raft
from cluster.raft.membership import MembershipChange, Operation, is_voter
from cluster.raft.quorum import majority_value
from cluster.raft.ready import Role
from cluster.replication.group import Group
from cluster.roster import Placement, State
from node import core

Patch = pytest.MonkeyPatch
Mutant = Callable[[Patch], None]


def found_as(name: str | tuple[str, ...]) -> Callable[[Mutant], Mutant]:
    def mark(mutant: Mutant) -> Mutant:
        mutant.found_as = name
        return mutant

    return mark


@found_as("commit without a majority")
def a_joint_commit_needs_only_the_new_voters(patch: Patch) -> None:
    patch.setattr(leader, "joint_value", lambda voters, outgoing, values: majority_value(voters, values))


@found_as("commit does not survive")
def a_joint_commit_needs_only_the_stores_that_leave(patch: Patch) -> None:
    patch.setattr(
        leader, "joint_value", lambda voters, outgoing, values: majority_value(outgoing or voters, values)
    )


@found_as("voter removed")
def a_member_is_removed_once_no_vote_is_planned_for_it(patch: Patch) -> None:
    def groups_holding(self, roster, member):
        return [gid for gid, each in enumerate(roster.placements) if member.id in each.voters]

    patch.setattr(Lifecycle, "groups_holding", groups_holding)
    patch.setattr(Lifecycle, "has_clients", lambda self, node: False)


@found_as("removed before the revision")
def a_member_is_removed_while_a_stale_leader_could_promote_it(patch: Patch) -> None:
    original = Lifecycle.groups_holding
    patch.setattr(
        Lifecycle,
        "groups_holding",
        lambda self, roster, member: original(self, roster, replace(member, since=0)),
    )


@found_as("voters depend on a removed node")
def a_member_is_removed_before_its_demotion_is_known_to_the_disks(patch: Patch) -> None:
    original = Lifecycle.next_roster

    def next_roster(self, roster, now_ms):
        wanted = original(self, roster, now_ms)
        for node in roster.ids(State.LEAVING):
            member = wanted.members.get(node)
            if member is not None and member.departure and member.since > roster.revision:
                wanted = roster_changes.remove(wanted, node, member.departure)
        return wanted

    patch.setattr(Lifecycle, "next_roster", next_roster)


@found_as("id used again")
def the_id_of_a_removed_member_is_free(patch: Patch) -> None:
    original = roster_changes.admit

    def admit(roster, profile, running):
        free = min(set(range(1, roster.next_id + 1)) - roster.members.keys())
        admitted = original(replace(roster, next_id=free), profile, running)
        return replace(admitted, next_id=max(admitted.next_id, roster.next_id))

    patch.setattr(roster_changes, "admit", admit)


@found_as("two rosters")
def a_proposal_need_not_follow_the_newest_roster(patch: Patch) -> None:
    original = RosterRequests.__init__

    def init(requests, metadata, envelope):
        original(requests, metadata, envelope)
        requests.propose = metadata.propose_roster

    patch.setattr(RosterRequests, "__init__", init)


@found_as("promoted too early")
def every_replica_counts_as_caught_up(patch: Patch) -> None:
    original = Lifecycle.next_roster

    def next_roster(self, roster, now_ms):
        for node in roster.ids(State.JOINING):
            roster = roster_changes.set_state(roster, node, State.ACTIVE)
        return original(self, roster, now_ms)

    patch.setattr(Lifecycle, "next_roster", next_roster)
    patch.setattr(Raft, "is_peer_caught_up", lambda raft, peer: raft.is_leader and not raft.transferee)


@found_as("too few voters")
def a_move_demotes_before_it_promotes(patch: Patch) -> None:
    original = Raft.propose_membership

    def propose(raft, change):
        voters = raft.configuration.voters
        demotions = [
            each for each in change.operations if each[0] is Operation.ADD_LEARNER and each[1] in voters
        ]
        return original(raft, MembershipChange(tuple(demotions)) if demotions else change)

    patch.setattr(Raft, "propose_membership", propose)


@found_as("spread worsens")
def the_planner_prefers_shared_hosts_and_zones(patch: Patch) -> None:
    original = planner.colocated_pairs
    patch.setattr(
        planner, "colocated_pairs", lambda roster, voters: tuple(-each for each in original(roster, voters))
    )


@found_as("staying node disturbed")
def a_drain_closes_the_clients_of_all_nodes(patch: Patch) -> None:
    original = core.NodeCore.tick

    def tick(node, now_ms):
        for session in (
            list(node.frontend.sessions()) if node.host.membership.roster.ids(State.LEAVING) else ()
        ):
            node.frontend.close(session.conn, "a node leaves")
        return original(node, now_ms)

    patch.setattr(core.NodeCore, "tick", tick)


@found_as("staying node disturbed")
def a_node_that_loses_its_vote_loses_its_sessions(patch: Patch) -> None:
    """What its consumers hold is delivered again."""
    original = Raft.propose_membership
    groups: dict[int, Group] = {}
    follows = Group.follows

    def remember(group, roster):
        groups[id(group.raft)] = group
        return follows(group, roster)

    def propose(raft, change):
        group, demoted = (
            groups.get(id(raft)),
            [n for op, n in change.operations if op is Operation.ADD_LEARNER],
        )
        for node, epoch in list(group.origins.alive()) if group is not None else ():
            if node in demoted and is_voter(raft.configuration, node):
                group.propose_origin_gone(node, epoch)
        return original(raft, change)

    patch.setattr(Group, "follows", remember)
    patch.setattr(Raft, "propose_membership", propose)


@found_as("removed node disturbs")
def a_removed_node_is_heard_and_needs_no_pre_vote(patch: Patch) -> None:
    """Nor does it stop. Each of these guards alone keeps it from disturbing the others."""
    adopt, campaign = Host.adopt_roster, candidate.campaign

    def adopt_roster(host, roster):
        peers = dict(host.peers)
        if host.node in roster.members:
            adopt(host, roster)
        host.peers.update(peers)

    def campaign_at_once(raft):
        campaign(raft)
        if raft.term and raft.role is Role.PRE_CANDIDATE:
            candidate.become_candidate(raft, transfer=True)

    patch.setattr(Host, "adopt_roster", adopt_roster)
    patch.setattr(candidate, "campaign", campaign_at_once)


@found_as("mass removal")
def silent_members_are_replaced_however_many_they_are(patch: Patch) -> None:
    patch.setattr(lifecycle, "MEMBERS_PER_SILENT_MIN", 0)


def _choose_leaders(patch: Patch, choose: Callable[[Placement, int], int]) -> None:
    original = planner.plan

    def plan(roster, *args):
        return tuple(
            Placement(each.voters, choose(each, roster.revision)) for each in original(roster, *args)
        )

    patch.setattr(planner, "plan", plan)


@found_as("no convergence: unfair")
def the_oldest_voter_leads(patch: Patch) -> None:
    _choose_leaders(patch, lambda placement, _: placement.voters[0])


@found_as("no convergence")
def the_plan_is_no_fixed_point(patch: Patch) -> None:
    _choose_leaders(patch, lambda placement, revision: placement.voters[revision % len(placement.voters)])


MUTANTS = [
    (a_joint_commit_needs_only_the_new_voters, 4),
    (a_joint_commit_needs_only_the_stores_that_leave, 7),
    (a_member_is_removed_once_no_vote_is_planned_for_it, 1),
    (a_member_is_removed_while_a_stale_leader_could_promote_it, 3),
    (a_member_is_removed_before_its_demotion_is_known_to_the_disks, 1),
    (the_id_of_a_removed_member_is_free, 3),
    (a_proposal_need_not_follow_the_newest_roster, 17),
    (every_replica_counts_as_caught_up, 17),
    (a_move_demotes_before_it_promotes, 1),
    (the_planner_prefers_shared_hosts_and_zones, 14),
    (a_node_that_loses_its_vote_loses_its_sessions, 7),
    (the_plan_is_no_fixed_point, 1),
]
DRAIN_MUTANTS = [(a_drain_closes_the_clients_of_all_nodes, 1)]
OUTAGE_MUTANTS = [(silent_members_are_replaced_however_many_they_are, 1)]
REMOVED_NODE_MUTANTS = [(a_removed_node_is_heard_and_needs_no_pre_vote, 1)]
CALM_MUTANTS = [(the_oldest_voter_leads, 1)]
