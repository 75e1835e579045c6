"""Measures the worst turn that a command causes.

`python -m tests.multiplying.work [SCENE ...]` prints the processor time of the worst turns, at ten times the usual
sizes.
"""

import gc
import multiprocessing
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import pairwise
from typing import NamedTuple

from node.system.allocators import tune_gc
from tests.counting import counted
from tests.multiplying.work_scenes import METADATA_SCENES, SHARD_SCENES, Meter, Replica, Scene
from tests.multiplying.work_table import METADATA_ROWS, SHARD_ROWS, Row

TURN_LINES_MAX = 2_500_000
"""The budget of a turn: a quarter of a second, at the 100 ns that a line takes. Most turns end after `TURN_NS`."""
LATER_TURNS_MAX = 3
"""Of the turns that follow a command. Later ones repeat these, with less left to do."""
SHOWN_MS_MIN = 100
ROUNDS = 3
SLACK = 1.25
SLACK_LINES = 100
"""Blocks are cut elsewhere, and searches take a step more."""


def rows_of(scene: Scene) -> tuple[Row, ...]:
    return SHARD_ROWS if scene in SHARD_SCENES else METADATA_ROWS


def play(row: Row, replica: Replica, meter: Meter, turns_max: int) -> Replica:
    replica.meter = meter
    if (command := row.act(replica)) is not None:
        replica.run(command)
    replica.follow(turns_max)
    return replica


class Lines(NamedTuple):
    """Of the longest entry, and of the longest step, within which no turn can end."""

    entry: int
    step: int


def worst_lines(row: Row, built: Replica) -> Lines:
    entries, steps = [], []

    @contextmanager
    def meter() -> Iterator[Callable[[], None]]:
        pauses = [0]
        with counted() as work:
            yield lambda: pauses.append(work.lines)
        entries.append(work.lines)
        steps.extend([end - start for start, end in pairwise([*pauses, work.lines])])

    play(row, built.copy(), meter, LATER_TURNS_MAX)
    return Lines(max(entries), max(steps))


def projected(before: int, after: int, scene: Scene) -> int:
    """The lines at the scene's full size, from those at its small size and at ten times that."""
    return after + max(after - before - SLACK_LINES, 0) * (scene.full - 10 * scene.small) // (9 * scene.small)


class Turn(NamedTuple):
    """Processor time, and the garbage collector's part of it."""

    ms: float
    collector_ms: float


def worst_turn(row: Row, replica: Replica) -> Turn:
    """With a checkpoint that becomes due."""
    turns = []

    @contextmanager
    def meter() -> Iterator[None]:
        times_s: list[float] = []  # the begin and the end of each collection
        gc.callbacks.append(lambda *_: times_s.append(time.process_time()))
        began_s = time.process_time()
        yield
        took_s = time.process_time() - began_s
        gc.callbacks.pop()
        turns.append(Turn(1000 * took_s, 1000 * (sum(times_s[1::2]) - sum(times_s[::2]))))

    if play(row, replica, meter, LATER_TURNS_MAX).machine.is_save_due:
        replica.save()
    return max(turns)


def may_be_long(row: Row, replica: Replica) -> bool:
    """A child process copies a large state fastest. Its times are too high: it pays for each page that it touches."""

    def take_round_robin() -> None:
        worst.value = worst_turn(row, replica).ms

    context = multiprocessing.get_context("fork")
    worst, child = context.RawValue("d"), context.Process(target=take_round_robin)
    child.start()
    child.join()
    assert child.exitcode == 0, row.name
    return bool(worst.value >= SHOWN_MS_MIN)


def median_turn(row: Row, built: Replica) -> Turn:
    turns = []
    for _ in range(ROUNDS):
        gc.collect()
        turns.append(worst_turn(row, built.copy()))
    return sorted(turns)[ROUNDS // 2]


def main() -> None:
    tune_gc()
    print(
        f"| scene | items | turns of {SHOWN_MS_MIN} ms or more (of which the garbage collector) |\n|---|---|---|"
    )
    for scene in sorted((*SHARD_SCENES, *METADATA_SCENES), key=lambda each: each.usual):
        if scene.name in sys.argv[1:] or not sys.argv[1:]:
            replica = scene.build(10 * scene.usual).copy()
            rows = [row for row in rows_of(scene) if may_be_long(row, replica)]
            turns = sorted([(median_turn(row, replica), row.name) for row in rows], reverse=True)
            shown = [f"{name} {ms:.0f} ({part:.0f})" for (ms, part), name in turns if ms >= SHOWN_MS_MIN]
            print(f"| {scene.name} | {10 * scene.usual:,} | {', '.join(shown)} |", flush=True)


if __name__ == "__main__":
    main()
