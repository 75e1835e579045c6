"""An outage: the members that are down, the groups that they stop, and what an operator can do about it.

Alarms, notes, moves and refusals all take this advice from here, so that none recommends what cannot work. A drain or
a replacement is itself committed by each group, so without a group's majority only a recovery helps.

A node that reaches no majority cannot tell whether the others are down, or serve without it. A recovery would then
make a second cluster, so such a node never recommends that command.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from cluster.membership import roster_changes
from cluster.membership.failure_detector import FailureDetector
from cluster.membership.manager import MembershipManager
from cluster.replication.envelope import Health
from cluster.replication.group import Handle
from cluster.roster import State, node_name_of
from cluster.types import METADATA_GROUP

GROUPS_NAMED_MAX = 8
_POD_NAME = re.compile(r"(.+)-([0-9]{1,4})")
"""Of a pod of a StatefulSet."""


class Outage:
    """At one instant, as one node sees it.

    Args:
        refusals: why a peer that runs rejects this node's link, phrased to follow the peer's name.

    Attributes:
        down: the members that no node is known to reach.
        stopped: the groups without a majority, each with the voters that are down or lack their data.
    """

    def __init__(
        self,
        membership: MembershipManager,
        detector: FailureDetector,
        groups: Mapping[int, Handle],
        refusals: Mapping[int, str] | None = None,
    ) -> None:
        self._membership = membership
        self._roster = roster = membership.roster
        self._groups = groups
        self._link_refusals = refusals or {}
        self._reports_health = detector.reports_health
        self._has_majority = detector.has_majority(groups[METADATA_GROUP].configuration.voters)
        self.down = [node for node in roster.members if not membership.lifecycle.is_running(node)]
        absent = {
            *self.down,
            *[node for node in roster.members if self._reports_health(node, Health.RECOVERING)],
        }
        self.stopped = {
            gid: [node for node in group.configuration.voters if node in absent]
            for gid, group in groups.items()
            if not group.leader and self._is_stopped_by(gid, absent)
        }

    def _is_stopped_by(self, gid: int, nodes: Collection[int]) -> bool:
        voters = self._groups[gid].configuration.voters
        return bool(voters) and 2 * sum([node in nodes for node in voters]) >= len(voters)

    def groups_stopped_by(self, nodes: Collection[int]) -> list[int]:
        """The groups without a majority in which one of these members is missed."""
        return [gid for gid, absent in self.stopped.items() if any(node in nodes for node in absent)]

    def explain(self, gids: Sequence[int]) -> str:
        """That these groups have no majority, and what helps."""
        return f"{groups_lack_text(gids, 'majority')}: {self.remedy()}"

    def remedy(self) -> str:
        """What ends the outage, as an instruction; empty if there is none."""
        if refusing := [node for node in self.down if node in self._link_refusals]:
            causes = "; ".join([f"{self._names([node])[0]} {self._link_refusals[node]}" for node in refusing])
            return f"{causes}: correct that, and restart the node that was wrong"
        if self.stopped:
            return self._majority_advice()
        return self._replace() if self.down else ""

    def _majority_advice(self) -> str:
        running = sorted({node for absent in self.stopped.values() for node in absent}.difference(self.down))
        full = [node for node in running if self._reports_health(node, Health.LOW_ON_DISK)]
        blank = [node for node in running if node not in full]
        if blank and not (self.down or full) and all(map(self._has_no_spare_voter, self.stopped)):
            return (
                f"no majority can refill the damaged or lost replicas of {', '.join(self._names(blank))}: "
                "put their data back or restore a backup (see Disaster recovery in the manual), "
                "or go on with what is left: `warren recover` names the queues, and asks before it acts"
            )
        if any(self._is_stopped_by(gid, blank) for gid in self.stopped):
            # A node does not report which groups it lacks. After rebuilds, each group may still have a majority.
            return (
                "wait as long as the alarms `healing` count fewer and fewer groups; if they do not, "
                f"put the lost data of {', '.join(self._names(blank))} back (see Disaster recovery in the manual); "
                f"only if it is lost for good, {self._recover_advice([*self.down, *blank])}"
            )
        steps = [f"make room on the disk of {', '.join(self._names(full))}"] if full else []
        if self.down:
            steps.append(
                f"{self._start()}; only if {self._it_is_or_they_are} lost for good, {self._recover_advice(self.down)}"
            )
        return "; ".join(steps)

    def _has_no_spare_voter(self, gid: int) -> bool:
        """Whether a single member has stopped the group."""
        return len(self.stopped[gid]) == 1

    def _recover_advice(self, lost: Iterable[int]) -> str:
        if not self._has_majority:
            return (
                "follow Disaster recovery in the manual; "
                "ask the others first: they may be serving without this node"
            )
        return f"run `warren recover --lost {','.join(self._names(lost))}`, which can lose confirmed messages"

    def _replace(self) -> str:
        nodes = [name for name in self._names(self.down) if name == node_name_of(name)]
        if not nodes:  # only further processes, which their node starts again
            return self._start()
        if self.can_drain(nodes):
            step = f"run `warren drain {' '.join(nodes)}`"
        else:
            step = (
                f"start {'a new node under its name' if len(nodes) == 1 else 'new nodes under their names'}"
            )
            step += " with an empty data directory"
        return f"{self._start()}; if {self._it_is_or_they_are} lost for good, {step}"

    def can_drain(self, names: list[str]) -> bool:
        try:
            self._membership.drain(self._roster, names)
        except roster_changes.ChangeRefused:
            return False
        return True

    def _start(self) -> str:
        names = self._names(self.down)
        return f"start {', '.join(names)}{self._scale_back_advice(names)}, or repair the network"

    def _scale_back_advice(self, down: Collection[str]) -> str:
        """A StatefulSet that was scaled down has lost the pods with the highest ordinals."""
        members = self._roster.members.values()
        names = {each.profile.node_name for each in members if each.state is not State.LEAVING} | {*down}
        pods = [match for name in names if (match := _POD_NAME.fullmatch(node_name_of(name)))]
        if len(pods) < len(names) or len({pod[1] for pod in pods}) > 1:
            return ""
        last = max(pods, key=lambda pod: int(pod[2]))
        return f" (on Kubernetes, scale back to {int(last[2]) + 1} pods)" if last[0] in down else ""

    @property
    def _it_is_or_they_are(self) -> str:
        return "it is" if len(self._names(self.down)) == 1 else "they are"

    def _names(self, nodes: Iterable[int]) -> list[str]:
        return collapse_process_names([self._membership.names[node] for node in sorted(nodes)])


def collapse_process_names(names: Sequence[str]) -> list[str]:
    """Leave out the further processes of a node that is named itself."""
    return [name for name in names if name == node_name_of(name) or node_name_of(name) not in names]


def groups_lack_text(gids: Sequence[int], what: str) -> str:
    """That these groups have no `what`; empty without groups."""
    if len(gids) > GROUPS_NAMED_MAX:
        return f"{len(gids)} groups have no {what}"
    if len(gids) > 1:
        return f"groups {', '.join(map(str, gids))} have no {what}"
    return f"group {gids[0]} has no {what}" if gids else ""
