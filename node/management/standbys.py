"""What a running cluster tells operators about its standbys, its retirement and its predecessor."""

from collections.abc import Iterator
from typing import Any

from cluster.types import Query
from node.broker.metadata.sites import Retirement, Standby
from node.command_line import warren_command
from node.config.settings import Config
from node.control.standby_reports import UNSAVED_MS_MAX
from node.management.actions import NodeActions
from node.management.finding import Finding
from node.management.queries import Queries
from node.management.stats.cluster import ClusterStats
from node.management.view.node import NodeView


class StandbyInstants(Query, about="standby_instants"):
    """Tells a node pairs of a standby's uid and its instant. The rows are the pairs that the node knows."""

    instants: list[tuple[int, int]]


class HasClients(Query, about="has_clients"):
    """One row if the node has not finished the first step of a retirement."""


def register_queries(queries: Queries, view: NodeView, actions: NodeActions) -> None:
    def exchange(query: StandbyInstants) -> list[tuple[int, int]]:
        actions.note_standby_instants(query.instants)
        return view.standby_instants()

    queries.serve(StandbyInstants, exchange)
    queries.serve(HasClients, lambda _query: [] if view.has_retired_clients() else [view.node_name])


async def share_instants(stats: ClusterStats) -> None:
    """Bring this node and all that it reaches to the newest report of each standby."""
    if instants := stats.local.view.standby_instants():
        stats.local.actions.note_standby_instants(
            (await stats.queries.ask_all(StandbyInstants(instants))).rows
        )


class StandbyStatus:
    def __init__(self, config: Config, view: NodeView, cluster_id: str) -> None:
        """`cluster_id` is that of backups and rounds. Clients see only a hash of it."""
        self._cluster_id = cluster_id
        self._config = config
        self._view = view
        self._started_ms = view.now_ms()

    def describe(self) -> dict[str, Any]:
        """The answer to `GET /api/standby`."""
        view = self._view
        retirement, predecessor = view.metadata.standbys.retirement, view.metadata.standbys.predecessor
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
                for each in view.standbys()
            ],
            "has_replicas": replicas["groups_complete"] == replicas["groups"],
            "replicas": replicas,
        }

    def check_retirement(self) -> Iterator[Finding]:
        if (retirement := self._view.metadata.standbys.retirement) is not None:
            problem = f"this cluster {retirement.text}:"
            yield Finding(problem, _retirement_advice(retirement), retirement.since_ms)

    def check_ages(self) -> Iterator[Finding]:
        """A retired cluster expects no more reports."""
        old = [each for each in self._view.standbys() if self._is_too_old(each)]
        if old and self._view.metadata.standbys.retirement is None:
            ages = ", ".join([f"{each.name!r} is over {each.age_ms_max // 1000} s behind" for each in old])
            yield Finding(
                f"the standby {ages}:",
                "`warren standby status` there says why; "
                f"if it is gone for good, run `{warren_command('standby forget', old[0].name)}`",
                min([each.instant_ms + each.age_ms_max for each in old]),
            )

    def check_copies(self) -> Iterator[Finding]:
        """A promoted cluster begins as the one node that had the copy."""
        if self._view.metadata.standbys.predecessor is None:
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
        roster = self._view.cluster.roster
        wanted = min(roster.replicas, max(len(roster.node_names), len(self._config.members)))
        counts = [len(group.configuration.voters) for group in self._view.cluster.groups.values()]
        complete = sum([count >= wanted for count in counts])
        return {"wanted": wanted, "least": min(counts), "groups": len(counts), "groups_complete": complete}

    def _age_ms(self, standby: Standby) -> int:
        return max(0, self._view.wall_ms() - standby.instant_ms)

    def _is_too_old(self, standby: Standby) -> bool:
        """A node that has just started may know only the saved report."""
        is_new = self._view.now_ms() - self._started_ms < standby.age_ms_max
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
