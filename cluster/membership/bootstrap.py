"""Bootstrap: how a cluster is created exactly once, and what a node with an empty store does.

A store can be empty for two reasons: the cluster is new, or the disk of an old member was lost. The node cannot tell
which. So it queries all nodes that its configuration names (discovery), before it takes part in anything:

- A peer belongs to a cluster: the node joins that cluster, and gets its state from the others. It is recovering
(cluster/raft/recovering.py), unless the cluster was bootstrapped with this very store, which has never promised
anything.
- All nodes answer, and none has ever been a member: the first node bootstraps the cluster, and the others join it.
- Otherwise the node waits. A node that does not answer may have the data of the cluster.

A node that has been a member records this outside its store. It joins only the cluster that it was a member of, and
it offers no store for a bootstrap. So no second cluster can begin beside one that has data, or in the place of one
whose nodes have all lost or quarantined their stores, whatever a configuration says (ADR 27).
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

NO_STORE = ""
"""What a former member with an empty store names as its store. No cluster can be bootstrapped with it."""


class BootstrapRecord(NamedTuple):
    """The identities of a cluster and of its nodes' stores, in node order, at bootstrap. Every member stores it."""

    cluster: str
    stores: tuple[str, ...]

    def is_founder(self, node: int, store: str) -> bool:
        """Whether the cluster was bootstrapped with this store of this node."""
        return node <= len(self.stores) and self.stores[node - 1] == store


class DiscoveryReply(NamedTuple):
    """A node's reply to the discovery query of a peer.

    Args:
        store: identity of its store, or `NO_STORE`.
        record: of the cluster to which it belongs; None: its store is empty.
        mark: the highest high-water mark of the querying node's store that this node remembers.
        boot: the highest boot epoch of the querying node that this node remembers.
        revision: of its roster.
    """

    store: str
    record: BootstrapRecord | None
    mark: int = 0
    boot: int = 0
    revision: int = 0


def advertised_store_id(store: str, member_of: str | None) -> str:
    """What a node with an empty store names as its store to the others. `member_of` is as for `choose_cluster`."""
    return store if member_of is None else NO_STORE


def choose_cluster(
    node: int,
    store: str,
    others: Mapping[int, DiscoveryReply | None],
    draw: Callable[[], str],
    member_of: str | None = None,
) -> BootstrapRecord | None:
    """The cluster in which a node with an empty store takes part from now on. None: the node goes on waiting.

    Args:
        others: what every other node has answered; None for one that has not.
        draw: makes a new identity.
        member_of: identity of the cluster that the node has been a member of. Empty: it has been a member, but does
            not know of which cluster. None: it has never been one.
    """
    for answer in others.values():
        if (
            answer is not None
            and answer.record is not None
            and member_of in (None, "", answer.record.cluster)
        ):
            return answer.record
    stores = [advertised_store_id(store, member_of)]
    stores += [NO_STORE if answer is None else answer.store for _, answer in sorted(others.items())]
    if node != 1 or NO_STORE in stores:
        return None
    return BootstrapRecord(draw(), tuple(stores))


def may_delete_quarantined(quarantined: str, record: BootstrapRecord, recovering_groups: int) -> bool:
    """Whether a quarantined store may be deleted: its own cluster has given back all that the store may hold.

    `quarantined` is the identity of that store's cluster, or empty if that is not known.
    """
    return quarantined == record.cluster and not recovering_groups
