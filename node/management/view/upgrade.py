"""Describes an upgrade for operators: who holds it open, what keeps it from ending, and which cures wait for that."""

from collections.abc import Iterable
from typing import Final

from cluster.multiraft.host import Host
from cluster.roster import node_name_of
from node.management.interfaces import UpgradeStatus

CURES: Final = (
    "A different message under a known x-dedup-id is stored, not dropped, and ids last five minutes.",
    "The id of a unique job is free once a consumer has the job, so the job's own retry is stored.",
    "Dead letters wait if their target is missing or full, and stay dead letters when a link brings them.",
    "A job that waits for a busy worker goes to an idle one at once.",
    "In a quorum queue, a message that has failed 20 times lets the others pass.",
    "An outage does not count towards x-expires, the expiry of an MQTT session or a consumer timeout.",
    "A persistent MQTT session keeps every acknowledged message, and the largest is ended to avert a disk alarm.",
    "A late will does not replace a newer retained message.",
    "A subscriber that falls behind holds up the publishers of all nodes, or misses only messages of QoS 0.",
    "Moves and redrives drop nothing and take delayed messages. Dumps, loads and bounded purges work.",
    "A deletion with if-empty counts delayed messages too, and a publish over HTTP names each full queue.",
    "A changed link keeps the messages that wait for it, and a migration relays to subscribers that have moved.",
    "Of two conditional changes through different nodes, only one succeeds.",
    "Warren records which routes and MQTT client ids of external users lack a permission, and checks them later.",
    "A permission, or a pattern for federation upstreams, can list many words, as in ^(.*a.*|.*b.*)$.",
    "Busy queues of several shards move to their clients at once, not one shard after the other.",
    "After a restore from disk snapshots, streams do not use their offsets again.",
    "A node that copies a large shard needs memory for its state once, not three times.",
)
"""What needs the newest version, in the words of users: each `Capability`, and each new rule of `apply`."""


def describe_upgrade(host: Host) -> UpgradeStatus:
    def names(members: Iterable[int]) -> list[str]:
        return sorted({node_name_of(host.membership.names[member]) for member in members})

    upgrade = host.upgrade
    if upgrade.is_finished:
        return UpgradeStatus()
    held_by, older, down = (
        names(upgrade.holders()),
        names(upgrade.older_peers()),
        names(upgrade.absent_peers()),
    )
    others = [name for name in names([host.node, *host.peers]) if name not in (*held_by, *older, *down)]
    return UpgradeStatus(
        "held" if held_by else "waiting",
        held_by=held_by,
        not_held_by=others if held_by else [],
        older=older,
        down=down,
        obstacle=_obstacle(older=", ".join(older), down=", ".join(down)),
        cures=list(CURES),
    )


def _obstacle(*, older: str, down: str) -> str | None:
    if older:
        return f"the upgrade cannot end while the last release runs on {older}: upgrade every node first"
    if down:
        return (
            f"the upgrade cannot end without {down}, since a node that is down may return with the last release: "
            "start every node, or drain one that is lost for good"
        )
    return None
