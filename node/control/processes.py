"""Makes the members of a node follow its setting `processes`. The first process runs this."""

from dataclasses import replace

from cluster.membership import roster_changes
from cluster.membership.manager import MembershipManager
from cluster.membership.roster_requests import Outcome
from cluster.roster import LeaveReason, Roster, State, member_name


class ProcessReconciler:
    def __init__(self, membership: MembershipManager, node: int, processes: int) -> None:
        self._membership = membership
        self._node = node
        self._process_count = processes
        self._is_pending = False

    def follow(self) -> None:
        """Call this with each new roster."""
        roster = self._membership.roster
        if not self._is_pending and self._desired_roster(roster) != roster:
            self._is_pending = True
            self._membership.requests.submit(self._desired_roster, self._on_done)

    def _desired_roster(self, roster: Roster) -> Roster:
        return with_process_count(roster, self._node, self._process_count)

    def _on_done(self, _outcome: Outcome) -> None:
        self._is_pending = False
        self.follow()


def with_process_count(roster: Roster, first: int, processes: int) -> Roster:
    """Drain the surplus processes of a node, and let the others stay or return. A node that leaves is left alone."""
    own = roster.members.get(first)
    if own is None or own.state is not State.ACTIVE:
        return roster
    wanted = {member_name(own.name, process) for process in range(1, processes + 1)}
    for member in roster.processes_of(own.name):
        is_drained = member.departure is LeaveReason.DRAINED
        if member.name not in wanted and not is_drained:
            roster = roster_changes.set_state(roster, member.id, State.LEAVING, LeaveReason.DRAINED)
        elif member.name in wanted and is_drained:
            roster = roster_changes.set_state(roster, member.id, State.ACTIVE)
    absent = wanted - {member.name for member in roster.members.values()}
    tombstones = [
        replace(each, may_rejoin=True)
        if each.name in absent and each.departure is LeaveReason.DRAINED
        else each
        for each in roster.tombstones
    ]
    return replace(roster, tombstones=tuple(tombstones))
