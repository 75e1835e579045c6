"""The alarms of a node whose settings and whose cluster do not fit together."""

from cluster.roster import Roster, node_name_of
from node.config.settings import Config
from node.management.finding import Finding
from node.runtime.discovery import LOGGED_SEEDS_MAX


def no_seeds_alarm(config: Config, roster: Roster) -> Finding | None:
    """For a member that would ask no other node after losing its disk, and so bootstrap a second cluster."""
    if len(config.peers) > 1 or config.standby_of or not config.may_bootstrap:
        return None
    own = {config.cluster, config.advertise, *[peer.address for peer in config.peers]}
    others = [
        each.profile.address for each in roster.members.values() if each.profile.node_name != config.name
    ]
    if not others or not own.issuperset(config.seeds):
        return None
    remedy = f'set seeds = "{",".join(others[:LOGGED_SEEDS_MAX])}", and restart it'
    problem = f"{config.name} would create a second cluster if it lost its disk while the others were down:"
    return Finding(problem, f"remove peers, {remedy}" if config.peers else remedy)


def split_alarm(config: Config, roster: Roster) -> Finding | None:
    """For a node that has the files of a RabbitMQ cluster, and has always been the only member of its own."""
    former = {node_name_of(each.name) for each in roster.tombstones}
    if not config.formation.wanted_by or len(former.union(roster.node_names)) > 1:
        return None
    return Finding(
        f"this node is a broker of its own, although {config.formation.wanted_by} asks for a cluster, "
        "so its messages do not reach the clients of the other nodes:",
        "if they are new, start them; otherwise choose one node to keep, and send all clients there; on that node, "
        "run `warren migrate --from URL` with the HTTP address of each other node; then stop the others, empty "
        "their data directories, and start them again",
    )
