"""Finds a consistent cut: replicas of all groups, on any nodes, that hold exactly what was committed at one instant.

Each round asks every group for a ReadIndex, and notes how far its replica has applied once it has reached the answer.
Take an instant T between two rounds. The earlier round's indexes were committed at T, and the later round's are at
least what was committed at T. If they are equal, the replicas hold exactly what the cluster had committed at T, as
after a loss of power at T. That cut is consistent: a command is submitted after its cause in another group was
committed, so the cause of every entry in the cut is in the cut, too.

On a busy cluster no round succeeds by luck, so the leaders are asked to freeze (manager.py). The proof needs no freeze.
"""

from collections.abc import Callable, Mapping, Sequence
from enum import Enum, auto

from cluster.backoff import Backoff
from cluster.backup.export import Pause
from cluster.backup.pin_set import AnyPinSet, PinSetStep, positions_in
from cluster.backup.rounds import RoundRequest
from cluster.backup.stream import BackupFailed, Position
from cluster.cluster_time import Clock
from cluster.replication.envelope import FREEZE_MS_MAX, Freeze

FIRST_FREEZE_MS = FREEZE_MS_MAX // 8
"""A freeze ends at the first tick after its time, so this one pauses publishers for at most 250 ms."""
FREEZES_PER_DOUBLING = 3
"""After so many freezes in vain the next ones last twice as long: the disks or the links are too slow for them."""
BACKOFF_MS = 1_000
"""Between two freezes, so that clients keep most of the time."""
SEARCH_MS_MAX = 30_000


class Phase(Enum):
    """choosing -> saving -> catching up -> frozen -> backing off -> choosing ..."""

    CHOOSING = auto()  # until every group has a holder
    SAVING = auto()
    CATCHING_UP = auto()  # without a freeze: nobody is paused while a leader is missing or a replica lags
    FROZEN = auto()
    BACKING_OFF = auto()


class PositionPoll:
    """One step of all pin sets. `before`: the positions of the round that has just ended."""

    def __init__(
        self,
        pin_sets: Sequence[AnyPinSet],
        step: PinSetStep,
        before: Mapping[int, Position],
        request: RoundRequest | None = None,
    ) -> None:
        self.positions: dict[int, Position] = {}
        self.waiting = list(pin_sets)
        self._previous_positions = before
        for pin_set in pin_sets:
            if request is not None:
                pin_set.ask(step, request.numbers(pin_set.gids))
            else:
                pin_set.ask(step, [before[gid].index for gid in pin_set.gids] if before else ())

    def poll(self) -> bool:
        """Whether all pin sets have answered."""
        for pin_set in list(self.waiting):
            if not isinstance(answer := pin_set.poll(), Pause):
                self.positions |= positions_in(pin_set, answer)
                self.waiting.remove(pin_set)
        return not self.waiting

    @property
    def is_at_rest(self) -> bool:
        return all(
            self.positions[gid].index == position.index for gid, position in self._previous_positions.items()
        )


