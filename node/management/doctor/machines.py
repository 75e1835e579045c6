"""The checks of the nodes and their machines."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from cluster.roster import State
from node.command_line import warren_command
from node.management.doctor.results import Evidence, Result, list_some, on_nodes
from node.management.finding import Finding
from node.system import file_descriptors

NODES_MIN: Final = 3
MEMORY_BYTES_MIN: Final = 512 << 20
MESSAGES_IN_MEMORY_MIN: Final = 20
RETAINED_SETS_IN_MEMORY_MIN: Final = 10
OPEN_FILES_MIN: Final = 4096
SOCKETS_SHARE_MAX: Final = 0.8
UNFIT_FILE_SYSTEMS: Final = frozenset(
    {"tmpfs", "ramfs", "overlay", "nfs", "nfs4", "cifs", "smb3", "ceph", "9p", "virtiofs", "vboxsf", "lustre"}
    | {"fuse.glusterfs", "fuse.ceph-fuse", "fuse.sshfs", "fuse.s3fs", "fuse.gcsfuse", "fuse.juicefs"}
)
"""They are in memory, end with their container, or are shared folders."""


def check_nodes(evidence: Evidence) -> Iterator[Result]:
    roster = evidence.view.cluster.roster
    hosts = {
        each.profile.node_name: each.profile.host or each.profile.node_name
        for each in roster.members.values()
        if each.state is State.ACTIVE
    }
    if evidence.silent:
        yield Finding(
            f"No answer has come from {list_some(evidence.silent)}.",
            "Start what is down, or repair the network. `warren status` says more.",
        )
    if len(hosts) < NODES_MIN:
        yield Finding(
            f"The cluster has only {list_some(hosts)}, and survives no failure.",
            f"Add nodes until there are {NODES_MIN}; see docs/operations/scaling.md.",
        )
    elif len(set(hosts.values())) < NODES_MIN:
        yield Finding(
            f"All nodes run on {list_some(map(repr, hosts.values()))}, so one machine can stop the cluster.",
            f"Run them on at least {NODES_MIN} machines. If they do, correct the setting host.",
        )
    if len(hosts) >= NODES_MIN > roster.replicas:
        yield Finding(
            f"The number of replicas is {roster.replicas}, so the shards survive no failure.",
            "Raise it:",
            commands=[warren_command("replicas", str(NODES_MIN))],
        )


def check_zones(evidence: Evidence) -> Iterator[Result]:
    members = evidence.view.cluster.roster.members.values()
    if nodes := list_some(each.profile.node_name for each in members if not each.profile.zone):
        yield Finding(f"No zone is set on {nodes}.", "Set zone there, and restart one node at a time.")


def check_disks(evidence: Evidence) -> Iterator[Result]:
    unfit = [each for each in evidence.processes if each.file_system in UNFIT_FILE_SYSTEMS]
    yield from on_nodes(
        unfit,
        f"the data directory is on {list_some(each.file_system for each in unfit)}.",
        "Move it to a local disk or a block volume.",
    )
    sharing = defaultdict(set)
    for each in evidence.processes:
        sharing[each.host, each.device].add(each.node)
    yield from on_nodes(
        [each for each in evidence.processes if each.device and len(sharing[each.host, each.device]) > 1],
        "the data directory shares its disk with that of another node.",
        "Give each node its own disk.",
    )


def check_sizing(evidence: Evidence) -> Iterator[Result]:
    rows = evidence.rows
    sized = [(each, rows[each.name]) for each in evidence.processes if each.name in rows]
    yield from on_nodes(
        [each for each, row in sized if row["mem_limit"] < MEMORY_BYTES_MIN],
        f"a process has less than {MEMORY_BYTES_MIN >> 20} MiB of memory.",
        "Raise memory_bytes_max, or the memory of the machine or the container.",
    )
    yield from on_nodes(
        [each for each, row in sized if row["mem_limit"] < each.message_bytes_max * MESSAGES_IN_MEMORY_MIN],
        "message_size_bytes_max is more than a twentieth of the memory.",
        "Lower it, or give the node more memory.",
    )
    yield from on_nodes(
        [
            each
            for each, row in sized
            if row["mem_limit"] < each.retained_bytes_max * RETAINED_SETS_IN_MEMORY_MIN
        ],
        "mqtt_retained_bytes_max is more than a tenth of the memory.",
        "Lower it, or give the node more memory.",
    )
    yield from on_nodes(
        [each for each, row in sized if row["fd_total"] < OPEN_FILES_MIN],
        f"the limit of open files is below {OPEN_FILES_MIN:,}.",
        f"For more clients, {file_descriptors.REMEDY}.",
    )
    yield from on_nodes(
        [each for each, row in sized if row["sockets_used"] > SOCKETS_SHARE_MAX * row["sockets_total"]],
        f"clients take over {SOCKETS_SHARE_MAX:.0%} of the possible connections.",
        f"Add nodes, or raise connections_max and {file_descriptors.REMEDY}.",
    )
