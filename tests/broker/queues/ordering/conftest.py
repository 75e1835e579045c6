"""Small blocks and budgets, so that a few messages reach their ends."""

import pytest

from node.broker.queues import engine
from node.broker.queues.ordering import fair_order, limits
from node.broker.queues.state import key_index, parked, returned, sorted_records


@pytest.fixture
def _small(monkeypatch):
    monkeypatch.setattr(returned, "BLOCK_RUNS", 2)
    monkeypatch.setattr(sorted_records, "PAGE_RECORDS", 2)
    monkeypatch.setattr(sorted_records, "DICT_ITEMS_MAX", 0)
    monkeypatch.setattr(fair_order, "RANKED_KEYS_MAX", 1)
    monkeypatch.setattr(parked, "BLOCK_POSITIONS", 3)
    monkeypatch.setattr(key_index, "SEGMENT_POSITIONS", 4)
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 9)
    monkeypatch.setattr(limits, "BLOCK_RECORDS", 2)
    monkeypatch.setattr(fair_order, "STALE_ITEMS_ALLOWED", 2)
