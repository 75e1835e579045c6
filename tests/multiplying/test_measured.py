"""An event makes a node grow by no more than was admitted, and takes no turn beyond its budget. `-s` prints the costs.

Nothing here is declared. The settings are those of memory_table.py, which has every argument of the product's table
(test_memory.py). test_work.py does the same for the steps of every command.
"""

from collections.abc import Callable
from typing import Any

import pytest

from cluster.replication import steps
from node.broker.argument_tables import encode_table
from node.broker.exchanges.topic_trie import TopicTrie
from node.broker.metadata.policies import lookup
from node.broker.queue_arguments import DEDUPLICATION_ARGUMENT, QUEUE_ARGUMENTS, ByPolicy, settings_of
from node.broker.queues import engine, machine
from node.broker.queues.commands import costs
from node.broker.queues.commands.consuming import ACK_STRUCT
from node.broker.queues.handlers import acks, admin
from node.broker.queues.kind import EndedKind, Kind
from node.broker.queues.kinds import kind_for
from node.broker.queues.state import consumer
from node.control import jobs, reconciler, settings_admission
from node.control.exclusive_backlogs import ExclusiveBacklogs
from node.session.delivery.consumer import ClientConsumer
from node.session.forwarding import dead_lettering
from node.session.publishing import router
from node.session.topology import queue_creation
from tests.multiplying import stories
from tests.multiplying.memory_table import QUEUES
from tests.multiplying.metered_node import MeteredNode, RehearsalNode
from tests.multiplying.stories import Arguments
from tests.sweeps import sweep

QUICK_QUEUES, FULL_QUEUES = 250, 10_000
QUICK_MESSAGES, FULL_MESSAGES = 5_000, 200_000
REHEARSED_COUNT = 70
"""Enough queues for a plan that is wide and costly."""
SLACK_BYTES = 48 << 10
"""Caches, the newest entries of the log, and tables that double."""

Story = Callable[..., None]


def definition_of(arguments: Arguments) -> Arguments:
    """What a policy can set of them."""
    return {
        name if name == DEDUPLICATION_ARGUMENT else name.removeprefix("x-"): value
        for name, value in arguments.items()
        if QUEUE_ARGUMENTS[name].by_policy is not ByPolicy.NO
    }


DEFINITIONS = {name: definition_of(each) for name, each in QUEUES.items() if definition_of(each)}
del DEFINITIONS["stream"]
BURST_QUEUES = {
    **{
        name: QUEUES[name]
        for name in ("queue", "stream", "fair queue with rates", "queue with retries and dead letters")
    },
    "queue with ten priorities": {"x-max-priority": 10},
}
CASES: dict[str, tuple[Any, ...]] = {
    **{f"first use: {name}": (stories.first_use, each) for name, each in QUEUES.items()},
    **{f"life: {name}": (stories.life_of_many_queues, each) for name, each in QUEUES.items()},
    **{f"policy: {name}": (stories.policy_on_many_queues, each) for name, each in DEFINITIONS.items()},
    **{f"bursts: {name}": (stories.bursts_to_many_queues, each) for name, each in BURST_QUEUES.items()},
    "many policies": (stories.many_policies,),
    "many hashes": (stories.many_hashes,),
    "dead letters of one timer": (stories.dead_letters_of_one_timer,),
    "move": (stories.move,),
    "stalled subscriber": (stories.stalled_subscriber,),
    **{f"long: {name}": (stories.life_of_a_long_queue, QUEUES[name]) for name in ("queue", "ordered queue")},
}
SAMPLE = (
    "first use: fair queue with rates",
    "life: queue",
    "policy: fair queue with rates",
    "bursts: queue with ten priorities",
)
AT_FULL_SIZE = (
    "first use: fair queue with rates",
    "life: queue",
    "policy: fair queue with rates",
    "many policies",
    "many hashes",
    "dead letters of one timer",
    "move",
    "stalled subscriber",
    "long: queue",
)
"""These show that the product's own batches fit its budgets, which the other cases shrink."""


