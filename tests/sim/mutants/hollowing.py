"""Planted bugs about hollow entries."""

import pytest

from cluster.replication.compactor import Compactor
from node.broker.queues.hollowing.census import Census
from tests.cluster.raft.mutants import Mutant
from tests.sim.mutants.queues import needs

Patch = pytest.MonkeyPatch


@needs({"hollowing", "AMQP 0-9-1"})
def hollowing_waits_for_no_checkpoint(patch: Patch) -> None:
    """Messages leave the disk while the state from which a restart begins still has them."""
    patch.setattr(Compactor, "request_checkpoint", lambda compactor: None)
    patch.setattr(Compactor, "may_hollow", lambda compactor, as_of: True)


@needs({"hollowing"})
def hollowing_misses_a_run(patch: Patch) -> None:
    """The census overlooks messages, and nobody compares it with the reference count."""
    original = Census.spans
    patch.setattr(Census, "spans", lambda census, index: (original(census, index) or [])[1:])


MUTANTS: list[tuple[Mutant, int]] = [
    (hollowing_waits_for_no_checkpoint, 99),
    (hollowing_misses_a_run, 4),
]
