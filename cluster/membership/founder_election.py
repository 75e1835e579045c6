"""How blank nodes that know only a DNS name for all of them choose the one that bootstraps their cluster.

In each round, a node asks all addresses that it knows. If all answer, they are enough, and the node is among them,
their stores are its view. The node with the lowest store is that view's candidate. It wins once all nodes of its view
have that view.

A node goes on asking each candidate that it has had, even if DNS forgets the address. So a node of the winner's view
has no later view without the winner, and joins its cluster instead. A second winner would need a view without any
of these nodes, which cannot exist while `electors` is more than half of all nodes.
"""

import hashlib
from collections.abc import Hashable, Mapping
from typing import NamedTuple

from cluster.membership.bootstrap import NO_STORE


class Ballot(NamedTuple):
    """What a blank node answers. `view` is its `FounderElection.view`."""

    store: str
    view: bytes


class FounderElection[Place: Hashable]:
    """Attributes:
    view: a digest of the last round's view; empty if that round gave none.
    candidates: the places that each round must include.
    """

    def __init__(self, store: str, electors: int) -> None:
        self._store = store
        self._electors = electors
        self.view = b""
        self.candidates: set[Place] = set()

    def count(self, ballots: Mapping[Place, Ballot | None]) -> bool:
        """Take the answers of one round, with None for a place that gave none. Returns whether this node has won."""
        answers = {place: ballot for place, ballot in ballots.items() if ballot is not None}
        stores = sorted({ballot.store for ballot in answers.values()})
        is_complete = len(answers) == len(ballots) and self.candidates <= answers.keys()
        if not is_complete or len(stores) < self._electors or self._store not in stores or NO_STORE in stores:
            self.view = b""
            return False
        self.view = hashlib.sha256(",".join(stores).encode()).digest()
        if stores[0] != self._store:
            self.candidates |= {place for place, ballot in answers.items() if ballot.store == stores[0]}
            return False
        return all(ballot.view == self.view for ballot in answers.values() if ballot.store != self._store)
