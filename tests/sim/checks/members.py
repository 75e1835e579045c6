"""What must hold while the members change, judged by the committed logs and with full sight of all machines."""

from collections import Counter
from collections.abc import Iterable
from itertools import combinations
from math import ceil
from typing import TYPE_CHECKING

from cluster.raft.membership import Operation, decode_change, is_voter
from cluster.replication.envelope import Envelope
from cluster.replication.group import Group
from cluster.replication.turn import Turn
from cluster.roster import LeaveReason, Roster, State
from cluster.types import METADATA_GROUP, Configuration, Entry, EntryKind
from tests.node.parts import groups_of, handles_of, membership_of, roster_at
from tests.sim.checks.history import Violation
from tests.sim.checks.log_model import roster_in
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.run import Run

BEHIND_ENTRIES_MAX = 64
"""So far a replica may be behind its leader when it gets a vote."""
CROSSING_MS = 200
"""A plan that is committed so soon after a move may have been made before it."""


class MemberChecks:
    """Watches a run. What has happened is counted in `Run.changes`."""

    def __init__(self, run: Run) -> None:
        self._run, self._world, self._model = run, run.world, run.model
        self._counts: Counter[str] = run.changes
        self._roster = run.model.roster  # the one before the newest, while that is being checked
        self._ids = set(self._roster.members)
        # Of each group: the last voters that a roster wanted and got, and that roster's revision.
        self._placed = {gid: (group.configuration.voters, 0) for gid, group in run.model.groups.items()}
        self._placed_ms = Counter[int]()
        self._roster_ms = {0: 0}  # when each revision was committed
        self._evacuated: dict[
            int, set[int]
        ] = {}  # by revision: the members that were low on disk for long then
        self._down_ms: dict[int, int] = {}  # since when
        self._outside_terms: dict[tuple[int, int], int] = {}  # (group, term): the removed node that began it
        self._member_terms = Counter[int]()
        run.model.on_commit.append(self._committed)
        run.raft_checks.on_propose.append(self._proposed)
        run.world.on_turn.append(self._adopted)
        run.world.on_crash.append(lambda sim: self._down_ms.update({sim.id: self._world.now_ms}))
        run.world.on_receive.append(self._count_outsider)

    # -- rosters ---------------------------------------------------------------------------------------

    def _committed(self, gid: int, entry: Entry) -> None:
        if entry.kind == EntryKind.MEMBERSHIP:
            self._check_configuration(gid)
        elif entry.kind == EntryKind.ROSTER and gid == METADATA_GROUP:
            before, self._roster = self._roster, self._model.roster
            self._roster_ms[self._roster.revision] = self._world.now_ms
            usages = [membership_of(core).lifecycle.usage for core in self._run.cluster.cores.values()]
            self._evacuated[self._roster.revision] = {node for each in usages for node in each.evacuating}
            for added in range(len(self._placed), len(self._model.groups)):
                self._placed[added] = (self._model.groups[added].configuration.voters, self._roster.revision)
                self._counts["added shards"] += 1
                self._check_apart(added, self._placed[added][0])
            self._check_roster(before, self._roster)
            self._count(before, self._roster)

    def _adopted(self, sim: SimNode, turn: Turn) -> None:
        if turn.roster is not None and turn.roster != self._model.rosters.get(turn.roster.revision):
            raise Violation(
                "two rosters", f"n{sim.id} goes by a revision {turn.roster.revision} that is not committed"
            )

    def _check_roster(self, before: Roster, roster: Roster) -> None:
        for node in roster.members.keys() - before.members.keys():
            if node in self._ids:
                raise Violation("id used again", f"n{node} in revision {roster.revision}")
            self._ids.add(node)
        for node in before.members.keys() - roster.members.keys():
            for gid in range(len(before.placements)):
                group = self._model.groups[gid]
                if not self._model.is_durable(gid, group.commit):
                    raise Violation("commit does not survive", f"g{gid} {group.commit}, without n{node}")
                if is_voter(group.configuration, node):
                    raise Violation("voter removed", f"n{node} votes in g{gid}: {group.configuration}")
                member = before.members[node]
                if member.state is not State.JOINING and group.revision < member.since:
                    raise Violation(
                        "removed before the revision", f"a leader of g{gid} could still promote n{node}"
                    )
                self._check_independence(gid, node)

    def _check_independence(self, gid: int, node: int) -> None:
        """Each quorum has a disk which knows that the node's demotion is committed, so no election needs the node."""
        configurations = self._model.groups[gid].configurations
        votes = [i for i, (_, each) in enumerate(configurations) if is_voter(each, node)]
        if not votes:
            return
        demoted, newest = configurations[votes[-1] + 1][0], configurations[-1][1]

        def knows(voter: int) -> bool:
            disk = self._world.machines[voter].disk
            images = [each[gid] for each in (disk.durable, *disk.forgotten)]
            return any(max(image.hard_state.commit, image.snapshot.index) >= demoted for image in images)

        if not any(
            2 * sum(map(knows, half)) >= len(half) for half in (newest.voters, newest.outgoing) if half
        ):
            raise Violation("voters depend on a removed node", f"on n{node} in g{gid}, demoted at {demoted}")

    def _count(self, before: Roster, roster: Roster) -> None:
        counts = self._counts
        for node, member in roster.members.items():
            earlier = before.members.get(node)
            if earlier is None:
                counts["admitted"] += 1
            elif earlier.state is not member.state and member.state is State.ACTIVE:
                counts["joined" if earlier.state is State.JOINING else "stayed after all"] += 1
            elif earlier.profile != member.profile:
                counts["new profiles"] += 1
        for tombstone in roster.tombstones:
            if tombstone.id in before.members:
                counts[f"removed as {tombstone.departure}"] += 1
        counts["replicas up"] += roster.replicas > before.replicas
        counts["replicas down"] += roster.replicas < before.replicas

    # -- configurations --------------------------------------------------------------------------------

    def _check_configuration(self, gid: int) -> None:
        group, roster = self._model.groups[gid], self._model.rosters[self._model.groups[gid].revision]
        before, configuration = group.configurations[-2][1], group.configuration
        for node in configuration.voters:
            if self._model.roster.has_removed(node):
                raise Violation("removed node promoted", f"n{node} in g{gid}: {configuration}")
        # A single vote can pass between two processes of a node only if both vote for one step.
        if len(configuration.voters) > 2 or 1 not in self._voter_counts(gid):
            self._check_apart(gid, configuration.voters)
        if configuration.voters == before.voters:
            return
        self._counts["joint changes" if configuration.outgoing else "single changes"] += 1
        self._counts["from 1 voter to 3"] += (len(before.voters), len(configuration.voters)) == (1, 3)
        placed, since = self._placed[gid]
        rosters = [each for each in self._model.rosters.values() if since <= each.revision <= roster.revision]
        wanted = min(each.voter_count for each in rosters)
        if len(configuration.voters) < min(wanted, len(before.voters)):
            raise Violation("too few voters", f"g{gid} goes from {before.voters} to {configuration.voters}")
        if configuration.voters == roster.placements[gid].voters:
            self._placed[gid] = (configuration.voters, roster.revision)
            self._check_spread(gid, placed, configuration, rosters)
            self._placed_ms[gid] = self._world.now_ms

    def _voter_counts(self, gid: int) -> list[int]:
        """How many voters the rosters have wanted since the group last had them."""
        rosters = [each for each in self._model.rosters.values() if each.revision >= self._placed[gid][1]]
        return [len(each.placements[gid].voters) for each in rosters]

    def _check_apart(self, gid: int, voters: Iterable[int]) -> None:
        names = [self._model.roster.members[node].profile.node_name for node in voters]
        if len(set(names)) < len(names):
            raise Violation("two voters on one node", f"g{gid}: {voters} are on {names}")

    def _check_spread(
        self, gid: int, old: tuple[int, ...], new: Configuration, rosters: list[Roster]
    ) -> None:
        """A move leaves the voters on as many hosts and zones as before, but for those that had to go."""
        roster = rosters[-1]
        # A plan may be older than the labels, or than the end of a drain.
        last = max([i for i, each in enumerate(rosters) if each.placements[gid].voters == old], default=0)
        is_comparable = all(
            node in each.members
            and node in roster.members
            and each.members[node].profile == roster.members[node].profile
            and len(each.placements[gid].voters) == len(old)
            for each in rosters[last:]
            for node in (*old, *new.voters)
        )
        # A plan that crosses a promotion takes the vote from a node that is down, which is better than to wait for it.
        planned_ms = self._roster_ms[rosters[min(last + 1, len(rosters) - 1)].revision]
        if not is_comparable or planned_ms < self._placed_ms[gid] + CROSSING_MS:
            return
        forced = {
            node
            for each in rosters[last:]
            for node in old
            if each.members[node].state is not State.ACTIVE or node in self._evacuated.get(each.revision, ())
        }
        self._counts["forced moves" if forced else "free moves"] += 1
        choices = combinations({*old} - forced | {*new.voters}, len(old))
        best = min(_sharing(roster, each) for each in choices if len(roster.node_names_of(each)) == len(old))
        if _sharing(roster, new.voters) > max(best, _sharing(roster, old)):
            raise Violation("spread worsens", f"g{gid} goes from {old} to {new.voters}")

    # -- what leaders propose --------------------------------------------------------------------------

    def _proposed(self, sim: SimNode, group: Group, entry: Entry) -> None:
        if entry.kind == EntryKind.MEMBERSHIP:
            for operation, node in decode_change(entry.data).operations:
                if operation is Operation.ADD_VOTER:
                    self._check_promotion(node, group, entry)
        elif entry.kind == EntryKind.ROSTER and group.id == METADATA_GROUP:
            self._check_deaths(sim, roster_in(entry))

    def _check_promotion(self, node: int, group: Group, entry: Entry) -> None:
        """The replica has, or had before it lost its disk, the leader's term and nearly all of its log."""
        sim = self._world.machines.get(node)
        images = [each[group.id] for each in (sim.disk.durable, *sim.disk.forgotten)] if sim else []
        if not any(
            image.last >= entry.index - 1 - BEHIND_ENTRIES_MAX and image.term(image.last) >= entry.term
            for image in images
        ):
            raise Violation("promoted too early", f"n{node} in g{group.id} at {entry.index}")

    def _check_deaths(self, sim: SimNode, proposed: Roster) -> None:
        before = self._model.rosters[proposed.revision - 1]
        dead = [
            n
            for n, m in proposed.members.items()
            if m.departure is LeaveReason.DEAD and n in before.ids(State.ACTIVE)
        ]
        members = {node for node, member in before.members.items() if member.state is not State.JOINING}
        noticed_ms = self._world.now_ms - self._run.limits.silent_ms_max
        down = {
            node
            for node in members
            if node in self._down_ms
            and self._world.machines[node].process is None
            and self._down_ms[node] < noticed_ms
        }
        nodes = before.node_names_of(members)
        silent = nodes - before.node_names_of(members - down)
        if dead and 3 * len(silent) > len(nodes):
            raise Violation("mass removal", f"n{sim.id} gives up {dead} while {sorted(silent)} are down")

    # -- removed nodes ---------------------------------------------------------------------------------

    def _count_outsider(self, _: SimNode, envelope: Envelope) -> None:
        self._counts["envelopes of removed nodes"] += self._model.roster.has_removed(envelope.sender)

    def check_term(self, sim: SimNode, group: Group) -> None:
        """No member enters a term that a node began after its removal."""
        gid, term = group.id, group.raft.term
        if term <= self._member_terms[gid]:
            return
        if self._model.roster.has_removed(sim.id):
            self._outside_terms.setdefault((gid, term), sim.id)
        elif (gid, term) in self._outside_terms and group.raft.voted_for != sim.id:
            raise Violation(
                "removed node disturbs",
                f"n{sim.id} g{gid} enters term {term} of n{self._outside_terms[gid, term]}",
            )
        else:
            self._member_terms[gid] = term

    # -- at rest ---------------------------------------------------------------------------------------

    def unsettled(self) -> str:
        """What is not yet as it should be in the end; empty if all is."""
        roster, cluster = self._model.roster, self._run.cluster
        if (
            cluster.joining
            or roster.ids(State.ACTIVE) != sorted(self._world.nodes)
            or len(roster.members) != len(self._world.nodes)
        ):
            states = {node: str(member.departure or member.state) for node, member in roster.members.items()}
            return f"the members are {states}, the machines {sorted(self._world.nodes)}, {len(cluster.joining)} wait"
        for node, core in cluster.cores.items():
            if roster_at(core) != roster or roster.members[node].profile != cluster.profiles[node]:
                return f"n{node} and revision {roster.revision} do not know each other"
            if any(group.raft.recovering for group in groups_of(core).values()):
                return f"n{node} still recovers, and may get votes afterwards"
        # A member that has given its votes away for lack of disk gets none for a minute, which is longer than a run.
        recently_low_members = membership_of(
            cluster.cores[roster.placements[0].leader]
        ).lifecycle.usage.recently_low_members
        for gid, (voters, leader) in enumerate(roster.placements):
            learners = () if gid else tuple(node for node in roster.members if node not in voters)
            wanted = Configuration(voters, learners)
            if any(handles_of(core)[gid].configuration != wanted for core in cluster.cores.values()):
                return f"g{gid} is not everywhere {wanted}"
            if len(voters) < roster.voter_count or (gid and len(voters) > roster.replicas):
                return f"g{gid} has {len(voters)} voters for {roster.replicas} replicas"
            if not handles_of(cluster.cores[leader])[gid].leads:
                return f"n{leader} does not lead g{gid}"
            for old in voters:
                for new in roster.members.keys() - voters - recently_low_members:
                    other = {*voters, new} - {old}
                    if len(roster.node_names_of(other)) == len(voters) and _sharing(roster, other) < _sharing(
                        roster, voters
                    ):
                        return f"g{gid} would be spread better with n{new} for n{old}"
        return self._misplaced_replica(roster) or _unfair_lead(roster)

    def _misplaced_replica(self, roster: Roster) -> str:
        for gid, (voters, _) in enumerate(roster.placements[1:], start=1):
            for node, core in self._run.cluster.cores.items():
                if node in voters and gid in core.relayed:
                    return f"n{node} votes in g{gid}, and still uses the relay"
                image = self._world.nodes[node].disk.durable[gid]
                if node not in voters and (gid in groups_of(core) or image.log or image.live or image.rows):
                    return f"n{node} keeps a surplus copy of g{gid}"
        return ""


def _sharing(roster: Roster, voters: Iterable[int]) -> tuple[int, int]:
    """How many pairs of voters would fail together with a host, and how many with a zone."""
    pairs = list(combinations([roster.members[node].profile for node in voters], 2))
    return sum(a.host == b.host != "" for a, b in pairs), sum(a.zone == b.zone for a, b in pairs)


def _unfair_lead(roster: Roster) -> str:
    """With a single replica, the votes leave no choice."""
    leads = Counter(placement.leader for placement in roster.placements[1:])
    share = ceil(roster.shard_count / len(roster.members))
    for voters, leader in roster.placements[1:]:
        if leads[leader] > share and any(leads[node] < leads[leader] - 1 for node in voters):
            return f"unfair: n{leader} leads {leads[leader]} shards, and its share is {share}"
    return ""
