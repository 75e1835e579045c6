"""No flipped bit in a data directory ends a node again and again, changes a delivery, or loses a message in silence."""

from pathlib import Path

import pytest

from integration.faults.flip_campaign import CELLS, GOOD, PLACES, run
from integration.helpers.relayed_mode import not_relayed

pytestmark = [pytest.mark.long, not_relayed("it damages the replicas of the nodes that it asks")]


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("cell", CELLS)
def test_each_kind_of_place_is_hit_once(tmp_path: Path, cell: str) -> None:
    seeds = range(CELLS.index(cell), len(CELLS) * len(PLACES), len(CELLS))
    outcomes = {seed: outcome for seed, _, outcome in run(tmp_path, seeds)}
    assert {seed: outcome for seed, outcome in outcomes.items() if outcome not in GOOD} == {}
    assert set(outcomes.values()) > {"harmless"}
