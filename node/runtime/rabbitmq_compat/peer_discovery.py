"""Reads from the keys of RabbitMQ's peer discovery which nodes are to form a cluster, and which one this is."""

import re
import socket
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from node.config.addresses import NAME_PATTERN
from node.runtime.rabbitmq_compat.conf_keys import CLASSIC_NODES_KEY, ConfEntry
from node.runtime.rabbitmq_compat.keys import Keys
lazy from cluster.transport.resolver import is_ip_address  # few nodes need it this early

SIZE_KEY = "cluster_formation.target_cluster_size_hint"
SIZE_MAX = 64
ELECTORS_DEFAULT = 3
"""With DNS and no size. It is more than half of up to five nodes."""
LATER_PODS = 2
"""So many pods after the founders are asked whether they have a cluster, which may have grown since its first start."""
_POD_PATTERN = re.compile(r"(?P<set>[^.]+)-(?P<ordinal>[0-9]{1,9})(?P<domain>\..+)?")
_FOREIGN_VARIABLES = "AUTOCLUSTER_TYPE", "RABBITMQ_CLUSTER_NODE_NAME", "JOIN_CLUSTER_HOST", "CLUSTER_WITH"
"""Those of the plugin autocluster, of Bitnami's image, and of two widely copied start scripts."""


class NoClusterError(Exception):
    """The entry asks for a cluster that cannot be formed from these files. The text says why."""

    def __init__(self, entry: ConfEntry, reason: str) -> None:
        super().__init__(reason)
        self.entry = entry


class Layout(NamedTuple):
    """The cluster that the files describe.

    Args:
        entry: the key that asks for it.
        name, host: of this node. The host is empty if the others are to use its IP address.
        founders: the host of each node that takes part in the bootstrap, by name.
        seeds: further hosts at which members may be.
        electors: see `FormationHints`.
        has_others: false if this node may well be the only one.
    """

    entry: ConfEntry
    name: str
    host: str
    founders: Mapping[str, str]
    seeds: Sequence[str] = ()
    electors: int = 0
    has_others: bool = True


class _ErlangNode(NamedTuple):
    prefix: str
    host: str


def take_size(keys: Keys) -> int:
    """0 if the files name none."""
    entry = keys.take_count(SIZE_KEY)
    return int(entry.value) if entry else 0


def take_layout(keys: Keys, environment: Mapping[str, str], size: int) -> Layout | None:
    """None: the files mean a single node. Raises NoClusterError."""
    layout = _layout_of_backend(keys, environment, size)
    if layout is not None:
        return layout
    for name in _FOREIGN_VARIABLES:
        if environment.get(name):
            raise NoClusterError(ConfEntry(name, "", "", name), "Warren does not find nodes in that way")
    if size > 1:
        raise NoClusterError(
            next(each for each in keys.entries if each.key == SIZE_KEY), "no key names its nodes"
        )
    return None


def _layout_of_backend(keys: Keys, environment: Mapping[str, str], size: int) -> Layout | None:
    backend = keys.remaining.pop("cluster_formation.peer_discovery_backend", None)
    kind = backend.value.removeprefix("rabbit_peer_discovery_") if backend else "classic_config"
    if backend is None or kind in ("classic_config", "classic", "config"):
        return _classic_layout(keys, environment)
    if kind not in _LAYOUTS:
        raise NoClusterError(backend, f"Warren does not find nodes through {kind}")
    if size > SIZE_MAX:
        raise NoClusterError(backend, f"{SIZE_KEY} is above {SIZE_MAX}")
    return _LAYOUTS[kind](keys, environment, backend, size)


def _classic_layout(keys: Keys, environment: Mapping[str, str]) -> Layout | None:
    """As for RabbitMQ, a node belongs to the list whether it is named there or not."""
    entries = keys.take(rf"{re.escape(CLASSIC_NODES_KEY)}(\..+)?")
    listed = dict.fromkeys(_parse_node(each.value) for each in entries if each.value != "none")
    if not listed:
        return None
    own = _find_in(list(listed), _own_node(keys, environment))
    nodes = [*listed | {own: None}]
    if len(nodes) == 1:
        return None
    hosts = [each.host for each in nodes]
    if len(set(hosts)) < len(hosts):
        raise NoClusterError(
            entries[0], "several of its nodes are on one host, and their ports are not known"
        )
    names = [_short_name(host) for host in hosts]
    if len(set(names)) < len(names):
        names = hosts
    if bad := [name for name in names if not NAME_PATTERN.fullmatch(name)]:
        raise NoClusterError(entries[0], f"{bad[0]!r} cannot be the name of a node")
    return Layout(entries[0], names[nodes.index(own)], own.host, dict(zip(names, hosts, strict=True)))


