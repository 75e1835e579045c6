"""Replicas compare their states. Each node finds out by itself which replicas differ, and whether its own is wrong.

Now and then a leader writes an entry that asks for checksums (cluster/replication/checksums.py). Each member tells
all others its checksum as of that entry. A large state is compared in parts, with one entry for each part. Where
replicas differ, those that agree with a majority of the members are taken to be right. A node with a wrong replica
begins anew (resync.py). Without such a majority nobody can tell which replica is right, and people must decide.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from cluster.clock import Clock
from cluster.membership.peer import Peer
from cluster.repair.resync import ResyncLock
from cluster.replication.checksums import ChecksumReport, ChecksumRequest, Divergence
from cluster.replication.envelope import Envelope, Handler, ResyncVote
from cluster.replication.group import Group
from cluster.replication.turn import Turn
from cluster.types import EntryKind

COMPARE_MS = 60_000
"""Time from one comparison of a whole group to the next. There is none if nothing was applied in between."""
PART_MS = 1_000
"""Time from one part of a group to the next."""
FIRST_MS = 5_000
"""A new leader waits this long before its first comparison: just after a change of leader, clients come first."""
PART_SIZE = 500
"""Queues, or rows of the metadata, in a part: about a millisecond of work."""
KEPT_MAX = 8
"""Comparisons of a group whose checksums are kept, because some members come to a comparison late."""


@dataclass(slots=True)
class _Course:
    """How far the comparisons of one group have come."""

    due_ms: int = 0  # when this node, if it leads, asks for the next comparison
    index: int = 0  # index of the last comparison
    following: int = 0  # where the next part begins
    began: int = 0  # index of the comparison of the first part
    sums: dict[int, dict[int, ChecksumReport]] = field(default_factory=dict)  # by index and member
    # Comparisons that cannot be judged without the checksums of others.
    open: dict[int, None] = field(default_factory=dict)
    lacks_trail: bool = False  # a member does not know the checksum of its log
    found: Divergence | None = None


class ConsistencyCheck:
    """The comparisons of all groups of one node."""

    def __init__(
        self,
        node: int,
        groups: Mapping[int, Group],
        peers: Mapping[int, Peer],
        clock: Clock,
        envelope: Callable[[int], Envelope],
    ) -> None:
        """Args: groups, peers: of the host, which keeps them up to date; envelope: returns this turn's to a peer."""
        self._node = node
        self._groups = groups
        self._peers = peers
        self._clock = clock
        self._envelope = envelope
        self._courses: dict[int, _Course] = {}
        self._news: list[Divergence] = []
        self.resync_lock = ResyncLock(node, peers, envelope)

    @property
    def divergences(self) -> Iterator[Divergence]:
        """The newest disagreement of each group, until a later comparison of the whole group finds none."""
        return (course.found for course in self._courses.values() if course.found is not None)

    @property
    def has_pending_work(self) -> bool:
        """Whether `report` has anything to report."""
        return bool(self._news or (self.resync_lock.reason and self.resync_lock.is_complete))

    def report(self, turn: Turn) -> None:
        """Put into the turn what was found since the last one, and whether this node must begin anew."""
        turn.divergences, self._news = self._news, []
        if self.resync_lock.is_complete:
            turn.resync = self.resync_lock.reason

    def tick(self) -> None:
        """Ask for the comparisons that are due. Call this about twice a second."""
        for gid, course in self._courses.items():
            for index in list(course.open):
                self._judge(self._groups[gid], index)
        self._ask()
        self.resync_lock.request()

    def _ask(self) -> None:
        """As a leader, have one group compared. Many at once would slow down what clients wait for."""
        now_ms = self._clock.now_ms
        due: list[tuple[int, int]] = []
        for gid, group in self._groups.items():
            course = self._course(gid)
            if not group.leads or len(_members(group)) < 2:
                course.due_ms = now_ms + FIRST_MS
            elif course.due_ms <= now_ms and (course.following or group.applied > course.index):
                due.append((course.due_ms, gid))
        if due:
            gid = min(due)[1]
            group, course = self._groups[gid], self._courses[gid]
            question = ChecksumRequest(course.following, PART_SIZE, course.lacks_trail)
            if group.raft.propose(EntryKind.COMPARE, [question.encode()]) is not None:
                course.due_ms = now_ms + COMPARE_MS
                group.touch()

    def applied(self, group: Group, mine: ChecksumReport) -> None:
        """This node's replica has computed its checksums for a comparison: tell the others."""
        course = self._course(group.id)
        course.index, course.following = mine.index, mine.following
        course.due_ms = self._clock.now_ms + (PART_MS if mine.following else COMPARE_MS)
        if not mine.start:
            if course.found is not None and course.found.index < course.began:
                course.found = None
            course.began = mine.index
        for member in _members(group):
            if member != self._node:
                self._envelope(member).rare.append(mine)
        self._receive_sum(self._node, mine)

    def handlers(self) -> Mapping[type, Handler]:
        """The functions that take what peers say about comparisons, and about who begins anew."""
        return {ChecksumReport: self._receive_sum, ResyncVote: self._receive_anew}

    def _receive_anew(self, node: int, said: ResyncVote) -> None:
        is_whole = not any(group.raft.recovering for group in self._groups.values())
        self.resync_lock.receive(node, said, is_whole=is_whole)

    def _receive_sum(self, node: int, told: ChecksumReport) -> None:
        course = self._course(told.group)
        course.sums.setdefault(told.index, {})[node] = told
        while len(course.sums) > KEPT_MAX:
            oldest = min(course.sums)
            del course.sums[oldest]
            course.open.pop(oldest, None)
        if told.index in course.sums:
            self._judge(self._groups[told.group], told.index)

    def _judge(self, group: Group, index: int) -> None:
        course = self._courses[group.id]
        sums = course.sums[index]
        mine = sums.get(self._node)
        if mine is None:
            return
        sides = _sides(sums)
        members = _members(group)
        course.lacks_trail = any(not one.rolling_hash for one in sums.values())
        if len(sides) < 2:
            if len(sums) == len(members):
                del course.sums[index]
            return
        has_majority = 2 * len(sides[0]) > len(members)
        awaited = [node for node in members if node not in sums and self._peers[node].up]
        if awaited and not has_majority:
            course.open[index] = None
            return
        course.open.pop(index, None)
        wrong = tuple(sorted(node for side in sides[1:] for node in side)) if has_majority else ()
        things = _differing(sums, sides)
        self._note(course, Divergence(group.id, index, sides, wrong, things, self._clock.now_ms))

    def _note(self, course: _Course, found: Divergence) -> None:
        known = course.found
        if known is not None and (known.sides == found.sides or (known.wrong and not found.wrong)):
            # This was reported already. Which members are wrong stays known, even while a member that proved it is
            # down.
            things = tuple(sorted({*known.entities, *found.entities}))
            course.found = known._replace(index=found.index, entities=things)
            return
        course.found = found
        self._news.append(found)
        if self._node in found.wrong and not self.resync_lock.reason:
            self.resync_lock.reason = (
                f"this node's replica of group {found.group} differs from the majority's"
            )

    def _course(self, group: int) -> _Course:
        course = self._courses.get(group)
        if course is None:
            course = self._courses[group] = _Course()
        return course


def _members(group: Group) -> tuple[int, ...]:
    configuration = group.raft.configuration
    return configuration.voters + configuration.learners


def _sides(sums: Mapping[int, ChecksumReport]) -> tuple[tuple[int, ...], ...]:
    """The members, put together by equal checksums. The largest side comes first."""
    knows_trail = all(one.rolling_hash for one in sums.values())
    sides: dict[tuple[bytes, int, int], list[int]] = {}
    for node, one in sorted(sums.items()):
        sides.setdefault((one.state, one.following, one.rolling_hash if knows_trail else 0), []).append(node)
    return tuple(sorted((tuple(side) for side in sides.values()), key=lambda side: (-len(side), side)))


def _differing(sums: Mapping[int, ChecksumReport], sides: tuple[tuple[int, ...], ...]) -> tuple[int, ...]:
    """The uids of the things on which the sides do not agree."""
    things = [sums[side[0]].entities() for side in sides]
    return tuple(sorted({uid for other in things[1:] for uid, _ in things[0] ^ other}))
