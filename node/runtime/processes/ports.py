"""The supervisor's check that the ports of a node are free, and its claim to those that the processes share."""

import errno
import socket

from node.config.addresses import Address
from node.config.settings import Config
from node.net.sockets import listen
from node.runtime.processes.shares import address_of
from node.runtime.protocols import configured_ports
from node.storage.data_directory import StartupError, describe


def claim_ports(config: Config, processes: list[int]) -> list[socket.socket]:
    """Returns the claims, which hold while they are open. Raises StartupError."""
    claims = []
    for port, address in configured_ports(config):
        # Without SO_REUSEPORT, so that any listener is in the way.
        for probe in listen(address, port.setting):
            with probe:
                claims.append(_claim(Address(*probe.getsockname()[:2]), port.setting))
    for process in processes:
        purpose = "cluster" if process == 1 else f"cluster, process {process}; see cluster_port_step"
        for probe in listen(address_of(config, config.cluster, process), purpose):
            probe.close()
    return claims


def _claim(address: Address, purpose: str) -> socket.socket:
    """Two nodes that do not listen yet would both pass the probe, and then get half of each other's clients.

    An abstract socket is a lock with the scope of a port: the network namespace.
    """
    claim = socket.socket(socket.AF_UNIX)
    try:
        claim.bind(f"\0warren/{address}")
    except OSError as error:
        claim.close()
        if error.errno == errno.EADDRINUSE:
            raise StartupError(f"cannot listen on {address} ({purpose}): {describe(error)}") from error
    return claim
