"""The consistency check: replicas compare checksums of their states, and each node finds out whether its own has
diverged.

Periodically a leader appends an entry that requests checksums (cluster/replication/checksums.py). Each member sends
all others its checksums as of that entry. A large state is compared in parts, with one entry for each part. Where
replicas differ, those that agree with a majority of the members are taken to be right, and a node with a wrong
replica resyncs (resync.py). Without such a majority, an operator must decide.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from cluster.cluster_time import Clock
from cluster.membership.peer import Peer
from cluster.raft.membership import members
from cluster.repair.resync import ResyncLock
from cluster.replication.checksums import ChecksumReport, ChecksumRequest, Divergence
from cluster.replication.envelope import ResyncVote
from cluster.replication.group import Group
from cluster.replication.messenger import Messenger
from cluster.replication.turn import Turn
from cluster.types import EntryKind

COMPARE_MS = 60_000
"""Time from one comparison of a whole group to the next. There is none if nothing was applied in between."""
PART_INTERVAL_MS = 1_000
"""Time from one part of a group to the next."""
FIRST_CHECK_DELAY_MS = 5_000
"""A new leader waits this long before its first comparison: just after a change of leader, clients come first."""
PART_SIZE = 500
"""Queues, or rows of the metadata, in a part: about a millisecond of work."""
CHECKS_KEPT_MAX = 8
"""Comparisons of a group whose checksums are kept, because some members come to a comparison late."""


@dataclass(slots=True)
class _CheckState:
    due_ms: int = 0  # when this node, if it leads, proposes the next comparison
    index: int = 0  # index of the last comparison
    following: int = 0  # where the next part begins
    first_part_index: int = 0  # index of the comparison of the first part
    reports: dict[int, dict[int, ChecksumReport]] = field(default_factory=dict)  # by index and member
    # Comparisons that cannot be judged without the checksums of others.
    open: dict[int, None] = field(default_factory=dict)
    lacks_rolling_hash: bool = False  # a member does not know the checksum of its log
    divergence: Divergence | None = None


class ConsistencyCheck:
    def __init__(
        self,
        node: int,
        groups: Mapping[int, Group],
        peers: Mapping[int, Peer],
        clock: Clock,
        messenger: Messenger,
        *,
        unrecovered: Callable[[], int],
    ) -> None:
        """Args: unrecovered: `ReplicaSet.count_unrecovered`."""
        self._count_unrecovered = unrecovered
        self._node = node
        self._groups = groups
        self._peers = peers
        self._clock = clock
        self._messenger = messenger
        self._states: dict[int, _CheckState] = {}
        self.unreported: list[Divergence] = []
        self.resync_lock = ResyncLock(node, peers, messenger)
        messenger.on(ChecksumReport, self._receive_report)
        messenger.on(ResyncVote, self._receive_resync_vote)

    @property
    def divergences(self) -> Iterator[Divergence]:
        """The newest divergence of each group, until a later comparison of the whole group finds none."""
        return (state.divergence for state in self._states.values() if state.divergence is not None)

    def report(self, turn: Turn) -> None:
        """Put into the turn what was found since the last one, and whether this node must resync."""
        turn.divergences, self.unreported = self.unreported, []
        if self.resync_lock.is_complete:
            turn.resync = self.resync_lock.reason

    def tick(self) -> None:
        """Propose the checks that are due. Call this about twice a second."""
        for gid, state in self._states.items():
            for index in list(state.open):
                self._compare(self._groups[gid], index)
        self._propose_check()
        self.resync_lock.request()

    def drop_group(self, gid: int) -> None:
        """The local replica is deleted."""
        self._states.pop(gid, None)

    def _propose_check(self) -> None:
        """As a leader, have one group compared. Many at once would slow down what clients wait for."""
        now_ms = self._clock.now_ms
        due: list[tuple[int, int]] = []
        for gid, group in self._groups.items():
            state = self._state(gid)
            if not group.leads or len(members(group.raft.configuration)) < 2:
                state.due_ms = now_ms + FIRST_CHECK_DELAY_MS
            elif state.due_ms <= now_ms and (
                state.following or group.applied > state.index or state.divergence
            ):
                due.append((state.due_ms, gid))
        if due:
            gid = min(due)[1]
            group, state = self._groups[gid], self._states[gid]
            request = ChecksumRequest(state.following, PART_SIZE, state.lacks_rolling_hash)
            if group.raft.propose(EntryKind.COMPARE, [request.encode()]) is not None:
                state.due_ms = now_ms + COMPARE_MS
                group.touch()

    def applied(self, group: Group, own: ChecksumReport) -> None:
        """This node's replica has computed its checksums for a comparison: send them to the others."""
        state = self._state(group.id)
        state.index, state.following = own.index, own.following
        state.due_ms = self._clock.now_ms + (PART_INTERVAL_MS if own.following else COMPARE_MS)
        if not own.start:
            if state.divergence is not None and state.divergence.index < state.first_part_index:
                state.divergence = None
            state.first_part_index = own.index
        for member in members(group.raft.configuration):
            if member != self._node:
                self._messenger.send(member, own)
        self._receive_report(self._node, own)

    def _receive_resync_vote(self, node: int, message: ResyncVote) -> None:
        self.resync_lock.receive(node, message, is_intact=not self._count_unrecovered())

    def _receive_report(self, node: int, report: ChecksumReport) -> None:
        state = self._state(report.group)
        state.reports.setdefault(report.index, {})[node] = report
        while len(state.reports) > CHECKS_KEPT_MAX:
            oldest = min(state.reports)
            del state.reports[oldest]
            state.open.pop(oldest, None)
        if report.index in state.reports:
            self._compare(self._groups[report.group], report.index)

    def _compare(self, group: Group, index: int) -> None:
        state = self._states[group.id]
        reports = state.reports[index]
        own = reports.get(self._node)
        if own is None:
            return
        sides = _group_by_checksum(reports)
        nodes = members(group.raft.configuration)
        state.lacks_rolling_hash = any(not each.rolling_hash for each in reports.values())
        if len(sides) < 2:
            if len(reports) >= len(nodes):
                del state.reports[index]
                if (
                    not own.following
                    and state.divergence
                    and state.divergence.index < state.first_part_index <= index
                ):
                    state.divergence = None  # a whole pass has agreed, and in an idle group no other follows
            return
        has_majority = 2 * len(sides[0]) > len({*nodes, *reports})  # some may have left since they reported
        awaited = [
            node for node, peer in self._peers.items() if peer.up and node in nodes and node not in reports
        ]
        if awaited and not has_majority:
            state.open[index] = None
            return
        state.open.pop(index, None)
        wrong = tuple(sorted(node for side in sides[1:] for node in side)) if has_majority else ()
        entities = _differing_uids(reports, sides)
        self._record_divergence(
            state, Divergence(group.id, index, sides, wrong, entities, self._clock.now_ms)
        )

    def _record_divergence(self, state: _CheckState, divergence: Divergence) -> None:
        previous = state.divergence
        if previous is not None and (
            previous.sides == divergence.sides or (previous.wrong and not divergence.wrong)
        ):
            # This was reported already. Which members are wrong stays known, even while a member that proved it is
            # down.
            entities = tuple(sorted({*previous.entities, *divergence.entities}))
            state.divergence = previous._replace(index=divergence.index, entities=entities)
            return
        state.divergence = divergence
        self.unreported.append(divergence)
        if self._node in divergence.wrong and not self.resync_lock.reason:
            self.resync_lock.reason = (
                f"this node's replica of group {divergence.group} differs from the majority's"
            )

    def _state(self, group: int) -> _CheckState:
        state = self._states.get(group)
        if state is None:
            state = self._states[group] = _CheckState()
        return state


def _group_by_checksum(reports: Mapping[int, ChecksumReport]) -> tuple[tuple[int, ...], ...]:
    """The members, put together by equal checksums. The largest side comes first."""
    has_rolling_hashes = all(each.rolling_hash for each in reports.values())
    sides: dict[tuple[bytes, int, int], list[int]] = {}
    for node, each in sorted(reports.items()):
        sides.setdefault(
            (each.state, each.following, each.rolling_hash if has_rolling_hashes else 0), []
        ).append(node)
    return tuple(sorted((tuple(side) for side in sides.values()), key=lambda side: (-len(side), side)))


def _differing_uids(
    reports: Mapping[int, ChecksumReport], sides: tuple[tuple[int, ...], ...]
) -> tuple[int, ...]:
    entities = [reports[side[0]].entities() for side in sides]
    return tuple(sorted({uid for other in entities[1:] for uid, _ in entities[0] ^ other}))
