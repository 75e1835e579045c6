"""A message operation cuts waiting dead letters out of their lines, and a browse meets each of them."""

import random
from itertools import chain

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.queues import commands, log_order
from node.broker.queues.browse import LETTER_STATES, MessageState, cursor_after
from node.broker.queues.commands import MessageAction, MessageRange
from node.broker.queues.commands.admin import WAITING_LETTERS
from node.broker.queues.commands.waiting_letters import release, set_aside
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.returned import Place
from node.broker.queues.state.waiting_letters import NO_TARGET, Obstacle
from tests.broker.queues.driver import HEADER_BYTES, Driver, config, enqueue, replies
from tests.broker.queues.tiny_blocks import Q, seen, use_tiny_blocks, view
from tests.broker.queues.whole_state import unbalanced
from tests.counting import counted
from tests.sweeps import sweep

OTHER = 8
ALL = 1 << 40
TARGETS = ((), ((OTHER, Obstacle.TARGET_FULL),), ((OTHER, Obstacle.BACKLOG), (9, Obstacle.TARGET_AWAY)))


def dying() -> Driver:
    """Each message of its queue becomes a dead letter at once."""
    driver = Driver()
    driver.queue(Q, config(x_max_length=0, x_dead_letter_exchange="dead"))
    return driver


def numbered(machine: QueueMachine, state: MessageState) -> dict[Place, int]:
    positions = [cursor_after(run, at) for run in seen(machine, state) for at in range(run.messages)]
    return {position[3:]: position[2] for position in positions}


def operation(action: MessageAction, places: list[Place], due_ms: int = WAITING_LETTERS) -> commands.Parts:
    return commands.message_op(1, Q, action, OTHER, [MessageRange(*place, 1, due_ms) for place in places])


def in_several_lines(chance: random.Random) -> Driver:
    driver = dying()
    for _ in range(25):
        driver.run(*[enqueue([Q], chance.randrange(1, 5)) for _ in range(chance.randrange(1, 3))])
        driver.run(set_aside(Q, ALL, chance.choice(TARGETS)))
    return driver


@pytest.mark.parametrize("seed", sweep(range(6), sample=range(2)))
def test_the_other_letters_keep_their_numbers_on_every_replica(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_tiny_blocks(monkeypatch)
    driver = in_several_lines(chance := random.Random(seed))
    waiting, moved = numbered(driver.machine, MessageState.WAITING), list[Place]()
    while waiting:
        chosen = chance.sample(list(waiting), min(len(waiting), chance.randrange(1, 20)))
        action = chance.choice([MessageAction.DELETE, MessageAction.MOVE, MessageAction.REDRIVE])
        moved += sorted(chosen, key=waiting.__getitem__) if action is not MessageAction.DELETE else []
        waiting = {place: number for place, number in waiting.items() if place not in chosen}
        driver.run(operation(action, chosen))
        driver.checkpoint()  # so only one replica has packed its lines
        for machine in (*driver.machines.values(), driver.restored()):
            assert list(numbered(machine, MessageState.WAITING).items()) == list(waiting.items())
            assert [each for each in numbered(machine, MessageState.OUTBOX) if each not in waiting] == moved
            assert not unbalanced(machine) and not seen(machine, MessageState.LEAVING)
        assert view(driver.restored()) == view(driver.machine)
    assert driver.machine.waiting_letters(Q) is None and not driver.machine.awaited_targets


def test_letter_is_taken_only_if_it_was_selected_as_waiting_and_still_waits() -> None:
    driver = dying()
    driver.run(enqueue([Q], 2), set_aside(Q, 1, ()))
    (waiting,), (leaving,) = [numbered(driver.machine, state) for state in LETTER_STATES]
    operations = [
        operation(MessageAction.DELETE, [waiting], due_ms=0),
        operation(MessageAction.DELAY, [waiting]),
        operation(MessageAction.DELETE, [leaving]),
        operation(MessageAction.DELETE, [waiting, waiting, leaving]),
    ]
    assert replies(driver.run(*operations)) == [0, 0, 0, 1]


@pytest.mark.parametrize("seed", range(4))
def test_each_letter_is_met_once_while_letters_are_released_and_set_aside(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_tiny_blocks(monkeypatch)
    monkeypatch.setattr(log_order, "WINDOW_RUNS_MIN", 2)
    monkeypatch.setattr(log_order, "WINDOW_RUNS_MAX", 5)
    driver = in_several_lines(chance := random.Random(seed))
    expected, met = sorted(numbered(driver.machine, MessageState.WAITING)), list[Place]()
    queue = driver.machine.stored_queues()[Q]
    for step in log_order.browse_by_place(queue, LETTER_STATES, (0, 0, 0), lambda: 8):
        met += [cursor_after(run, at)[3:] for run in step for at in range(run.messages)]
        some = queue.outbox.first_due_number + chance.randrange(9)
        driver.run(chance.choice([release(Q, NO_TARGET), set_aside(Q, some, ()), set_aside(Q, some, ())]))
    assert met == expected


def test_no_step_grows_with_the_line() -> None:
    longest = []
    for count in (2_000, 8_000):
        driver = dying()
        for _ in range(count // 100):
            driver.run(*[enqueue([Q], 1)] * 100, set_aside(Q, ALL, ()))
        driver.checkpoint()
        runs = chain.from_iterable(driver.machine.browse(Q, MessageState.WAITING, (0,) * 6))
        places = [run.position[3:] for run in runs][:: count // 100]
        data = bytes(HEADER_BYTES) + b"".join(operation(MessageAction.MOVE, places))
        steps = driver.machine.apply_in_steps(
            ApplyContext(driver.index + 1, driver.ts, 1), data, HEADER_BYTES
        )
        lines, is_done = [], False
        while not is_done:
            with counted() as work:
                is_done = next(steps, "done") == "done"
            lines.append(work.lines)
        assert len(numbered(driver.machine, MessageState.WAITING)) == count - 100
        longest.append(max(lines))
    assert longest[1] < 1.5 * longest[0]
