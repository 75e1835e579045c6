"""Says why no queue moves, and what an operator can do. Any node can, from the reports of the others.

Users who may only monitor read these sentences, so they name no queue.
"""

from cluster.membership.disk_shares import (
    LEAVING_PSEUDO_NODE,
    NEGLIGIBLE_FRACTION,
    TOLERATED_FILL_MIN,
    DiskShares,
)
from cluster.membership.usage import Usage
from cluster.multiraft.host import Host
from cluster.replication.envelope import Health
from cluster.roster import Roster, State
from node.control.queue_moves.disk_balance import Obstacle

DISABLED_TEXT = "The setting move_queues is off on this node. Turn it on, or use `warren queues move`."
MEASURING_TEXT = "The nodes are measuring their disks and queues after a change. Moves may follow shortly."
FULLY_REPLICATED_TEXT = "Every node stores every queue, so no move can free disk space."
DISKS_EVEN_TEXT = "The disks are evenly used."
ALL_FULL_TEXT = "All disks are about equally full. Add nodes, grow the disks, or consume or purge queues."
COLOCATING_TEXT = (
    "The queues of a colocation group are apart. They move together once all nodes are up. "
    "After a move that was cancelled or given up, that can take ten minutes."
)
EXPLAINED_SHARDS_MAX = 3
"""So many shards are explained, the largest first."""

_OBSTACLE_TEXTS: dict[int, str] = {
    Obstacle.DISABLED: "move_queues is off on its leader. Turn it on, or use `warren queues move`.",
    Obstacle.DELAYED: "the backlog may soon be consumed. They will move if the difference lasts.",
    Obstacle.NO_TARGET: (
        "no other shard is on emptier nodes, and as well spread over hosts and zones. A node that was low on "
        "disk takes none for a while."
    ),
    Obstacle.NO_ROOM: "no other shard has room for one of them on all its nodes.",
    Obstacle.TOO_LARGE: "each is so large that it would only fill other nodes instead.",
    Obstacle.SHARED: "they share their messages, as after a fanout, and a move would store those once more.",
    Obstacle.BOUND: "they belong to persistent sessions.",
    Obstacle.PLACED: "an operator has moved a queue there in the last hour. Wait, or use `warren queues move`.",
    Obstacle.SPLIT: "their colocation group must first come together in one shard.",
    Obstacle.BACKING_OFF: "their last move has just ended or was cancelled. They will be tried again.",
}
_ROOM_ADVICE: dict[int, str] = {
    Obstacle.NO_TARGET: "If this lasts, add a node in each zone.",
    Obstacle.NO_ROOM: (
        "If this lasts, add nodes until {replicas} have room, grow the disks, or consume or purge queues."
    ),
    Obstacle.TOO_LARGE: "Consume or purge them, grow the disks, or spread the messages over more queues.",
    Obstacle.SHARED: "Consume or purge them, or add nodes with room for the whole shard.",
    Obstacle.BOUND: "Let the clients read them, end the sessions, or add nodes with room for the whole shard.",
}
"""Only for a node that leaves or is short of room. A disk can be the fullest, and still be almost empty."""
ENOUGH_ROOM_TEXT = "There is enough room, so nothing needs to be done."


def blocker(host: Host) -> str:
    """What keeps the balancer from planning any move; empty if nothing does. A cutover needs every member."""
    roster, detector, names = host.roster, host.health.detector, host.membership.names
    if down := sorted(detector.peers.keys() - set(detector.contacts)):
        return f"A move needs every node, and {names[down[0]]} is down. Start it, or drain it."
    if joining := roster.ids(State.JOINING):
        return f"Queues move once {names[joining[0]]} has joined."
    for node, shortage in ({detector.node: host.health.shortage} | detector.shortages()).items():
        if Health.LOW_ON_MEMORY in shortage:
            return f"A move takes memory, and {names[node]} is low on it. Follow the advice of its alarm."
    for gid, handle in host.handles.items():
        if not handle.leader:
            return "Queues move once every shard has a leader."
        if gid and handle.configuration.voters != roster.placements[gid].voters:
            return "Queues move once the replicas of the shards are in place."
    return ""


def explain_full_replication(host: Host) -> str:
    """For a cluster with no more nodes than replicas. It advises only while a disk is low."""
    detector, roster = host.health.detector, host.roster
    shortages = {detector.node: host.health.shortage} | detector.shortages()
    low = {node for node, shortage in shortages.items() if Health.LOW_ON_DISK in shortage}
    if not (names := sorted(roster.node_names_of(low & roster.members.keys()))):
        return FULLY_REPLICATED_TEXT
    return (
        f"{FULLY_REPLICATED_TEXT} To make room on {', '.join(names)}, consume or purge queues, grow the disks, "
        f"or add nodes until there are more than {roster.replicas}."
    )


def explain_split_groups(count: int, smallest_bytes: int) -> str:
    """For the colocation groups that fit nowhere."""
    groups, which = ("group stays", "It") if count == 1 else ("groups stay", "The smallest")
    return (
        f"{count} colocation {groups} apart, because no shard has room on all its nodes. {which} holds about "
        f"{max(1, smallest_bytes >> 20)} MiB. Add nodes, grow the disks, or consume or purge queues."
    )


def explain_disks(roster: Roster, usage: Usage) -> list[str]:
    """For a steady cluster whose figures are up to date."""
    shares = DiskShares(roster, usage)
    if not (overfull := shares.overfull()):
        if not (low := sorted(roster.node_names_of(usage.evacuating & roster.members.keys()))):
            return [DISKS_EVEN_TEXT]
        if shares.mean_fill > 1 - 2 * TOLERATED_FILL_MIN:
            return [ALL_FULL_TEXT]
        sentence = (
            f"The queues on {', '.join(low)} take no more than a fair share, and the space of messages that have "
            "left is being freed. If the disk alarm lasts, look for other files there, or grow the disks."
        )
        return [sentence]
    short = {LEAVING_PSEUDO_NODE} | shares.holders(
        [node for node in roster.members if node in usage.evacuating or not shares.has_room(node)]
    )
    sentences = []
    for gid in sorted(range(1, len(roster.placements)), key=usage.size_of, reverse=True):
        names = sorted(overfull & shares.holders(roster.placements[gid].voters))
        cause = _OBSTACLE_TEXTS.get(obstacle := usage.obstacles.get(gid, Obstacle.NONE))
        if cause and any(usage.size_of(gid) > NEGLIGIBLE_FRACTION * shares.excess(name) for name in names):
            trouble = (
                "holds up a drain"
                if LEAVING_PSEUDO_NODE in names
                else f"is on the fullest disks ({', '.join(names)})"
            )
            if advice := _ROOM_ADVICE.get(obstacle):
                is_pressing = not short.isdisjoint(names)
                cause += f" {advice.format(replicas=roster.replicas) if is_pressing else ENOUGH_ROOM_TEXT}"
            sentences.append(f"Shard {gid} {trouble}. Its queues stay, because {cause}")
    return sentences[:EXPLAINED_SHARDS_MAX] or [MEASURING_TEXT]
