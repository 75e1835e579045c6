"""What a running cluster tells operators about its standbys, its retirement and its predecessor."""

from collections.abc import Iterator
from typing import Any

from cluster.types import Query
from node.broker.metadata.sites import Retirement, Standby
from node.config.settings import Config
from node.control.standby_reports import UNSAVED_MS_MAX
from node.core import NodeCore
from node.management.alarms.finding import Finding
from node.management.queries import Queries


class StandbyInstants(Query, about="standby_instants"):
    """Tells a node pairs of a standby's uid and its instant. The rows are the pairs that the node knows."""

    instants: list[tuple[int, int]]


class HasClients(Query, about="has_clients"):
    """One row if the node has not finished the first step of a retirement."""


def register_queries(queries: Queries, core: NodeCore) -> None:
    def exchange(query: StandbyInstants) -> list[tuple[int, int]]:
        core.standby_reports.note(query.instants)
        return core.standby_reports.instants()

    queries.serve(StandbyInstants, exchange)
    queries.serve(HasClients, lambda _query: [] if core.loops.retiring.is_quiet else [core.node_name])


async def share_instants(queries: Queries, core: NodeCore) -> None:
    """Bring this node and all that it reaches to the newest report of each standby."""
    if instants := core.standby_reports.instants():
        core.standby_reports.note((await queries.ask_all(StandbyInstants(instants))).rows)


class StandbyStatus:
    def __init__(self, config: Config, core: NodeCore, cluster_id: str) -> None:
        """`cluster_id` is that of backups and rounds. Clients see only a hash of it."""
        self._cluster_id = cluster_id
        self._config = config
        self._core = core
        self._started_ms = core.now_ms()

    def describe(self) -> dict[str, Any]:
        """The answer to `GET /api/standby`."""
        core = self._core
        retirement, predecessor = core.metadata.standbys.retirement, core.metadata.standbys.predecessor
        replicas = self._replicas()
        return {
            "role": "primary" if retirement is None else "retired",
            "cluster_id": self._cluster_id,
            "cluster_name": self._config.cluster_name,
            "predecessor": predecessor and predecessor._asdict() | {"is_planned": predecessor.is_planned},
            "retirement": retirement and retirement._asdict(),
            "standbys": [
                {
                    "name": each.name,
                    "instant_ms": each.instant_ms,
                    "age_ms": self._age_ms(each),
                    "age_ms_max": each.age_ms_max,
                    "is_too_old": self._is_too_old(each),
                }
                for each in core.standby_reports.standbys()
            ],
            "has_replicas": replicas["groups_complete"] == replicas["groups"],
            "replicas": replicas,
        }

    def check_retirement(self) -> Iterator[Finding]:
        if (retirement := self._core.metadata.standbys.retirement) is not None:
            problem = f"this cluster {retirement.text}:"
            yield Finding(problem, _retirement_advice(retirement), retirement.since_ms)

    def check_ages(self) -> Iterator[Finding]:
        """A retired cluster expects no more reports."""
        old = [each for each in self._core.standby_reports.standbys() if self._is_too_old(each)]
        if old and self._core.metadata.standbys.retirement is None:
            ages = ", ".join([f"{each.name!r} is over {each.age_ms_max // 1000} s behind" for each in old])
            yield Finding(
                f"the standby {ages}:",
                "`warren standby status` there says why; "
                f"if it is gone for good, run `warren standby forget {old[0].name}`",
                min([each.instant_ms + each.age_ms_max for each in old]),
            )

    def check_copies(self) -> Iterator[Finding]:
        """A promoted cluster begins as the one node that had the copy."""
        if self._core.metadata.standbys.predecessor is None:
            return
        replicas = self._replicas()
        if lacking := replicas["groups"] - replicas["groups_complete"]:
            yield Finding(
                f"this cluster was promoted, and {lacking} of {replicas['groups']} groups have as few as "
                f"{replicas['least']} of their {replicas['wanted']} replicas, so a lost disk can lose messages:",
                "keep all nodes running until they have copied them",
            )

    def _replicas(self) -> dict[str, int]:
        """The nodes in `peers` count before they have joined."""
        host = self._core.host
        wanted = min(host.roster.replicas, max(len(host.roster.node_names), len(self._config.members)))
        counts = [len(handle.configuration.voters) for handle in host.handles.values()]
        complete = sum([count >= wanted for count in counts])
        return {"wanted": wanted, "least": min(counts), "groups": len(counts), "groups_complete": complete}

    def _age_ms(self, standby: Standby) -> int:
        return max(0, self._core.host.clock.ts - standby.instant_ms)

    def _is_too_old(self, standby: Standby) -> bool:
        """A node that has just started may know only the saved report."""
        is_new = self._core.now_ms() - self._started_ms < standby.age_ms_max
        return self._age_ms(standby) > standby.age_ms_max + UNSAVED_MS_MAX * is_new


def _retirement_advice(retirement: Retirement) -> str:
    if retirement.is_forced:
        return (
            "the switch was forced, so it may have messages that the successor lacks; take a backup, "
            "then empty its data directories and let it follow the successor"
        )
    return (
        "let it follow the successor by the setting standby_of; "
        "if the switch was abandoned, run `warren standby unretire`"
    )
