"""Finds a consistent cut: a moment at which this node's replicas have applied exactly what was committed.

A round notes how far each replica has applied its log, at one instant T, and then asks each group for a ReadIndex. The
answer is at least what the group had committed at T. If no replica has to apply more to reach its answer, the replicas
hold exactly what the cluster had committed at T, as after a loss of power at T. That cut is consistent: a command is
submitted after its cause in another group was committed, so the cause of every entry in the cut is in the cut, too.

On a busy cluster no round succeeds by luck, so the leaders are asked to freeze (freeze.py). The proof needs no freeze.
"""

from collections.abc import Callable, Mapping
from enum import Enum, auto

from cluster.backup.stream import BackupFailed
from cluster.cluster_time import Clock
from cluster.replication.envelope import FREEZE_MS_MAX, Freeze
from cluster.replication.group import Group
from cluster.replication.read_barriers import Barrier

FIRST_FREEZE_MS = 200
"""A freeze ends at the first tick after its time, so this one pauses publishers for at most 250 ms."""
ATTEMPTS_PER_DURATION = 3
"""After so many freezes in vain the next ones last twice as long: the disks or the links are too slow for them."""
BACKOFF_MS = 1_000
"""Between two freezes, so that clients keep most of the time."""
SEARCH_MS_MAX = 30_000


class Phase(Enum):
    """saving -> catching up -> frozen -> backing off -> saving ... A round may succeed in the second or third."""

    SAVING = auto()  # one group after the other saves its changed rows, so that few are left for the freeze
    CATCHING_UP = (
        auto()
    )  # a round without a freeze: nobody is paused while a leader is missing or a replica lags
    FROZEN = auto()
    BACKING_OFF = auto()


class Round:
    """One check whether the replicas hold exactly what is committed."""

    def __init__(self, groups: Mapping[int, Group]) -> None:
        self._probes: list[tuple[Group, int, Barrier]] = [
            (group, group.applied, group.read_index()) for group in groups.values()
        ]

    def unanswered(self) -> list[int]:
        """The groups whose replica has no ReadIndex yet, or has not applied up to it."""
        return [
            group.id
            for group, _, barrier in self._probes
            if group.installing or not 0 < barrier.index <= group.applied
        ]

    @property
    def is_abandoned(self) -> bool:
        """Whether a group has dropped its barrier, as it does when this node's epoch ends."""
        return any(not barrier.index and not group.awaits(barrier) for group, _, barrier in self._probes)

    @property
    def is_at_rest(self) -> bool:
        return all(group.applied == applied for group, applied, _ in self._probes)

    def cancel(self) -> None:
        for group, _, barrier in self._probes:
            group.cancel(barrier)


class CutSearch:
    """Repeats rounds and freezes until one round succeeds. `pause_ms`: how long the last freeze lasted."""

    def __init__(
        self, groups: Mapping[int, Group], clock: Clock, broadcast: Callable[[Freeze], None]
    ) -> None:
        """Args: broadcast: sends to all nodes, also to this one."""
        self._groups = groups
        self._clock = clock
        self._broadcast = broadcast
        self._deadline_ms = clock.now_ms + SEARCH_MS_MAX
        self._phase, self._since_ms = Phase.SAVING, clock.now_ms
        self._unsaved = list(groups.values())
        self._round: Round | None = None
        self._attempts = 0
        self.pause_ms = 0

    def step(self) -> bool:
        """Go on. True: the replicas are a consistent cut now, until one applies an entry. Raises BackupFailed."""
        if self._round is not None and not self._round.unanswered() and self._round.is_at_rest:
            self.close()
            return True
        if self._clock.now_ms >= self._deadline_ms:
            raise BackupFailed(self._why_not())
        elapsed_ms = self._clock.now_ms - self._since_ms
        match self._phase:
            case Phase.SAVING:
                self._save_next()
            case Phase.FROZEN if elapsed_ms >= self._freeze_ms:
                self.close()
                self._attempts += 1
            case Phase.CATCHING_UP | Phase.FROZEN:
                self._continue_rounds()
            case Phase.BACKING_OFF if elapsed_ms >= BACKOFF_MS:
                self._unsaved, self.pause_ms = list(self._groups.values()), 0
                self._enter(Phase.SAVING)
        return False

    def close(self) -> None:
        """End the round and the freeze."""
        if self._round is not None:
            self._round.cancel()
            self._round = None
        if self._phase is Phase.FROZEN:
            self.pause_ms = self._clock.now_ms - self._since_ms
            self._broadcast(Freeze(0))
        self._enter(Phase.BACKING_OFF)

    @property
    def _freeze_ms(self) -> int:
        return min(FIRST_FREEZE_MS << self._attempts // ATTEMPTS_PER_DURATION, FREEZE_MS_MAX)

    def _enter(self, phase: Phase) -> None:
        self._phase, self._since_ms = phase, self._clock.now_ms

    def _save_next(self) -> None:
        if self._unsaved:
            self._unsaved.pop().compactor.gather()
        else:
            self._enter(Phase.CATCHING_UP)
            self._round = Round(self._groups)

    def _continue_rounds(self) -> None:
        assert self._round is not None
        is_answered = not self._round.unanswered()
        if is_answered and self._phase is Phase.CATCHING_UP:
            self._enter(Phase.FROZEN)
            self._broadcast(Freeze(self._freeze_ms))
        if is_answered or self._round.is_abandoned:
            self._round.cancel()
            self._round = Round(self._groups)

    def _why_not(self) -> str:
        failure = f"no consistent cut within {SEARCH_MS_MAX // 1000} s"
        if self._round is not None and self._phase is Phase.CATCHING_UP and not self._attempts:
            groups = ", ".join(map(str, self._round.unanswered()))
            return (
                f"{failure}: this node reaches no leader of, or lags behind in, groups {groups}; "
                "see `warren status`, or use another node"
            )
        return f"{failure}: the groups did not come to rest in {self._attempts} pauses; try again under less load"
