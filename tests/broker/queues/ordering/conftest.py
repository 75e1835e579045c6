"""Small blocks and budgets, so that a few messages reach their ends."""

import pytest

from node.broker.queues import engine
from node.broker.queues.ordering import fair_order, limits
from node.broker.queues.state import key_index, parked


@pytest.fixture
def _small(monkeypatch):
    monkeypatch.setattr(parked, "BLOCK_POSITIONS", 3)
    monkeypatch.setattr(key_index, "SEGMENT_POSITIONS", 4)
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 9)
    monkeypatch.setattr(limits, "BLOCK_RECORDS", 2)
    monkeypatch.setattr(fair_order, "STALE_ITEMS_ALLOWED", 2)
