"""`rabbitmqctl join_cluster`, by which start scripts ask for a cluster. Warren's nodes join only at their first start.

Many scripts ignore the failure of a command, and some start the server once more. A node that went on alone would be
a broker of its own behind the cluster's address. So it is stopped, and stays stopped for the life of its container.
"""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from socket import gethostname
from typing import NoReturn

from cluster.roster import node_name_of
from cluster.transport.resolver import is_ip_address
from node.cli.rabbitmq_tools.api import EXIT_USAGE, Api, Failure, warn
from node.system.local_secret import addresses_file

REMEDY = (
    "list the nodes in cluster_formation.classic_config.nodes, or set WARREN_NAME, WARREN_PEERS and "
    "WARREN_CLUSTER_SECRET on each, and start them with empty data (docs/operations/rabbitmq-clusters.md)"
)


def join_cluster(api: Api, node: str, *, stop: Callable[[], None]) -> str:
    """Returns a line if the node is in this one's cluster already. Raises Failure otherwise."""
    members = api.call("GET", "cluster")["members"]
    hosts = [gethostname()]
    for member in members:
        hosts += [member["name"], member["address"].rpartition(":")[0].strip("[]")]
    if _short_name(node.rpartition("@")[2]) in map(_short_name, hosts):
        return "The node is already a member of this cluster"
    if _has_several_nodes(members):
        raise Failure(f"{node} is no member of this node's cluster, and Warren does not merge clusters")
    raise _stop_for_good(node, stop)


def stop_app(api: Api, *, stop: Callable[[], None]) -> NoReturn:
    """For a container with an Erlang cookie. A script such as `stop_app && join_cluster` would go no further."""
    if _has_several_nodes(api.call("GET", "cluster")["members"]):
        raise Failure(
            "this is Warren, and it has no command 'stop_app': this node is in its cluster already, so take "
            "stop_app, reset and join_cluster out of its start script; to stop the node, use rabbitmqctl stop",
            EXIT_USAGE,
        )
    raise _stop_for_good("a cluster", stop)


def _stop_for_good(target: str, stop: Callable[[], None]) -> Failure:
    """Returns the error with which the command ends."""
    reason = f"this is Warren, and a script cannot make it join {target}: {REMEDY}"
    with suppress(OSError):
        _refusal_file().write_text(f"{reason}\n")
    warn(f"rabbitmqctl: {reason}")  # first, because the container may end with the node
    stop()
    return Failure("the node has stopped, so that it does not serve clients apart from the cluster")


def _has_several_nodes(members: list[dict[str, str]]) -> bool:
    """Each process of a node is a member."""
    return len({node_name_of(member["name"]) for member in members}) > 1


def _short_name(host: str) -> str:
    return host if is_ip_address(host) else host.lower().partition(".")[0]


def _refusal_file() -> Path:
    """deploy/docker/bin/rabbitmq-server reads it."""
    return Path(f"{addresses_file()}-refusal")
