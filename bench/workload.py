"""The definition of a workload, and the plan of a benchmark run."""

from dataclasses import dataclass, field, replace
from typing import Self

from bench.generator import Settings

QUORUM = "quorum"
"""RabbitMQ's replicated queue type, which gives the same guarantee as Warren."""
CLASSIC = "classic"
"""RabbitMQ's unreplicated queue type. Exclusive queues are always classic."""


@dataclass(slots=True, frozen=True)
class Workload:
    """One load pattern.

    Args:
        name: for `--only`.
        title: for the table.
        settings: of the job; they override the plan. `backlog`: messages that are queued before each round.
        job: of the load generator.
        queue_types: those of the other broker that Warren is compared with.
        quick: settings that `--quick` overrides.
    """

    name: str
    title: str
    settings: Settings
    job: str = "traffic"
    queue_types: tuple[str, ...] = (QUORUM,)
    quick: Settings = field(default_factory=dict)

    def with_queue_type(self, queue_type: str) -> Self:
        """The same load on queues of another type, under another name. A `kind` in the settings wins."""
        if queue_type == QUORUM:
            return self
        return replace(self, name=f"{self.name}-{queue_type}", settings={"kind": queue_type, **self.settings})


@dataclass(slots=True)
class Plan:
    """What is measured, how long and how often.

    Args:
        rounds: measurements of each workload on each cluster.
        seconds: measured in each round.
        warmup: seconds of load before that.
        quick: use fewer messages.
        only: names of workloads; empty for all.
    """

    rounds: int = 5
    seconds: float = 8.0
    warmup: float = 2.0
    quick: bool = False
    only: tuple[str, ...] = ()

    def includes(self, name: str) -> bool:
        return not self.only or name in self.only
