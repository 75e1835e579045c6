"""Measures the worst turn that a command causes.

`python -m tests.multiplying.work [SCENE ...]` prints the processor time of the worst turns, at ten times the usual
sizes.
"""

import gc
import multiprocessing
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

from tests.counting import counted
from tests.multiplying.work_scenes import METADATA_SCENES, SHARD_SCENES, Meter, Replica, Scene
from tests.multiplying.work_table import METADATA_ROWS, SHARD_ROWS, Row

LATER_TURNS_MAX = 3
"""Of the turns that follow a command. Later ones repeat these, with less left to do."""
SHOWN_MS_MIN = 50


def rows_of(scene: Scene) -> tuple[Row, ...]:
    return SHARD_ROWS if scene in SHARD_SCENES else METADATA_ROWS


def play(row: Row, replica: Replica, meter: Meter, turns_max: int) -> Replica:
    replica.meter = meter
    if (command := row.act(replica)) is not None:
        replica.run(command)
    replica.follow(turns_max)
    return replica


def worst_lines(row: Row, built: Replica) -> int:
    turns = []

    @contextmanager
    def meter() -> Iterator[None]:
        with counted() as work:
            yield
        turns.append(work.lines)

    play(row, built.copy(), meter, LATER_TURNS_MAX)
    return max(turns)


def worst_ms(row: Row, replica: Replica) -> float:
    """With a checkpoint that becomes due. A child process takes the turns: that copies a large state fastest."""
    turns = []

    @contextmanager
    def meter() -> Iterator[None]:
        began_s = time.process_time()
        yield
        turns.append(1000 * (time.process_time() - began_s))

    def take_turns() -> None:
        if play(row, replica, meter, LATER_TURNS_MAX).machine.is_save_due:
            replica.save()
        worst.value = max(turns)

    context = multiprocessing.get_context("fork")
    worst, child = context.RawValue("d"), context.Process(target=take_turns)
    child.start()
    child.join()
    assert child.exitcode == 0, row.name
    return float(worst.value)


def main() -> None:
    gc.disable()  # as in a node, which collects rarely
    print(f"| scene | items | worst turn, ms | turns of {SHOWN_MS_MIN} ms or more |\n|---|---|---|---|")
    for scene in sorted((*SHARD_SCENES, *METADATA_SCENES), key=lambda each: each.usual):
        if scene.name in sys.argv[1:] or not sys.argv[1:]:
            replica = scene.build(10 * scene.usual).copy()
            gc.collect()
            times = sorted([(worst_ms(row, replica), row.name) for row in rows_of(scene)], reverse=True)
            shown = ", ".join([f"{name} {ms:.0f}" for ms, name in times if ms >= SHOWN_MS_MIN])
            print(f"| {scene.name} | {10 * scene.usual:,} | {times[0][0]:.0f} | {shown} |", flush=True)


if __name__ == "__main__":
    main()
