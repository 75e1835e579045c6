"""The settings of one process, derived from those of its node: its name, ports, directory and share of the limits."""

import contextlib

from cluster.roster import member_name
from node.config.addresses import Address
from node.config.settings import Config, ConfigError
from node.runtime.processes.directories import directory_of
from node.system.memory import MemoryLimit, usable_bytes

MEMORY_BYTES_MIN = 128 << 20
"""With less, the memory alarm of a process would never end."""
USABLE_BYTES_MIN = 64 << 20
"""A process without any data takes more than the alarm leaves of this."""
STORE_BYTES_MIN = 64 << 20
STORE_SPARE_BYTES = 256 << 20
PORT_MAX = 65535


def check_memory(config: Config) -> Config:
    """Raises ConfigError for a budget with which a node takes no message. One that is barely enough gets a note."""
    size_bytes = config.memory_bytes_max
    if not 0 < size_bytes < MEMORY_BYTES_MIN:
        return config
    needed = f"a node needs {MEMORY_BYTES_MIN >> 20} MiB"
    if size_bytes < USABLE_BYTES_MIN:
        raise ConfigError(
            f"memory_bytes_max: is {size_bytes:,} bytes, and {needed}: give more, with a unit such as 2GiB"
        )
    return config.with_notes(
        [
            f"memory_bytes_max is {size_bytes >> 20} MiB, and {needed}: its memory alarm may block publishers for good"
        ]
    )


def check_shares(config: Config, processes: int) -> None:
    """Raises ConfigError unless the node has ports for so many processes, and memory for those that stay."""
    memory_bytes = config.memory_bytes_max or usable_bytes()
    if config.processes > 1 and memory_bytes // config.processes < MEMORY_BYTES_MIN:
        raise ConfigError(
            f"processes: each needs {MEMORY_BYTES_MIN >> 20} MiB of memory, and the node has "
            f"{memory_bytes >> 20} MiB for {config.processes}: lower processes, or give it more memory"
        )
    own = [peer.address for peer in config.peers if peer.name == config.name]
    for address in filter(None, (config.cluster, config.advertise, *own)):
        if (port := address_of(config, address, processes).port) > PORT_MAX:
            raise ConfigError(
                f"cluster_port_step: process {processes} would have the port {port}: choose a smaller step"
            )


def address_of(config: Config, first: Address, process: int) -> Address:
    """The address of a process in the cluster, if the first process has the address `first`."""
    return Address(first.host, first.port + (process - 1) * config.cluster_port_step)


def with_process_limits(config: Config, process: int) -> Config:
    """The settings with a process's share of the node's limits."""
    count = _sharing_count(config, process)
    store_bytes = _store_bytes(config, process, count)
    shares = {
        "memory_bytes_max": config.memory_bytes_max // count,
        "connections_max": -(-config.connections_max // count),
        "copy_bytes_per_s_max": max(config.copy_bytes_per_s_max // count, 64 << 10),
        "store_size_bytes_max": store_bytes,
    }
    if config.disk_free_bytes_min >= store_bytes:
        shares["disk_free_bytes_min"] = store_bytes // 2
    return config.model_copy(update=shares)


def memory_limit_of(config: Config, process: int) -> MemoryLimit:
    """`config` has the limits of that process already."""
    return MemoryLimit(config.memory_bytes_max, processes=_sharing_count(config, process))


def _sharing_count(config: Config, process: int) -> int:
    """A surplus process is only there until it is drained."""
    return max(config.processes, process)


def _store_bytes(config: Config, process: int, count: int) -> int:
    """A store that has grown beyond its share, while the node had fewer processes, must not be full at once."""
    size_bytes = max(config.store_size_bytes_max // count, STORE_BYTES_MIN)
    with contextlib.suppress(OSError):
        grown_bytes = (directory_of(config.data, process) / "store" / "data.mdb").stat().st_size
        if grown_bytes > size_bytes:
            return min(
                config.store_size_bytes_max, grown_bytes + config.disk_free_bytes_min + STORE_SPARE_BYTES
            )
    return size_bytes


def sibling_config(config: Config, process: int, first: Address, *, has_cluster: bool) -> Config:
    """The settings of a process other than the first. It never founds a cluster, and serves no HTTP.

    Args:
        first: the address that the first process advertises.
        has_cluster: its directory names one. Until then it asks only the first process, whose cluster it must join.
    """
    return config.with_formation(config.formation._replace(electors=0)).model_copy(
        update={
            "name": member_name(config.name, process),
            "former_name": config.former_name and member_name(config.former_name, process),
            "data": directory_of(config.data, process),
            "cluster": address_of(config, config.cluster, process),
            "advertise": address_of(config, first, process),
            "peers": tuple([peer for peer in config.peers if has_cluster and peer.name != config.name]),
            "seeds": (first, *config.seeds) if has_cluster else (first,),
            "definitions": None,
            "standby_of": (),
        }
    )
