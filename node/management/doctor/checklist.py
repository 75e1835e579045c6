"""The items of docs/operations/production.md, each with its check. A test holds the two lists together."""

from collections.abc import Callable, Iterable
from enum import Flag, auto
from typing import Final, NamedTuple

from node.management.doctor import applications, machines, operations, security
from node.management.doctor.results import Evidence, Result


class Needs(Flag):
    """Without it, an item is not fully checked."""

    ANSWERS = auto()  # of all nodes
    MAJORITY = auto()  # or else the metadata may be out of date
    ALL_VHOSTS = auto()
    ADMINISTRATOR = auto()  # for anybody else, the check does not run


class Item(NamedTuple):
    """`alarms` count as its findings. `unknown` is the part of it that no node can ever know."""

    name: str
    check: Callable[[Evidence], Iterable[Result]] | None = None
    needs: Needs = Needs(0)
    alarms: tuple[str, ...] = ()
    unknown: str = ""


OTHER_ALARMS: Final = "alarms"
"""The item that gets each alarm which no item names."""
_CLIENTS: Final = Needs.ANSWERS | Needs.ALL_VHOSTS
_QUEUES: Final = Needs.MAJORITY | Needs.ALL_VHOSTS
_SETTINGS: Final = Needs.ANSWERS | Needs.ADMINISTRATOR

CHECKLIST: Final = (
    Item("nodes", machines.check_nodes, Needs.MAJORITY, ("few_replicas", "placement", "no_seeds", "split_cluster")),
    Item("zones", machines.check_zones, Needs.MAJORITY),
    Item("disks", machines.check_disks, Needs.ANSWERS, ("slow_disk",), "whether a flush reaches stable storage"),
    Item("sizing", machines.check_sizing, Needs.ANSWERS,
        ("disk", "memory", "out_of_memory", "descriptors", "loop_full"), "how large your backlog will get"),
    Item("clocks", None, Needs.ANSWERS, ("clock",), "whether NTP runs"),
    Item("confirms", applications.check_confirms, _CLIENTS, (), "whether clients have the addresses of all nodes"),
    Item("prefetch", applications.check_prefetch, _CLIENTS),
    Item("dead-letters", applications.check_dead_letters, _QUEUES),
    Item("redelivery", applications.check_redelivery, _QUEUES),
    Item("streams", applications.check_streams, _QUEUES),
    Item("guest", security.check_guest, Needs.MAJORITY | Needs.ADMINISTRATOR),
    Item("proxy", security.check_proxy, _SETTINGS),
    Item("users", security.check_users, _SETTINGS | Needs.MAJORITY, (), "whether applications share a user"),
    Item("firewall", unknown="who can reach the ports"),
    Item("metrics", unknown="who can reach the metrics port"),
    Item("tls", security.check_tls, _SETTINGS, ("certificate",)),
    Item("secrets", security.check_secrets, _SETTINGS),
    Item("encryption", unknown="whether the disks are encrypted"),
    Item("link-targets", security.check_link_targets, _SETTINGS | Needs.MAJORITY),
    Item(OTHER_ALARMS, None, Needs.ANSWERS, (), "whether the alert rules are loaded, and what balancers probe"),
    Item("log", unknown="whether the log is shipped elsewhere"),
    Item("backups", operations.check_backups, Needs.MAJORITY, (), "whether they are encrypted, and a restore works"),
    Item("keys", unknown="whether settings, certificates and the backup key are stored elsewhere"),
    Item("standby", operations.check_standby, Needs.MAJORITY, ("standby_behind",)),
)  # fmt: skip