def _find_in(listed: Sequence[_ErlangNode], own: _ErlangNode) -> _ErlangNode:
    """The list may have a domain that the host name lacks, or another prefix, which rabbitmq-env.conf can set."""
    same_host = [each for each in listed if own.host in (each.host, _short_name(each.host))]
    return same_host[0] if len(same_host) == 1 else own


def _dns_layout(keys: Keys, environment: Mapping[str, str], backend: ConfEntry, size: int) -> Layout | None:
    names = keys.take(r"cluster_formation\.(peer_discovery_)?dns\.hostname")
    if not names:
        return None  # RabbitMQ finds no other node either
    name = _short_name(_own_node(keys, environment).host)
    electors = size or ELECTORS_DEFAULT
    return Layout(backend, name, "", {}, [names[0].value], electors, has_others=electors > 1)


def _k8s_layout(keys: Keys, environment: Mapping[str, str], backend: ConfEntry, size: int) -> Layout | None:
    """The pods of a StatefulSet differ only in their ordinal, so the API of Kubernetes is not needed."""
    options = {
        each.key.rpartition(".")[2].removeprefix("k8s_"): each.value
        for each in keys.take(r"cluster_formation\.(peer_discovery_)?k8s\..+")
    }
    suffix = environment.get("K8S_HOSTNAME_SUFFIX") or options.get("hostname_suffix", "")
    pod = _own_pod(_own_node(keys, environment).host, suffix)
    if pod is None and size == 1:
        return None
    if pod is None:
        raise NoClusterError(backend, "this is no pod of a StatefulSet that has a headless Service")
    start = options.get("ordinal_start", "0")
    if not re.fullmatch(r"[0-9]{1,9}", start):
        raise NoClusterError(backend, "ordinal_start is no number")
    ordinals = range(int(start), int(start) + (size or 1) + LATER_PODS)
    hosts = [f"{pod['set']}-{ordinal}{pod['domain']}" for ordinal in ordinals]
    founders, later = hosts[:-LATER_PODS], hosts[-LATER_PODS:]
    if "seed_node" in options:
        founders, later = [_parse_node(options["seed_node"]).host], hosts
    by_name = {_short_name(host): host for host in founders}
    name = _short_name(pod[0])
    seeds = [host + _search_domain(pod[0]) for host in later if _short_name(host) not in by_name]
    return Layout(backend, name, pod[0], by_name, seeds, has_others=list(by_name) != [name])


def _search_domain(own_host: str) -> str:
    """What the resolver adds to the name of a pod, such as `.svc.cluster.local`.

    Without it, the question for a pod that does not exist leaves the cluster's DNS, and may never get a clear no.
    """
    full_name = socket.getfqdn()
    return full_name.removeprefix(own_host) if full_name.startswith(f"{own_host}.") else ""


def _own_pod(host: str, suffix: str) -> re.Match[str] | None:
    """Its full name in DNS. The name of a RabbitMQ node can also be an IP address, or lack the domain."""
    if (pod := _POD_PATTERN.fullmatch(host)) and pod["domain"]:
        return pod
    name = _short_name(socket.gethostname())
    pod = _POD_PATTERN.fullmatch(f"{name}.{suffix.lstrip('.')}" if suffix else socket.getfqdn())
    return pod if pod and pod["domain"] else None


def _own_node(keys: Keys, environment: Mapping[str, str]) -> _ErlangNode:
    keys.take(r"RABBITMQ_(NODENAME|USE_LONGNAME)")
    name = environment.get("RABBITMQ_NODENAME") or "rabbit"
    return _parse_node(name if "@" in name else f"{name}@{socket.gethostname()}")


def _parse_node(text: str) -> _ErlangNode:
    prefix, _, host = text.strip("'\"").rpartition("@")
    return _ErlangNode(prefix, host.lower())


def _short_name(host: str) -> str:
    return host if is_ip_address(host) else host.partition(".")[0]


_LAYOUTS: Final[Mapping[str, Callable[[Keys, Mapping[str, str], ConfEntry, int], Layout | None]]] = {
    "dns": _dns_layout,
    "k8s": _k8s_layout,
    "kubernetes": _k8s_layout,
}
