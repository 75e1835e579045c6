"""Planted bugs in unique jobs."""

import pytest

from node.broker.queues.state.unique_ids import UniqueIds


def an_ack_keeps_its_unique_id(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(UniqueIds, "free", lambda *_: False)


def a_unique_id_is_never_found(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(UniqueIds, "holders", lambda *_: ())


MUTANTS = [(an_ack_keeps_its_unique_id, 6), (a_unique_id_is_never_found, 6)]
"""Each with a seed that notices it."""