class CutSearch:
    """Repeats rounds and freezes until one round succeeds.

    Args:
        pin_sets: the search keeps its pin sets in this list. The owner releases those that are left.
        choose: see `choose_holders`.
        open_pin_set: makes a pin set on a node for some groups.
        broadcast: sends to all nodes, also to this one.
        request: of the standby that the cut is for; None: it is for a backup.

    Attributes:
        pause_ms: how long the last freeze lasted.
        instant_ms: the cluster's time when the last round began. The cut has all that was committed by then.
    """

    def __init__(
        self,
        pin_sets: list[AnyPinSet],
        clock: Clock,
        *,
        choose: Callable[[], dict[int, int]],
        open_pin_set: Callable[[int, list[int]], AnyPinSet],
        broadcast: Callable[[Freeze], None],
        request: RoundRequest | None = None,
    ) -> None:
        self._request = request
        self._pin_sets = pin_sets
        self._clock = clock
        self._choose_holders = choose
        self._open_pin_set = open_pin_set
        self._broadcast = broadcast
        self._deadline_ms = clock.now_ms + SEARCH_MS_MAX
        self._phase, self._phase_since_ms = Phase.CHOOSING, clock.now_ms
        self._holders: dict[int, int] = {}
        self._round = PositionPoll((), PinSetStep.SAVE, {})
        self._attempts = 0
        self._freeze_duration = Backoff(FIRST_FREEZE_MS, FREEZE_MS_MAX)
        self._freeze_duration.grow()
        self._failure = ""  # that has ended the last attempt
        self.pause_ms = self.instant_ms = 0

    @property
    def is_frozen(self) -> bool:
        return self._phase is Phase.FROZEN

    def step(self) -> list[Position] | None:
        """Go on. Returns the cut by group, once the pin sets have pinned it. Raises BackupFailed."""
        try:
            if self._advance():
                self.close()
                return [self._round.positions[gid] for gid in range(len(self._holders))]
        except BackupFailed as error:
            self._failure = str(error)
            self._back_off()
        if self._clock.now_ms >= self._deadline_ms:
            raise BackupFailed(self._failure_reason())
        return None

    def close(self) -> None:
        """End the freeze."""
        if self._phase is Phase.FROZEN:
            self.pause_ms = self._clock.now_ms - self._phase_since_ms
            self._broadcast(Freeze(0))
        self._enter(Phase.BACKING_OFF)

    def _enter(self, phase: Phase) -> None:
        self._phase, self._phase_since_ms = phase, self._clock.now_ms

    def _advance(self) -> bool:
        elapsed_ms = self._clock.now_ms - self._phase_since_ms
        if self._phase is Phase.BACKING_OFF and elapsed_ms < BACKOFF_MS:
            return False
        if self._phase in (Phase.BACKING_OFF, Phase.CHOOSING):
            self._begin_attempt()
        elif self._round.poll():
            return self._end_round()
        elif self._phase is Phase.FROZEN:
            self._end_overdue_freeze()
        elif elapsed_ms >= BACKOFF_MS and self._choose_holders() != self._holders:
            self._begin_attempt()  # a holder may be out of reach
        return False

    def _begin_attempt(self) -> None:
        self._release_pin_sets()
        self._holders, self.pause_ms = self._choose_holders(), 0
        if not all(self._holders.values()):
            self._phase, self._failure = Phase.CHOOSING, ""
        else:
            for node in dict.fromkeys(self._holders.values()):
                gids = [gid for gid, holder in self._holders.items() if holder == node]
                self._pin_sets.append(self._open_pin_set(node, gids))
            self._enter(Phase.SAVING)
            step = PinSetStep.SAVE if self._request is None else PinSetStep.FOLLOW
            self._round = PositionPoll(self._pin_sets, step, {}, self._request)
            self._round.poll()

    def _end_round(self) -> bool:
        if self._phase is Phase.SAVING:
            self._enter(Phase.CATCHING_UP)
        elif self._round.is_at_rest:
            # This node's roster is at least as new as that of the cut, so no shard of the cut is overlooked.
            if self._choose_holders().keys() != self._holders.keys():
                raise BackupFailed("shards were added during the backup: try again")
            return True
        elif self._phase is Phase.CATCHING_UP:
            self._failure = ""
            self._enter(Phase.FROZEN)
            self._broadcast(Freeze(self._freeze_duration.delay_ms))
        self._round = PositionPoll(self._pin_sets, PinSetStep.PROBE, self._round.positions)
        self.instant_ms = self._clock.ts
        if self._phase is Phase.FROZEN:
            self._end_overdue_freeze()
        return False

    def _end_overdue_freeze(self) -> None:
        if self._clock.now_ms - self._phase_since_ms >= self._freeze_duration.delay_ms:
            self._back_off()
            self._attempts += 1
            if self._attempts % FREEZES_PER_DOUBLING == 0:
                self._freeze_duration.grow()

    def _back_off(self) -> None:
        self.close()
        self._release_pin_sets()

    def _release_pin_sets(self) -> None:
        while self._pin_sets:
            self._pin_sets.pop().release()

    def _failure_reason(self) -> str:
        failure = f"no consistent cut within {SEARCH_MS_MAX // 1000} s"
        if self._failure and self._clock.now_ms - self._phase_since_ms <= BACKOFF_MS:
            return f"{failure}: {self._failure}"
        missing = [gid for gid, node in self._holders.items() if not node]
        if self._phase in (Phase.SAVING, Phase.CATCHING_UP) and not self._attempts:
            missing = sorted([gid for pin_set in self._round.waiting for gid in pin_set.unanswered()])
        if missing:
            return (
                f"{failure}: this node reaches no leader of, or lags behind in, groups "
                f"{', '.join(map(str, missing))}; see `warren status`, or use another node"
            )
        return f"{failure}: the groups did not come to rest in {self._attempts} pauses; try again under less load"
