"""No flipped bit in a data directory ends a node again and again, changes a delivery, or loses a message in silence."""

from pathlib import Path

import pytest

from integration.faults.flip_campaign import CELLS, GOOD, PLACES, run
from integration.helpers.relayed_mode import not_relayed

pytestmark = [pytest.mark.long, not_relayed("it damages the replicas of the nodes that it asks")]


@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    "cells",
    [("alone, stopped", "alone, running"), ("cluster, running", "cluster, stopped")],
    ids=["alone", "cluster"],
)
def test_each_kind_of_place_is_hit_once(tmp_path: Path, cells: tuple[str, str]) -> None:
    """A place that is hit in a stopped single node is hit in a running cluster, and the other way round."""
    seeds = [place * len(CELLS) + CELLS.index(cells[place % 2]) for place in range(len(PLACES))]
    outcomes = {seed: outcome for seed, _, outcome in run(tmp_path, seeds)}
    assert {seed: outcome for seed, outcome in outcomes.items() if outcome not in GOOD} == {}
    assert set(outcomes.values()) > {"harmless"}