def faults_of(case: str, monkeypatch: pytest.MonkeyPatch, *, is_full: bool = False) -> list[str]:
    story, *arguments = CASES[case]
    is_long = story is stories.life_of_a_long_queue
    quick, full = (QUICK_MESSAGES, FULL_MESSAGES) if is_long else (QUICK_QUEUES, FULL_QUEUES)
    count = full if is_full else quick
    story(RehearsalNode(), REHEARSED_COUNT, *arguments)
    shrink_batches(monkeypatch, full // count)
    node = MeteredNode(count / full)
    story(node, count, *arguments)
    faults = []
    for event, grown_bytes, admitted_bytes, lines, place in node.costs:
        print(
            f"| {case} | {count:,} | {event} | {grown_bytes // count:,} | {admitted_bytes // count:,} | {lines:,} |"
        )
        if grown_bytes > admitted_bytes + SLACK_BYTES:
            faults.append(f"{event}: it grew by {grown_bytes:,} bytes, and {admitted_bytes:,} were admitted")
        if lines > node.lines_max:
            faults.append(f"{event}: a turn of {lines:,} lines, of {node.lines_max:,} at most, in {place}")
    return faults


def shrink_batches(monkeypatch: pytest.MonkeyPatch, divisor: int) -> None:
    """A smaller test has a smaller budget, so what the product does in one go must shrink too."""
    monkeypatch.setattr(steps, "EFFECT_NS", steps.EFFECT_NS * divisor)
    for module, name in (
        (steps, "STEP_EFFECTS_MAX"),
        (engine, "ASSIGN_SLICES_MAX"),
        (engine, "UNPORTIONED_MAX"),
        (engine, "PORTION_RUNS"),
        (engine, "STEP_TIMERS_MAX"),
        (machine, "UNSAVED_RUNS_MAX"),
        (acks, "UNPORTIONED_MAX"),
        (consumer, "PORTION_RUNS"),
        (jobs, "STARTS_PER_STEP_MAX"),
        (dead_lettering, "IN_FLIGHT_MAX"),
        (dead_lettering, "STEP_WORK_MAX"),
        (router, "CREATIONS_PER_TURN_MAX"),
        (reconciler, "EXAMINED_MAX"),
        (reconciler, "SYNCS_PER_TICK_MAX"),
        (reconciler, "EXPIRED_MAX"),
    ):
        monkeypatch.setattr(module, name, max(getattr(module, name) // divisor, 1))
    monkeypatch.setattr(acks, "_STEP_BYTES", acks._STEP_BYTES // ACK_STRUCT.size // divisor * ACK_STRUCT.size)
    monkeypatch.setattr(consumer, "HELD_SHIFT", consumer.PORTION_RUNS.bit_length() - 1)


@pytest.mark.parametrize("case", sweep(CASES, sample=SAMPLE))
def test_events_keep_their_budgets(case: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert faults_of(case, monkeypatch) == []


@pytest.mark.long
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("case", AT_FULL_SIZE)
def test_events_keep_their_budgets_at_the_full_size(case: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert faults_of(case, monkeypatch, is_full=True) == []


def test_each_kind_of_queue_is_measured() -> None:
    def kinds(base: type) -> set[type]:
        return {base}.union(*map(kinds, base.__subclasses__()))

    measured = {type(kind_for(settings_of(encode_table(each)))) for each in QUEUES.values()}
    own = [each for each in kinds(Kind) - {EndedKind} if each.__module__.startswith("node.")]
    assert [each for each in own if not any(issubclass(one, each) for one in measured)] == []


# --- the test finds a fault when its cure is taken out ---


def first_use_is_free(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(queue_creation, "creation_bytes", lambda _: 0)


def creation_in_the_background_is_free(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(settings_admission, "creation_bytes", lambda _: 0)


def nothing_is_kept_free(patch: pytest.MonkeyPatch) -> None:
    for module in (engine, admin):
        patch.setattr(module, "spare_bytes", lambda _: 0)


def few_priorities_are_free(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(costs, "_LANE_BYTES", 0)


def timers_leave_their_runs_unpacked(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(engine, "PACKING_TIMERS_MIN", 1 << 40)


def policy_is_free(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(settings_admission, "growth_bytes", lambda *_: 0)


def each_queue_is_matched_with_each_policy(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(lookup, "RECENT_CHANGES_MAX", 0)
    patch.setattr("node.broker.regex.automaton.Automaton.required_text", lambda *_: "")


def deliveries_leave_at_once(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(engine.Engine, "needs_portions", lambda *_: False)


def topic_is_matched_word_by_word(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(TopicTrie, "reached", lambda trie, key: trie.match_within_limit(key, 1 << 30))


def exclusive_queues_stay_in_memory(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(ExclusiveBacklogs, "_spill", lambda _: None)


def joined_runs_are_free(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(ClientConsumer, "note_joined_runs", lambda *_: None)


def returned_runs_are_free(patch: pytest.MonkeyPatch) -> None:
    settled = ClientConsumer.settled

    def keep_charged_runs(consumer: ClientConsumer, count: int, *, is_returned: bool) -> None:
        runs = consumer._runs
        settled(consumer, count, is_returned=is_returned)
        consumer._runs = runs

    patch.setattr(ClientConsumer, "settled", keep_charged_runs)


def dead_letters_take_no_budget(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(dead_lettering, "STEP_WORK_MAX", 1 << 40)


MUTANTS = {
    first_use_is_free: ("first use: queue", "the first use: it grew"),
    creation_in_the_background_is_free: ("life: queue", "the creation in the background: it grew"),
    nothing_is_kept_free: ("life: queue", "the first message: it grew"),
    few_priorities_are_free: ("bursts: queue with ten priorities", "priorities: it grew"),
    timers_leave_their_runs_unpacked: ("bursts: queue", "the end of the delays: it grew"),
    policy_is_free: ("policy: fair queue with rates", "the policy: it grew"),
    each_queue_is_matched_with_each_policy: ("many policies", "a policy for no queue, and a message: a turn"),
    topic_is_matched_word_by_word: ("many hashes", "a message with a long key: a turn"),
    deliveries_leave_at_once: ("long: queue", "the end of the connection: a turn"),
    exclusive_queues_stay_in_memory: ("stalled subscriber", "the backlog: it grew"),
    joined_runs_are_free: ("long: queue", "a consumer without a prefetch: it grew"),
    returned_runs_are_free: ("long: ordered queue", "a nack of all: it grew"),
    dead_letters_take_no_budget: ("dead letters of one timer", "the expiry: a turn"),
}


@pytest.mark.parametrize("mutant", sweep(MUTANTS, sample=[first_use_is_free]), ids=lambda each: each.__name__)
def test_fault_is_found_without_its_cure(
    mutant: Callable[..., None], monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    if mutant is timers_leave_their_runs_unpacked:
        request.applymarker(pytest.mark.xfail(reason="the story's delays end without growth even so"))
    case, expected = MUTANTS[mutant]
    mutant(monkeypatch)
    faults = faults_of(case, monkeypatch)
    assert any(fault.startswith(expected) for fault in faults), faults
