"""Alarms about the members: some that are down, a move that is stuck, too few replicas, and a poor spread."""

from collections import Counter
from collections.abc import Iterator

from cluster.membership.manager import MembershipManager
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.roster import LeaveReason, Member, State
from node.management.health import ClusterHealth
from node.management.interfaces import AlarmStatus, MoveStatus
from node.management.members import Members
from node.management.processes import by_node

DOWN_MS_MAX = 15_000
"""A member that is silent for so long is not just restarting."""
MOVE_WAITING_MS_MAX = 120_000
"""For a move that waits for something."""
MOVE_STALLED_MS_MAX = 600_000
"""For a move that waits for nothing known, and makes no progress."""
DOMAINS_MIN = {"host": 2, "zone": 3}
"""With fewer, sharing is intended: all nodes on one machine, or two zones, of which one has the majority anyway."""

_MOVE_NOUNS = {"join": "join", "drain": "drain", "replace": "replacement", "rebalance": "rebalance"}
_SLOW_COPY_ADVICE = "look for the cause in the logs of the nodes that copy"


class MembershipAlarms:
    """Poll `active`, once in each round of the `ConditionStartTimes`."""

    def __init__(
        self, membership: MembershipManager, monitor: HealthMonitor, members: Members, health: ClusterHealth
    ) -> None:
        self._health = health
        self._membership = membership
        self._monitor = monitor
        self._members = members
        self._start_times = health.onsets

    def active(self) -> Iterator[AlarmStatus]:
        moves = self._members.moves()
        yield from self._nodes_down()
        yield from self._stuck_moves(moves)
        # A move may be the remedy.
        if not moves and (text := self._few_replicas_text()):
            yield self._start_times.alarm("few_replicas", text)
        if not moves and (text := self._describe_shared_failure_domain()):
            yield self._start_times.alarm("placement", text)

    def _active_members(self) -> list[Member]:
        return [member for member in self._membership.roster.members.values() if member.state is State.ACTIVE]

    def _nodes_down(self) -> Iterator[AlarmStatus]:
        """Without a majority, the alarm `no_majority` has the advice."""
        members = self._active_members()
        silent_ms = {
            name: min(
                [
                    self._membership.lifecycle.silent_ms(each.id, self._monitor.clock.now_ms)
                    for each in processes
                ]
            )
            for name, processes in by_node((each.name, each) for each in members).items()
            if not any(self._health.stalls.is_starved(each.id) for each in processes)
        }
        down = [name for name, ms in silent_ms.items() if ms > DOWN_MS_MAX]
        if not down or not self._monitor.availability.has_majority:
            return
        outage = self._health.outage()
        state = "is down, but still a member" if len(down) == 1 else "are down, but still members"
        advice = f"; {outage.explain(list(outage.stopped))}" if outage.stopped else f": {outage.remedy()}"
        text = f"{', '.join(down)} {state}{advice}"
        since_ms = self._monitor.clock.now_ms - min([silent_ms[name] for name in down])
        yield AlarmStatus("nodes_down", text, since_ms, self._health.down())

    def _stuck_moves(self, moves: list[MoveStatus]) -> Iterator[AlarmStatus]:
        now_ms = self._monitor.clock.now_ms
        for move in moves:
            progress = (move.groups_done, bool(move.waits_for), None if move.waits_for else move.copied_bytes)
            since_ms = self._start_times.note("move", move.kind, move.node, progress)
            name = f"the {_MOVE_NOUNS[move.kind]}" + (f" of {move.node}" if move.node else "")
            if move.waits_for and now_ms - since_ms > MOVE_WAITING_MS_MAX:
                yield AlarmStatus(
                    "move_stuck",
                    f"{name} waits because {move.waits_for}; {_stuck_move_advice(move)}",
                    since_ms,
                )
            elif move.groups_done is not None and now_ms - since_ms > MOVE_STALLED_MS_MAX:
                text = f"{name} makes no progress: {move.groups_done} of {move.groups} groups are done"
                yield AlarmStatus("move_stuck", f"{text}; {_SLOW_COPY_ADVICE}", since_ms)

    def _few_replicas_text(self) -> str:
        """A cluster that was founded with fewer nodes than replicas is meant to be so."""
        roster, nodes = (
            self._membership.roster,
            len({each.profile.node_name for each in self._active_members()}),
        )
        has_lost_nodes = any(each.departure is LeaveReason.LOST for each in roster.tombstones)
        if nodes >= roster.replicas or not (has_lost_nodes or roster.replicas > roster.formation.replicas):
            return ""
        return (
            f"the shards have {nodes} of the {roster.replicas} replicas that they should have: "
            f"add nodes, or accept it with `warren replicas {nodes}`"
        )

    def _describe_shared_failure_domain(self) -> str:
        """Name a host or zone whose failure would stop groups that could survive the failure of a node."""
        members, placements = self._active_members(), self._membership.roster.placements
        for kind, count_min in DOMAINS_MIN.items():
            domains: dict[int, str] = {each.id: getattr(each.profile, kind) for each in members}
            if not all(domains.values()) or len(set(domains.values())) < count_min:
                continue
            critical = Counter(
                domain
                for voters, _ in placements
                for domain, count in Counter([domains[node] for node in voters]).items()
                if count > 1 and len(voters) > 2 and 2 * count >= len(voters)
            )
            for domain, groups in critical.most_common(1):
                names = ", ".join(
                    {each.profile.node_name: None for each in members if domains[each.id] == domain}
                )
                return (
                    f"{names} share the {kind} {domain!r}, without which {groups} of {len(placements)} groups "
                    f"have no majority: add a node on another {kind}"
                )
        return ""


def _stuck_move_advice(move: MoveStatus) -> str:
    cancel = f", or cancel it with `warren undrain {move.node}`" if move.kind == "drain" else ""
    return f"remove that cause{cancel}"
