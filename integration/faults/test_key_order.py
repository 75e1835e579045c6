"""A short form of `python -m integration.key_order`."""

import asyncio
from pathlib import Path

from integration.harness import Cluster
from integration.key_order import Connection, Ledger, Trial


def test_keys_stay_in_order_through_nacks_and_kills(tmp_path: Path) -> None:
    with Cluster(tmp_path) as cluster:
        ledger = asyncio.run(Trial(cluster, keys=200, seed=1).run(kills=1, between=1_000))
    assert (ledger.out_of_order, ledger.held_twice, ledger.missing) == (0, 0, 0)
    assert ledger.counts["nacks"]


def test_ledger_notices_a_message_that_is_early_or_late() -> None:
    ledger = Ledger()
    for number in (1, 2, 1):
        ledger.deliver(Connection(ledger), 7, number)
    assert (ledger.out_of_order, ledger.held_twice) == (2, 2)
