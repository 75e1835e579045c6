"""Short forms of `python -m integration.links.under_faults`."""

from pathlib import Path

import pytest

from bench.rabbitmq import Missing
from integration.links.under_faults import FAULTS, Outcome, judge, trial


def test_the_judge_counts_each_kind_of_damage() -> None:
    assert judge([0, 1, 2], 3) == Outcome(lost=0, twice=0, overtaken=0)
    assert judge([0, 4, 1, 1, 2, 0, 3], 6) == Outcome(lost=1, twice=2, overtaken=3)


@pytest.mark.parametrize(
    ("route", "faults"),
    [
        pytest.param("push", FAULTS[:3], id="short"),
        pytest.param("push", FAULTS, id="push", marks=pytest.mark.long),
        pytest.param("pull", FAULTS, id="pull", marks=pytest.mark.long),
    ],
)
def test_each_message_reaches_another_cluster_once_and_in_order(
    route: str, faults: tuple[str, ...], tmp_path: Path
) -> None:
    with trial(route, tmp_path) as running:
        found = running.run(2_000 * len(faults), faults, 20, print)
    assert (found.lost, found.twice, found.overtaken) == (0, 0, 0)


@pytest.mark.long
@pytest.mark.parametrize("route", ["from-rabbitmq", "to-rabbitmq"])
def test_no_message_is_lost_or_overtaken_with_rabbitmq(route: str, tmp_path: Path) -> None:
    try:
        with trial(route, tmp_path) as running:
            found = running.run(2_000 * len(FAULTS), FAULTS, 20, print)
            assert (found.lost, found.overtaken) == (0, 0)
    except Missing as error:
        pytest.skip(str(error))
