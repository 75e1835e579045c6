"""What a workload of the benchmark is: its load, its targets, what it stands beside, and how long it runs."""

from dataclasses import dataclass, field, replace
from typing import Self

from bench.generator import Settings

QUORUM = "quorum"
"""A queue of the other cluster that promises what Warren promises: a copy on most nodes."""
CLASSIC = "classic"
"""A queue of the other cluster that is on one node only, and so needs no other node for anything."""
ITSELF = ""


@dataclass(slots=True, frozen=True)
class Target:
    """A bound on one figure, or on its ratio to the same figure elsewhere.

    Args:
        figure: key of a run's figures.
        bound: what the figure or the ratio is to reach.
        is_floor: at least `bound`; else at most.
        beside: where the other figure comes from: `QUORUM` and `CLASSIC` are queues of the other cluster, any other
            name is a workload of the same cluster. `ITSELF`: the figure has the bound, and there is no other.
    """

    figure: str
    bound: float
    is_floor: bool = True
    beside: str = QUORUM

    @property
    def base(self) -> str | None:
        """The workload of the same cluster that this one is compared with."""
        return None if self.beside in (QUORUM, CLASSIC, ITSELF) else self.beside


@dataclass(slots=True, frozen=True)
class Workload:
    """One row of the table.

    Args:
        name: for `--only`.
        title: for people.
        job: of the load generator.
        settings: of that job; they go before what the plan says. `backlog`: so many messages wait before each run.
        targets: may be empty.
        kinds: the queues of the other cluster that it is compared with.
        quick: settings that differ in a quick look.
    """

    name: str
    title: str
    settings: Settings
    targets: tuple[Target, ...] = ()
    job: str = "traffic"
    kinds: tuple[str, ...] = (QUORUM,)
    quick: Settings = field(default_factory=dict)

    def with_queue(self, kind: str) -> Self:
        """The same with another kind of queue, which has a name of its own. Some settings need a certain kind."""
        if kind == QUORUM:
            return self
        return replace(self, name=f"{self.name}-{kind}", settings={"kind": kind, **self.settings})


def at_least(bound: float, figure: str = "rate", beside: str = QUORUM) -> Target:
    """A floor."""
    return Target(figure, bound, beside=beside)


def at_most(bound: float, figure: str, beside: str = QUORUM) -> Target:
    """A ceiling."""
    return Target(figure, bound, is_floor=False, beside=beside)


@dataclass(slots=True)
class Plan:
    """How long and how often.

    Args:
        rounds: runs of each workload on each cluster.
        seconds: measured in each run.
        warmup: before that.
        quick: growth is measured with fewer messages.
    """

    rounds: int = 5
    seconds: float = 8.0
    warmup: float = 2.0
    quick: bool = False
    only: tuple[str, ...] = field(default=())

    def wants(self, name: str) -> bool:
        """Whether a workload was asked for."""
        return not self.only or name in self.only
