"""Each publish that is no resend is a publication. It must arrive wherever it is routed, once, and nowhere else.

The ledger knows nothing of how the broker tells a resend from a copy. To it, a resend is what a client has sent before,
or the same copy of a message that was delivered again. A repeat is allowed only where the manual announces one.
"""

import math
from collections import Counter
from dataclasses import dataclass, field

from tests.sim.checks.history import Violation
from tests.sim.links.hops import Bridge, Hop, Stage
from tests.sim.republishing.ways import Way


@dataclass(slots=True)
class Passage:
    """A publication on one way.

    Attributes:
        has_id: each of its sends had an x-dedup-id.
        makings: how often a client has made it. A worker makes it anew from each delivery of its original.
        is_owed: the broker has confirmed it, or will have to forward it.
    """

    has_id: bool = True
    makings: int = 0
    sends: int = 0
    is_owed: bool = False


@dataclass(slots=True)
class Publication:
    """`original`: the name of the one that it was made from, and where that was delivered."""

    original: tuple[str, Stage] | None
    is_dead_letter: bool = False
    passages: dict[Way, Passage] = field(default_factory=dict)
    deliveries: Counter[str] = field(default_factory=Counter)  # by queue
    first_deliveries: Counter[str] = field(default_factory=Counter)


class Ledger:
    """What happens is counted in `seen`."""

    def __init__(self, seen: Counter[str]) -> None:
        self._seen = seen
        self._publications: dict[str, Publication] = {}

    def made(self, name: str, original: tuple[str, Stage] | None, ways: list[Way], *, has_id: bool) -> None:
        passages = self._publications.setdefault(name, Publication(original)).passages
        for way in ways:
            passage = passages.setdefault(way, Passage())
            passage.has_id &= has_id
            passage.makings += 1

    def sent(self, name: str, ways: list[Way]) -> None:
        publication = self._publications[name]
        for way in ways:
            passage = publication.passages[way]
            passage.sends += 1
            is_resent_copy = passage.has_id and passage.sends > 1 and publication.original is not None
            self._seen["resent copies"] += is_resent_copy

    def confirmed(self, name: str, ways: list[Way]) -> None:
        for way in ways:
            self._publications[name].passages[way].is_owed = True

    def rejected(self, name: str, original: tuple[str, Stage], way: Way) -> None:
        """A rejection has no confirm. But if it is lost, the next worker rejects the message too."""
        passages = {way: Passage(has_id=False, is_owed=True)}
        self._publications.setdefault(name, Publication(original, is_dead_letter=True, passages=passages))

    def delivered(self, name: str, queue: str, *, is_redelivered: bool) -> None:
        """Each stored message is delivered at most once without the flag, so those deliveries count the repeats."""
        if name not in self._publications or not (stored_max := self._stored_max(name, queue)):
            raise Violation("misrouted", f"{self._describe(name)} is in {queue}")
        publication = self._publications[name]
        publication.deliveries[queue] += 1
        publication.first_deliveries[queue] += not is_redelivered
        if publication.first_deliveries[queue] > stored_max:
            raise Violation(
                "multiplied", f"{self._describe(name)} is in {queue} more than {stored_max} times"
            )

    def check_arrivals(self) -> None:
        """All queues are empty, and all has been confirmed."""
        for name, publication in self._publications.items():
            owed = [way for way, passage in publication.passages.items() if passage.is_owed]
            for queue, count in Counter([way.end for way in owed]).items():
                if (come := publication.deliveries[queue]) < count:
                    raise Violation(
                        "dropped", f"{self._describe(name)} came to {queue} {come} of {count} times"
                    )
            if publication.original is not None:
                self._seen["republished"] += 1
                for way in owed:
                    title = "rejection" if publication.is_dead_letter else way.title
                    self._seen[f"republished through {title}"] += 1

    def _stored_max(self, name: str, queue: str) -> float:
        publication = self._publications[name]
        return sum(
            math.inf
            if any(_may_repeat(hop, passage) for hop in way.hops)
            else self._entered_max(publication, passage)
            for way, passage in publication.passages.items()
            if way.end == queue
        )

    def _entered_max(self, publication: Publication, passage: Passage) -> float:
        """How often the first queue of the way may have stored it."""
        if not (passage.has_id or publication.is_dead_letter):
            return passage.sends
        if publication.original is None:
            return 1
        name, stage = publication.original
        originals = self._stored_max(name, stage.queue)
        if publication.is_dead_letter:
            return originals
        return passage.makings if stage.has_moved else min(passage.makings, originals)

    def _describe(self, name: str) -> str:
        if (publication := self._publications.get(name)) is None:
            return f"{name}, which nobody has published,"
        ways = [f"{way.start.queue or way.start.key} ({way.title})" for way in publication.passages]
        kind = "message" if publication.original is None else "copy"
        return f"the {'dead letter' if publication.is_dead_letter else kind} {name} for {' and '.join(ways)}"


def _may_repeat(hop: Hop, passage: Passage) -> bool:
    """The resends of a link without numbers are duplicates by their id, which has no effect in MQTT."""
    return hop.may_repeat and (isinstance(hop, Bridge) or not passage.has_id or hop.source.has_moved)
