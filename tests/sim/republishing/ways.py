"""The ways by which a message comes to a worker's queue again, and a model of the routing that leads into them."""

import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

from tests.sim.links.hops import (
    EXCHANGE,
    STREAM,
    WAYS,
    DeadLetters,
    FederatedExchange,
    Hop,
    Link,
    Shovel,
    Stage,
)
from tests.sim.links.site import Site

HOPS_HEADER = "x-received-from"


@dataclass(slots=True, eq=False)
class Way:
    """What comes to the first of its `stages` passes its `hops`, and arrives in the last."""

    stages: list[Stage]
    hops: list[Hop] = field(default_factory=list)

    @property
    def start(self) -> Stage:
        return self.stages[0]

    @property
    def end(self) -> str:
        return self.stages[-1].queue

    @property
    def address(self) -> tuple[str, str]:
        """The exchange and the routing key that lead into it."""
        return ("", self.start.queue) if self.start.queue else (self.start.exchange, self.start.key)

    @property
    def title(self) -> str:
        return self.hops[0].title if self.hops else "no hop"

    def has(self, kind: type[Hop]) -> bool:
        return any(isinstance(hop, kind) for hop in self.hops)


class Circuit:
    """Each site has a queue `jobs-…` with workers. Their rejections come back by `redrive`, and their copies by `ways`.

    The queues `notes-…` get copies by CC, which go no further. `crossing` leads from each site to the other one.
    """

    def __init__(self, rng: random.Random, sites: Sequence[Site], crossing: type[Hop] | None) -> None:
        self._rng, self._sites = rng, sites
        here = sites[0]
        failed = _stage(here, "failed")
        self.homes = [_stage(site, f"jobs-{site.name}") for site in (sites if crossing else [here])]
        self.homes[0].arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": failed.queue}
        self.notes = [_stage(home.site, f"notes-{home.site.name}") for home in self.homes]
        self.redrive = self._lay(failed, [Shovel], self.homes[0])
        self.ways = [Way([stage]) for stage in (*self.homes, *self.notes)]
        self.ways.append(self._lay(_stage(here, "wait"), [DeadLetters] * rng.choice((1, 2)), self.homes[0]))
        if crossing is None:
            self.ways.append(self._lay(_stage(here, "detour"), [Shovel], self.homes[0]))
        else:
            for source, home in zip(self.homes, reversed(self.homes), strict=True):
                self.ways.append(self._lay(_stage(source.site, f"to-{home.site.name}"), [crossing], home))

    def _lay(self, start: Stage, kinds: Sequence[type[Hop]], home: Stage) -> Way:
        """The way has a binding of its own at `home`, which faults may remove for a time."""
        name, rng = start.queue, self._rng
        between = [_stage(start.site, f"{name}-{number}") for number in range(1, len(kinds))]
        way = Way([start, *between, Stage(home.site, home.queue, EXCHANGE, f"{name}-end", home.arguments)])
        start.exchange = EXCHANGE if issubclass(kinds[0], Shovel) else f"{name}-in"
        for kind, (source, destination) in zip(kinds, pairwise(way.stages), strict=True):
            way.hops.append(hop := kind(source, destination))
            if isinstance(hop, Link):
                hop.names = ("/", hop.component, name)
            if isinstance(hop, Shovel):
                hop.adds_timestamps = rng.random() < 0.5
            if type(hop) is Shovel:
                hop.site, hop.way = rng.choice(self._sites), rng.choice(WAYS)
                source.arguments = STREAM if rng.random() < 0.2 else {}
        return way

    def ways_from(self, site: Site) -> list[Way]:
        return [way for way in self.ways if way.start.site is site]

    def route(self, site: Site, address: tuple[str, str], headers: Mapping[str, Any]) -> list[Way]:
        """The hops of federation that a message names go on counting, and the links allow only one."""
        addresses = {address, *[(address[0], key) for key in headers.get("CC", ())]}
        ways = [way for way in self.ways_from(site) if way.address in addresses]
        return [way for way in ways if not (way.has(FederatedExchange) and HOPS_HEADER in headers)]


def _stage(site: Site, queue: str) -> Stage:
    return Stage(site, queue, EXCHANGE, queue)
