"""How a cluster is founded exactly once, and what a node with an empty store does.

A store can be empty for two reasons: the cluster is new, or the disk of an old member was lost. The node cannot tell
them apart. So it asks all nodes that its configuration names, before it takes part in anything:

- Somebody knows the cluster: the node belongs to that cluster, and gets its state from the others. It is in doubt
  (cluster/raft/recovering.py), unless the cluster was founded with this very store. Such a store has never promised
  anything.
- All nodes are there, and none has ever been a member: the first node founds the cluster, and the others hear of it.
- Otherwise the node waits. A node that does not answer may have the data of the cluster.

A node that has been a member remembers this outside its store. It joins only the cluster that it was a member of, and
it offers no store for a founding. So no second cluster can begin beside one that has data, or in the place of one whose
nodes have all lost or quarantined their stores, whatever a configuration says (ADR 27).
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

NO_STORE = ""
"""What a former member with an empty store names as its store. No cluster can be founded with it."""


class BootstrapRecord(NamedTuple):
    """The beginning of a cluster; every member keeps it in its store.

    Args:
        cluster: identity of the cluster, drawn when it was founded.
        stores: identity of each node's store at that time, in the order of the nodes.
    """

    cluster: str
    stores: tuple[str, ...]

    def is_founder(self, node: int, store: str) -> bool:
        """Whether the cluster was founded with this store of this node."""
        return node <= len(self.stores) and self.stores[node - 1] == store


class DiscoveryReply(NamedTuple):
    """What a node answers to another node that asks.

    Args:
        store: identity of its store, or `NO_STORE`.
        founding: of the cluster to which it belongs; None: its store is empty.
        mark: the highest mark of the asking node's store that this node remembers.
        boot: the highest boot epoch of the asking node that this node remembers.
    """

    store: str
    founding: BootstrapRecord | None
    mark: int = 0
    boot: int = 0


def offered_store(store: str, member_of: str | None) -> str:
    """What a node with an empty store names as its store to the others. Args: as for `decide`."""
    return store if member_of is None else NO_STORE


def decide(
    node: int,
    store: str,
    others: Mapping[int, DiscoveryReply | None],
    draw: Callable[[], str],
    member_of: str | None = None,
) -> BootstrapRecord | None:
    """The cluster in which a node with an empty store takes part from now on. None: the node goes on waiting.

    Args:
        node, store: of the node that asks.
        others: what every other node has answered; None for one that has not.
        draw: makes a new identity.
        member_of: identity of the cluster that the node has been a member of. Empty: it has been a member, but does
            not know of which cluster. None: it has never been one.
    """
    for answer in others.values():
        if (
            answer is not None
            and answer.founding is not None
            and member_of in (None, "", answer.founding.cluster)
        ):
            return answer.founding
    stores = [offered_store(store, member_of)]
    stores += [NO_STORE if answer is None else answer.store for _, answer in sorted(others.items())]
    if node != 1 or NO_STORE in stores:
        return None
    return BootstrapRecord(draw(), tuple(stores))


def is_replaced(quarantined: str, founding: BootstrapRecord, groups_in_doubt: int) -> bool:
    """Whether a quarantined store may be deleted: its own cluster has given back all that the store may hold.

    Args:
        quarantined: identity of the cluster to which that store belongs; empty if that is not known.
        founding: of the cluster in which the node takes part now.
    """
    return quarantined == founding.cluster and not groups_in_doubt
