"""What a start finds in its store, put to decision.py. The shell and the simulator only gather the facts.

A node that does not run cannot ask its peers, so each counts as `Copy.UNKNOWN`.
"""

from collections.abc import Collection
from typing import NamedTuple

from cluster.repair.decision import Copy, Extent, Need, Situation, Step, decide
from cluster.roster import Roster


class StoredReplica(NamedTuple):
    """One whose checkpoint and vote are intact, and whose terms are known (terms.py).

    Args:
        checkpoint: its index. The start applies the entries after it again.
        committed: the last entry that the store knows to be committed.
    """

    checkpoint: int
    committed: int
    damaged_entries: Collection[int]


def step_for_store(roster: Roster, extent: Extent = Extent.STORE) -> Step:
    """Before the damage is traced to its groups. The processes of one node share their disk, so they are no peers."""
    return decide(Situation(extent=extent, peers=(Copy.UNKNOWN,) * (len(roster.node_names) - 1)))


def step_for_replica(replica: StoredReplica | None, *, can_rebuild_later: bool) -> Step:
    """On a node with peers. `replica` is None if it cannot be loaded."""
    extent, need = Extent.REPLICA, Need.APPLY
    if replica is not None:
        if not replica.damaged_entries:
            return Step.WAIT
        newest = max(replica.damaged_entries)
        if newest <= replica.committed:
            extent, need = Extent.ENTRY, Need.APPLY if newest > replica.checkpoint else Need.READER
    return decide(
        Situation(extent=extent, peers=(Copy.UNKNOWN,), need=need, can_rebuild_later=can_rebuild_later)
    )
