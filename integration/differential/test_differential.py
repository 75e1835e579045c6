"""RabbitMQ and Warren say the same to the same operations, but for what DEVIATIONS.md documents."""

import contextlib
from pathlib import Path
from typing import Any

import pytest

from integration.differential.brokers import KEEPING, Address
from integration.differential.generator import THEMES, sequence
from integration.differential.grid import grid
from integration.differential.known_deviations import RULES
from integration.differential.lockstep import Lockstep
from integration.differential.shrink import shrunk
from integration.differential.steps import Step
from integration.differential.streams import explain_counts, stream_sequences
from node.protocols.amqp091.wire.methods import BasicPublish, QueueDeclare, QueueDelete, TxCommit

SEEDS = 4 * len(THEMES)
DEVIATIONS = Path(__file__).with_name("DEVIATIONS.md")


def unexplained(
    sequences: dict[str, list[Step]], brokers: tuple[Address, list[Address]], **options: Any
) -> str:
    """Each sequence that differs without a row, up to that step."""
    rabbitmq, warren = brokers
    lines = []
    with contextlib.closing(Lockstep(rabbitmq, warren[0], **options)) as lockstep:
        for title, steps in sequences.items():
            difference = lockstep.run(steps).difference
            if difference is not None and difference.row is None:
                lines += [
                    f"{title}:",
                    *(f"  {step}" for step in steps[: difference.step + 1]),
                    f"{difference}",
                ]
    return "\n".join(lines)


@pytest.mark.long
def test_both_brokers_say_the_same(brokers: tuple[Address, list[Address]]) -> None:
    """A few seeds of each theme; `python -m integration.differential` runs thousands."""
    assert unexplained({f"seed {seed}": sequence(seed) for seed in range(1, SEEDS + 1)}, brokers) == ""


@pytest.mark.long
def test_both_brokers_treat_odd_values_alike(brokers: tuple[Address, list[Address]]) -> None:
    assert unexplained(grid(), brokers) == ""


@pytest.mark.long
def test_both_brokers_serve_streams_alike(brokers: tuple[Address, list[Address]]) -> None:
    assert (
        unexplained(stream_sequences(range(10)), brokers, explain=explain_counts, compares_counts=False) == ""
    )


@pytest.mark.long
@pytest.mark.parametrize("source", [KEEPING, "discarding"])
def test_only_warrens_default_keeps_a_dead_letter_for_a_late_queue(
    brokers: tuple[Address, list[Address]], source: str
) -> None:
    late = f"{source}.late"
    arguments = {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": late}
    steps = [
        Step(QueueDeclare(queue=source, durable=True, arguments=arguments)),
        Step(BasicPublish(routing_key=source), body=b"early", wait_ms=500),
        Step(QueueDeclare(queue=late, durable=True), wait_ms=500),
    ]
    with contextlib.closing(Lockstep(brokers[0], brokers[1][0], explain=None)) as lockstep:
        difference = lockstep.run(steps).difference
    assert (difference and difference.step) == (2 if source == KEEPING else None), difference


def test_every_known_difference_is_a_row_of_the_deviations() -> None:
    rows = [line.removeprefix("| ") for line in DEVIATIONS.read_text().splitlines() if line.startswith("| ")]
    unknown = [known.row for _, known in RULES if not any(row.startswith(known.row) for row in rows)]
    assert unknown == []


def test_a_seed_gives_the_same_steps_again() -> None:
    assert [str(step) for step in sequence(7)] == [str(step) for step in sequence(7)]
    assert [str(step) for step in sequence(7)] != [str(step) for step in sequence(17)]


def test_shrinking_keeps_what_matters() -> None:
    steps = [Step(QueueDeclare(queue=f"q{number}")) for number in range(20)]
    steps.insert(5, Step(TxCommit()))
    steps.insert(15, Step(QueueDelete()))

    def fails(rest: list[Step]) -> bool:
        kinds = [type(step.method) for step in rest]
        return TxCommit in kinds and QueueDelete in kinds

    assert [type(step.method) for step in shrunk(steps, fails)] == [TxCommit, QueueDelete]
