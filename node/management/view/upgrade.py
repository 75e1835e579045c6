"""Describes an upgrade for operators: who holds it open, what keeps it from ending, and which cures wait for that."""

from collections.abc import Iterable
from typing import Final

from cluster.multiraft.host import Host
from cluster.roster import node_name_of
from node.management.interfaces import UpgradeStatus

CURES: Final[tuple[str, ...]] = (
    "A job that always outlasts the consumer timeout reaches its delivery limit.",
    "A temporary queue that only watches takes no waiting dead letters, and failed ones push out no expired ones.",
    "Waiting dead letters can be browsed, dumped, moved, redriven and removed.",
    "A shared MQTT subscription drops what none of its members may read, and such messages block no member.",
    "Waiting dead letters and stalled MQTT clients cannot fill the disk.",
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
