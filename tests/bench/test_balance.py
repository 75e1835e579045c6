"""The model of the balancers runs, since it calls code deep in the product that may have changed."""

import pytest

from bench.balance import Model


@pytest.mark.parametrize(
    ("without", "figure"), [("planner", "load"), ("copysets", "pairs"), ("queue moves", "load")]
)
def test_a_grown_cluster_is_worse_off_without_a_balancer(without: str, figure: str) -> None:
    lacking, whole = [
        Model([3, 9], 20, workload="imported", seed=0, without=each).figures() for each in (without, "")
    ]
    assert whole[figure] < lacking[figure]
