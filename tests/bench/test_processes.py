"""The table of the part on several processes. All figures here are made up."""

from bench import processes
from bench.clusters import BASELINE
from bench.comparison import Series
from bench.processes import ONE, ONE_WITH_ALL, SEVERAL


def test_each_checkout_is_compared_with_its_own_single_process() -> None:
    rates = {
        ONE: 100,
        SEVERAL: 300,
        ONE_WITH_ALL: 200,
        f"{BASELINE}, {ONE}": 50,
        f"{BASELINE}, {SEVERAL}": 25,
    }
    _, *rows = processes.table({"load": {name: Series([{"rate": rate}]) for name, rate in rates.items()}})
    assert [row[:4] for row in rows] == [
        ["load", "100", "300", "3.00"],
        ["load, the same clients", "200", "300", "1.50"],
        ["load, baseline", "50.0", "25.0", "0.50"],
    ]
