"""RabbitMQ and Warren answer the same HTTP requests in the same way, but for what DEVIATIONS.md documents."""

from pathlib import Path

import pytest

from bench.rabbitmq import Missing
from integration.differential.api.brokers import both_apis
from integration.differential.api.cross_protocol import play_all
from integration.differential.api.known_deviations import FIELD_RULES, INTEGERS, RULES
from integration.differential.api.requests import RequestGenerator
from integration.differential.api.responses import ABSENT, mismatches

SEEDS = 10
DEVIATIONS = Path(__file__).parents[1] / "DEVIATIONS.md"


@pytest.mark.long
def test_both_apis_say_the_same() -> None:
    """A few seeds; `python -m integration.differential.api` runs hundreds."""
    try:
        with both_apis() as brokers:
            found = [played.difference for played in play_all(range(1, SEEDS + 1), *brokers)]
            assert "\n".join(filter(None, found)) == ""
    except Missing as error:
        pytest.skip(str(error))


def test_every_known_difference_is_a_row_of_the_deviations() -> None:
    rows = [line.removeprefix("| ") for line in DEVIATIONS.read_text().splitlines()]
    named = [INTEGERS, *(known for _, known in (*RULES, *FIELD_RULES))]
    assert [known for known in named if not any(row.startswith(known) for row in rows)] == []


def test_a_seed_gives_the_same_requests_again() -> None:
    assert RequestGenerator(7).sequence() == RequestGenerator(7).sequence()


def test_empty_is_not_absent_and_types_count() -> None:
    rabbitmq, warren = [{"a": {}, "b": 1, "c": [1], "d": ""}], [{"b": True, "c": [1.0], "d": ""}]
    assert list(mismatches(rabbitmq, warren)) == [(".a", {}, ABSENT), (".b", 1, True), (".c", 1, 1.0)]
