"""The checks of the nodes and their machines."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from cluster.roster import State
from node.command_line import warren_command
from node.management.doctor.deployment import Deployment
from node.management.doctor.process_facts import ProcessFacts
from node.management.doctor.results import Evidence, Result, Unknown, list_some, on_nodes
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
    deployment = evidence.deployment
    if len(hosts) < NODES_MIN:
        yield Finding(
            f"The cluster has only {list_some(hosts)}, and survives no failure.", _advise_nodes(deployment)
        )
        return
    yield from _check_machines(evidence, hosts)
    if roster.replicas < NODES_MIN:
        problem = f"The number of replicas is {roster.replicas}, so the shards survive no failure."
        if deployment.is_chart:
            yield Finding(problem, f"Set cluster.replicas={NODES_MIN}, {deployment.restart}")
        else:
            yield Finding(problem, "Raise it:", commands=[warren_command("replicas", str(NODES_MIN))])


def _advise_nodes(deployment: Deployment) -> str:
    if deployment.is_chart:
        return f"Set replicaCount={NODES_MIN} and cluster.replicas={NODES_MIN}, {deployment.restart}"
    secret, advertise, seeds = map(deployment.spell, ("cluster_secret_file", "advertise", "seeds"))
    return (
        f"Add nodes on other machines until there are {NODES_MIN}. All nodes need the same {secret}, and in "
        f"{advertise} the address at which the others reach their cluster port. "
        f"A new node starts without data, and names a node of the cluster in {seeds}."
    )


def _check_machines(evidence: Evidence, hosts: Mapping[str, str]) -> Iterator[Result]:
    """`hosts`: by node, the name by which the cluster spreads its replicas."""
    deployment, host = evidence.deployment, evidence.deployment.spell("host")
    processes = [each for each in evidence.processes if each.node in hosts]
    machines = {**hosts, **_find_machines(processes)}
    misnamed = {machines[each.node] for each in processes if machines[each.node] != each.host}
    sharing = list_some(sorted(node for node in hosts if machines[node] in misnamed))
    if len(set(hosts.values())) < NODES_MIN:
        remedy = f"Run them on at least {NODES_MIN} machines. If they do, correct {host}."
        if deployment.is_chart:
            remedy = (
                f"Give Kubernetes at least {NODES_MIN} machines. If the volumes can follow their pods to "
                f"another machine, then set spread=hard, {deployment.restart}"
            )
        yield Finding(
            f"All nodes run on {list_some(map(repr, hosts.values()))}, so one machine can stop the cluster.",
            remedy,
        )
    elif len(set(machines.values())) < NODES_MIN:
        yield Finding(
            f"{sharing} share a machine, so one machine can stop the cluster.",
            f"Run the nodes on at least {NODES_MIN} machines.",
        )
    elif sharing:
        yield Finding(
            f"{sharing} share a machine under different host names, so it may get most replicas of a shard.",
            f"Set {host} on each node to the name of its machine, {deployment.restart}",
        )
    else:
        yield from _doubt_machines(processes)


def _find_machines(processes: Sequence[ProcessFacts]) -> dict[str, str]:
    """By node, a name of its machine. Nodes on one kernel get the same one, unless `host` is set on all of them."""
    machines = {each.node: each.host for each in processes}
    for group in _group_by_kernel(processes):
        if not all(each.is_host_set for each in group):
            machines |= {each.node: group[0].host for each in group}
    return machines


def _doubt_machines(processes: Sequence[ProcessFacts]) -> Iterator[Unknown]:
    """A shared boot id does not refute the operator's word, since the clones of a running machine have that too."""
    for group in _group_by_kernel(processes):
        if len(hosts := sorted({each.host for each in group})) > 1:
            names = list_some(map(repr, hosts))
            yield Unknown(f"whether {names} are separate machines, since they seem to share a kernel")
    if nodes := list_some(sorted(each.node for each in processes if not (each.boot_id or each.is_host_set))):
        yield Unknown(f"whether a machine is shared by {nodes}")


