"""What a check reads, and what it says."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from node.management.doctor.account_survey import AccountSurvey
from node.management.doctor.deployment import Deployment
from node.management.doctor.process_facts import ProcessFacts
from node.management.doctor.queue_survey import QueueSurvey
from node.management.finding import Finding
from node.management.view.node import NodeView

EXAMPLES_MAX: Final = 3
"""Names in one finding. The others are counted."""


class Unknown(NamedTuple):
    """A question that no node can answer in this cluster."""

    text: str


Result = Finding | Unknown


class Evidence(NamedTuple):
    """The cluster, as far as the caller may see it.

    Args:
        processes: those that have answered.
        rows: by process, its row of `/api/nodes`.
        silent: the nodes of which a process has not answered.
        deployment: that of the node that was asked.
        is_proxied: the request has come through a proxy on this node's machine.
        is_proxy_encrypted: a proxy says that it has taken the request with TLS.
    """

    view: NodeView
    processes: Sequence[ProcessFacts]
    rows: Mapping[str, Mapping[str, Any]]
    silent: Sequence[str]
    queues: QueueSurvey
    accounts: AccountSurvey
    deployment: Deployment
    is_proxied: bool
    is_proxy_encrypted: bool


def list_some(names: Iterable[str], count: int = 0) -> str:
    """Such as "a, b, c and 7 more". `count`: of all, if `names` are only the first."""
    unique = list(dict.fromkeys(names))
    others = max(count, len(unique)) - len(unique[:EXAMPLES_MAX])
    return ", ".join(unique[:EXAMPLES_MAX]) + (f" and {others:,} more" if others else "")


def in_vhost(name: str, vhost: str) -> str:
    return repr(name) if vhost == "/" else f"{name!r} in {vhost!r}"


def on_nodes(processes: Collection[ProcessFacts], problem: str, remedy: str) -> list[Finding]:
    """One problem for all of these processes, or none if there are none."""
    nodes = list_some(sorted(each.node for each in processes))
    return [Finding(f"On {nodes}, {problem}", remedy)] if processes else []
