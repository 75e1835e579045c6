"""What operators, and the end of machines, do to the members of a cluster. Each kind is a method.

They draw from a chance of their own.
"""

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from cluster.membership import roster_changes
from cluster.membership.roster_changes import ChangeRefused
from cluster.membership.roster_requests import Change, Outcome
from cluster.roster import LeaveReason, Member, State, member_name, node_name_of
from cluster.types import Entry, EntryKind
from tests.node.parts import groups_of, membership_of
from tests.sim.faults.budget import VOTERS_MIN
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.faults.injector import Faults

KINDS = {
    "join": 5,
    "drain": 5,
    "replace_founders": 2,
    "undrain": 2,
    "set_replicas": 3,
    "move_to_zone": 2,
    "die": 2,
    "wipe": 1,
    "long_partition": 2,
    "outage": 1,
    "bring_back": 3,
}
"""How often each comes, relative to the others."""
CALM_KINDS = ("join", "drain", "replace_founders", "undrain", "set_replicas", "move_to_zone")
"""Those in which nothing fails."""
PROCESS_KINDS = {"add_process": 6, "crash_node": 2}
MEMBERS_MAX = 6
"""A step of the simulation costs the square of the members."""


class MemberFaults:
    """Changes the members now and then until `stop`."""

    def __init__(self, faults: Faults) -> None:
        self._faults, self._budget = faults, faults.budget
        self._run = run = faults.run
        self._world, self._cluster = run.world, run.cluster
        self._chance = chance = random.Random(f"members {run.seed}")
        self._counts: Counter[str] = run.changes
        self._is_stopped = False
        self._names = 0
        self._away: set[int] = set()  # those that stay down for a while, whatever else would start them
        self._waiting: list[str] = []  # removed nodes that wait for an undrain
        self._zones = chance.choice(("", "", "ab", "abc", "abc"))
        self._hosts = chance.choice(("", "", "uvwxyz"))
        self._kinds = CALM_KINDS if run.is_calm else tuple(KINDS)
        self._weights = [KINDS[kind] * chance.choice((1, 1, 3)) for kind in self._kinds]
        if "processes" in run.traits:
            kinds = tuple(PROCESS_KINDS)[: 1 if run.is_calm else None]
            self._kinds += kinds
            self._weights += [3 * PROCESS_KINDS[kind] for kind in kinds]
        self._pace_ms = chance.choice((100, 250, 500))
        self._cluster.on_removed.append(self._removed)
        self._ambush = 0 if run.is_calm else chance.choice((0, 0.05, 0.2))
        run.model.on_commit.append(self._committed)
        for node in self._world.nodes:
            self._relabel(node)
        self._world.after(1, self._strike)

    def is_away(self, node: int) -> bool:
        return node in self._away

    def stop(self) -> None:
        """Nothing new begins. What was asked for goes on."""
        self._is_stopped = True
        self._away.clear()

    def _strike(self) -> None:
        if self._is_stopped:
            return
        getattr(self, self._chance.choices(self._kinds, self._weights)[0])()
        self._world.after(self._chance.randint(1, 2 * self._pace_ms), self._strike)

    def _committed(self, _: int, entry: Entry) -> None:
        """The moments around a step of a change are too short for chance alone."""
        if entry.kind in (EntryKind.MEMBERSHIP, EntryKind.ROSTER) and self._chance.random() < self._ambush:
            self._world.after(self._chance.choice((0, 0, 3, 20)), self._ambush_any)

    def _ambush_any(self) -> None:
        if self._is_stopped:
            return
        faults, cores = self._faults, self._cluster.cores
        leaders = [node for node, core in cores.items() for group in groups_of(core).values() if group.leads]
        self._counts["faults right after a step"] += 1
        fault = self._chance.choice((faults.crash, faults.crash_all, faults.cut_off, faults.pause))
        fault(self._chance.choice([*leaders, *cores]))

    @property
    def _members(self) -> list[Member]:
        return list(self._run.model.roster.members.values())

    def _request(
        self, kind: str, change: Callable[[int], Change], done: Callable[[], None] = lambda: None
    ) -> None:
        """Ask any running node. `change` makes the change for that node."""
        running = self._cluster.running()
        if not running:
            return
        node = self._chance.choice(running)

        def count(outcome: Outcome) -> None:
            self._counts[f"{kind} {'refused' if isinstance(outcome, ChangeRefused) else 'accepted'}"] += 1
            done()

        wanted = change(node)
        self._world.note(f"n{node}", "is asked", kind, getattr(wanted, "keywords", ""))
        self._cluster.request(node, wanted, count)

    # -- operators -------------------------------------------------------------------------------------

    def join(self) -> None:
        room = MEMBERS_MAX - len(self._members) - len(self._cluster.joining)
        for _ in range(min(room, self._chance.choice((1, 1, 2)))):
            self._join_as(self._new_name())

    def _new_name(self) -> str:
        self._names += 1
        return f"new{self._names}"

    def _join_as(self, name: str) -> None:
        labels = self._labels()
        for sibling in self._run.model.roster.processes_of(node_name_of(name)):
            if sibling.name != name:
                labels = {"host": sibling.profile.host, "zone": sibling.profile.zone}
        self._cluster.join(name, **labels)

    def add_process(self) -> None:
        roster, joining = self._run.model.roster, [profile.name for profile in self._cluster.joining]
        name = member_name(self._chance.choice(roster.node_names), self._chance.choice((2, 3)))
        if (
            roster.named(name) is None
            and name not in joining
            and len(self._members) + len(joining) < MEMBERS_MAX
        ):
            self._counts["added processes"] += 1
            self._join_as(name)

    def _labels(self) -> dict[str, str]:
        return {
            "host": self._chance.choice(self._hosts or [""]),
            "zone": self._chance.choice(self._zones or [""]),
        }

    def drain(self) -> None:
        """Any members: those that lead, join or are dead too."""
        names = self._run.model.roster.node_names
        spare = len(names) - self._run.model.roster.replicas
        if spare <= 0 and self._chance.random() < 0.8:  # it would be refused
            self.join()
            return
        count = self._chance.randint(1, max(1, spare))
        self._drain(self._chance.sample(names, count))

    def _drain(self, names: list[str]) -> None:
        cores = self._cluster.cores
        self._request("drain", lambda node: partial(membership_of(cores[node]).drain, names=names))

    def replace_founders(self) -> None:
        """Add nodes until the cluster can do without its founders, and then drain them all at once."""
        roster = self._run.model.roster
        founders = [m.name for m in self._members if m.id in self._cluster.first_roster.members]
        others = len(roster.node_names) - len(founders) + len(self._cluster.joining)
        if self._is_stopped or not founders:
            return
        if others < roster.replicas:
            self.join()
        elif len(roster.node_names_of(roster.ids(State.ACTIVE))) - len(founders) >= roster.replicas:
            self._drain(founders)
        self._world.after(200, self.replace_founders)

    def undrain(self) -> None:
        names = [member.name for member in self._members if member.departure is LeaveReason.DRAINED]
        if names := names or self._waiting:
            name = self._chance.choice(names)
            self._request(
                "undrain",
                lambda _: partial(roster_changes.undrain, name=node_name_of(name)),
                lambda: self._admit(name),
            )

    def _admit(self, name: str) -> None:
        if name in self._waiting:
            self._waiting.remove(name)
            self._rejoin(name)

    def set_replicas(self) -> None:
        is_safe = self._run.mode == "liveness" or self._budget.ill()
        replicas = self._chance.choice((3, 4, 5) if is_safe else (1, 2, 3, 3, 3, 4, 5))
        self._budget.is_frozen |= replicas < VOTERS_MIN
        self._request("replicas", lambda _: partial(roster_changes.set_replicas, replicas=replicas))

    def move_to_zone(self) -> None:
        if running := self._cluster.running():
            self._relabel(self._chance.choice(running))

    def _relabel(self, node: int) -> None:
        cluster, labels = self._cluster, self._labels()
        for process in self._processes_of(node):
            cluster.register(process, replace(cluster.profiles[process], **labels))

    def _processes_of(self, node: int) -> list[int]:
        profiles = self._cluster.profiles
        return [each for each in self._world.nodes if profiles[each].node_name == profiles[node].node_name]

    # -- machines --------------------------------------------------------------------------------------

    def _kill(self) -> int:
        """A machine is gone for good; 0 if the cluster could not bear it."""
        node = self._chance.choice(list(self._world.nodes))
        if not self._budget.can_lose(node):
            return 0
        self._budget.dead.add(node)
        self._cluster.retire(node)
        return node

    def crash_node(self) -> None:
        for process in self._processes_of(self._chance.choice(list(self._world.nodes))):
            self._faults.crash(process)

    def die(self) -> None:
        self._counts["died"] += bool(self._kill())

    def wipe(self) -> None:
        """A blank machine takes the place of another, under its name."""
        if node := self._kill():
            self._counts["wiped"] += 1
            self._join_as(self._cluster.profiles[node].name)

    @property
    def _long_ms(self) -> int:
        """Enough to count as dead."""
        limits = self._run.limits
        return limits.silent_ms_max + limits.dead_node_ms + self._chance.choice((0, 500, 1_500))

    def long_partition(self) -> None:
        """The node runs on, and may not be a member any more when the partition ends."""
        node = self._chance.choice(list(self._world.nodes))
        self._counts["long partitions"] += 1
        self._faults.cut_off(node, (self._long_ms,))

    def outage(self) -> None:
        """The largest minority is down for long."""
        if self._away:
            return
        nodes = list(self._world.nodes)
        self._away = set(self._chance.sample(nodes, (len(nodes) - 1) // 2))
        self._counts["outages"] += bool(self._away)
        for node in sorted(self._away):
            self._world.crash(node)
        self._world.after(self._long_ms, self._end_outage)

    def _end_outage(self) -> None:
        away, self._away = self._away, set()
        for node in sorted(away):
            self._faults.start(node)

    def bring_back(self) -> None:
        """A removed machine starts with a data directory that knows nothing of the removal."""
        world, roster = self._world, self._run.model.roster
        if retired := [
            node for node in world.machines if node not in world.nodes and roster.has_removed(node)
        ]:
            node = self._chance.choice(retired)
            stale = [each for each in self._run.model.rosters.values() if node in each.members]
            self._counts["came back after removal"] += 1
            self._cluster.rosters[node] = stale[-1]
            self._cluster.bring_back(node)
            if self._chance.random() < 0.5:
                self._faults.cut_off(node)

    def _removed(self, sim: SimNode) -> None:
        self._counts["stopped as removed"] += 1
        tombstone = self._cluster.rosters[sim.id].tombstone(sim.id)
        assert tombstone is not None
        if tombstone.may_rejoin:
            self._rejoin(tombstone.name)
        else:
            self._waiting.append(tombstone.name)

    def _rejoin(self, name: str) -> None:
        """Under a new id. Not if another machine has taken the name."""
        names = [each.name for each in (*self._members, *self._cluster.joining)]
        if name not in names and len(names) < MEMBERS_MAX and not self._is_stopped:
            self._counts["asked to rejoin"] += 1
            self._join_as(name)

    # -- the end of it ---------------------------------------------------------------------------------

    def help(self) -> None:
        """What the alarms ask of an operator: add a node where a dead or leaving one has no successor."""
        roster, cluster = self._run.model.roster, self._cluster
        missing = [member for member in self._members if member.id not in self._world.nodes]
        staying = [m for m in self._members if m not in missing and m.state is not State.LEAVING]
        asking = [profile.name for profile in cluster.joining]
        if len(staying) == len(roster.members) or asking:
            return
        shared = [member for member in missing if len(roster.processes_of(member.profile.node_name)) > 1]
        if shared:  # its supervisor starts it again
            self._join_as(shared[0].name)
        elif len({member.profile.node_name for member in staying}) < roster.replicas:
            self._join_as(self._new_name())
        elif missing and not self._run.limits.dead_node_ms:
            self._drain([member.profile.node_name for member in missing])