def _group_by_kernel(processes: Sequence[ProcessFacts]) -> list[list[ProcessFacts]]:
    groups = defaultdict(list)
    for each in processes:
        if each.boot_id:
            groups[each.boot_id].append(each)
    return list(groups.values())


def check_zones(evidence: Evidence) -> Iterator[Result]:
    members, deployment = evidence.view.cluster.roster.members.values(), evidence.deployment
    if nodes := list_some(each.profile.node_name for each in members if not each.profile.zone):
        remedy = f"Set {deployment.spell('zone')} there, {deployment.restart}"
        if deployment.is_chart:
            restart = deployment.kubectl(f"rollout restart statefulset/{deployment.full_name}")
            remedy = (
                "Give their machines the label topology.kubernetes.io/zone, which the pods read "
                f"with rbac.create=true, and run {restart}."
            )
        yield Finding(f"No zone is set on {nodes}.", remedy)


def check_disks(evidence: Evidence) -> Iterator[Result]:
    deployment = evidence.deployment
    if deployment.is_chart:
        move = separate = (
            "Give each pod a block volume, with persistence.enabled=true and a persistence.storageClass "
            "that makes such volumes. Pods keep the volumes that they have, so restore a backup into a new release."
        )
    else:
        move, separate = "Move it to a local disk or a block volume.", "Give each node its own disk."
    unfit = [each for each in evidence.processes if each.file_system in UNFIT_FILE_SYSTEMS]
    yield from on_nodes(
        unfit, f"the data directory is on {list_some(each.file_system for each in unfit)}.", move
    )
    machines, sharing = _find_machines(evidence.processes), defaultdict(set)
    for each in evidence.processes:
        sharing[machines[each.node], each.device].add(each.node)
    yield from on_nodes(
        [
            each
            for each in evidence.processes
            if each.device and len(sharing[machines[each.node], each.device]) > 1
        ],
        "the data directory shares its disk with that of another node.",
        separate,
    )


def check_sizing(evidence: Evidence) -> Iterator[Result]:
    rows, deployment = evidence.rows, evidence.deployment
    spell = deployment.spell
    memory = (
        "resources.limits.memory" if deployment.is_chart else "the memory of the machine or the container"
    )
    open_files = file_descriptors.REMEDY
    if deployment.is_in_kubernetes:
        open_files = "raise LimitNOFILE of the container runtime on the machines, and replace the pods"
    sized = [(each, rows[each.name]) for each in evidence.processes if each.name in rows]
    yield from on_nodes(
        [each for each, row in sized if row["mem_limit"] < MEMORY_BYTES_MIN],
        f"a process has less than {MEMORY_BYTES_MIN >> 20} MiB of memory.",
        f"Raise {memory}, and {spell('memory_bytes_max')} if it is set.",
    )
    yield from on_nodes(
        [each for each, row in sized if row["mem_limit"] < each.message_bytes_max * MESSAGES_IN_MEMORY_MIN],
        f"{spell('message_size_bytes_max')} is more than a twentieth of the memory.",
        f"Lower it, or raise {memory}.",
    )
    yield from on_nodes(
        [
            each
            for each, row in sized
            if row["mem_limit"] < each.retained_bytes_max * RETAINED_SETS_IN_MEMORY_MIN
        ],
        f"{spell('mqtt_retained_bytes_max')} is more than a tenth of the memory.",
        f"Lower it, or raise {memory}.",
    )
    yield from on_nodes(
        [each for each, row in sized if row["fd_total"] < OPEN_FILES_MIN],
        f"the limit of open files is below {OPEN_FILES_MIN:,}.",
        f"For more clients, {open_files}.",
    )
    yield from on_nodes(
        [each for each, row in sized if row["sockets_used"] > SOCKETS_SHARE_MAX * row["sockets_total"]],
        f"clients take over {SOCKETS_SHARE_MAX:.0%} of the possible connections.",
        f"Add nodes, or raise {spell('connections_max')} and {open_files}.",
    )
