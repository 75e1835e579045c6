"""The work of one turn does not grow with the state, except as work_table.py says. `-s` prints what grows.

Work is counted in lines of Python. A loop in C is one line, so `python -m tests.multiplying.work` measures times.
"""

import pytest

from node.broker.effects import Rejection, Reply
from node.broker.metadata.changes import ChangeKind, decode_commands
from node.broker.queues import engine
from node.broker.queues.checkpoint import machine_rows
from node.broker.queues.commands import CommandKind
from node.broker.queues.commands.framing import frames
from node.broker.queues.handlers import acks, reconfigure
from node.broker.queues.mqtt import handlers, lifecycle, queries
from node.broker.queues.ordering import key_order
from node.broker.queues.state import consumer, queue
from node.broker.queues.streams import merging
from node.errors import AmqpError
from tests.multiplying.work import SLACK, SLACK_LINES, TURN_LINES_MAX, play, projected, rows_of, worst_lines
from tests.multiplying.work_scenes import METADATA_SCENES, SHARD_SCENES, Scene
from tests.multiplying.work_table import BLOCKS, METADATA_ROWS, NONE, SHARD_ROWS, Growth
from tests.sweeps import sweep


@pytest.fixture(autouse=True)
def _small_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    """So that N is above each of them."""
    for module, name, value in (
        (engine, "ASSIGN_SLICES_MAX", 32),
        (engine, "DUE_RUNS_PER_APPLY_MAX", 32),
        (engine, "UNPORTIONED_MAX", 64),
        (acks, "UNPORTIONED_MAX", 64),
        (engine, "PORTION_RUNS", 32),
        (consumer, "PORTION_RUNS", 32),
        (consumer, "HELD_SHIFT", 5),
        (queue, "STEP_BLOCKS_MAX", 1),
        (machine_rows, "STEP_DELIVERIES_MAX", 32),
        (reconfigure, "BACKFILL_RUNS_MAX", 100),
        (key_order, "LOOK_AHEAD_RUNS", 32),
        (merging, "WINDOW_WEIGHT", 64 << 10),
        (handlers, "VHOST_DROP_BATCH_MAX", 16),
        (lifecycle, "FIRED_TIMERS_MAX", 16),
        (queries, "PAGE_ITEMS_MAX", 16),
    ):
        monkeypatch.setattr(module, name, value)


def test_each_kind_of_command_has_a_row() -> None:
    assert {row.kind.name for row in SHARD_ROWS if row.kind} == set(CommandKind.__members__)
    assert {row.kind.name for row in METADATA_ROWS if row.kind} == set(ChangeKind.__members__)


def test_no_command_lets_a_backlog_cost_more_than_its_blocks() -> None:
    backlogs = [scene for scene in SHARD_SCENES if scene.unit == "backlog"]
    assert max(row.bound(scene) for row in SHARD_ROWS for scene in backlogs) == BLOCKS


def test_command_of_each_row_is_applied_and_accepted_in_some_scene() -> None:
    accepted = set()
    for scene in (
        SHARD_SCENES[0],
        *[each for each in SHARD_SCENES if each.name == "stream"],
        METADATA_SCENES[0],
    ):
        built = scene.build(200)
        decode = frames if scene in SHARD_SCENES else decode_commands
        for row in rows_of(scene):
            replica = play(row, built.copy(), built.meter, 1)
            kinds = [
                command[0] for entry in replica.log[len(built.log) :] for command in decode(entry.data, 0)
            ]
            replies = [effect.value for effect in replica.effects if isinstance(effect, Reply)]
            if row.kind in (*kinds, None) and not any(
                isinstance(one, Rejection | AmqpError) for one in replies
            ):
                accepted.add(id(row))
    assert [row.name for row in (*SHARD_ROWS, *METADATA_ROWS) if id(row) not in accepted] == []


SCENES = [*SHARD_SCENES, *METADATA_SCENES]
SAMPLE = ("ordered", "consumers", "bindings")


@pytest.mark.starts_early
@pytest.mark.parametrize(
    "scene",
    sweep(SCENES, sample=[each for each in SCENES if each.name in SAMPLE]),
    ids=lambda scene: scene.name,
)
def test_worst_turn_grows_no_more_than_its_row_says(scene: Scene) -> None:
    few, many = scene.build(scene.small), scene.build(10 * scene.small)
    lines, excessive = [], []
    for row in rows_of(scene):
        (before, step_before), (after, step_after) = worst_lines(row, few), worst_lines(row, many)
        if (step_lines := projected(step_before, step_after, scene)) > TURN_LINES_MAX:
            excessive.append(f"{row.name}: a step of {step_lines:,} lines at the full size")
        excess = after - SLACK * before - SLACK_LINES
        found = next((each for each in Growth if excess <= each * 9 * scene.small), None)
        if found is not NONE:
            lines.append(f"{row.name} {before:,} to {after:,} ({found.name.lower() if found else 'more'})")
        if found is None or found > row.bound(scene):
            excessive.append(lines[-1])
    print(f"\n| {scene.name} | {scene.small:,} | {len(rows_of(scene)) - len(lines)} | {'; '.join(lines)} |")
    assert excessive == []
