"""Decides when a node that has started listens for clients, and opens and closes its ports accordingly.

As a rule the ports stay open while the node is not ready, because it may still serve some queues. RabbitMQ's cluster
operator, however, takes an open AMQP port for readiness. So where RabbitMQ's files give the size of a cluster, as the
operator's do, the ports are open only while the node is ready.
"""

import asyncio
from collections.abc import Callable

from cluster.driver import Driver
from node.config.settings import Config
from node.core import NodeCore
from node.management.status import CoreStatus
from node.runtime.client_ports import BoundPorts, ClientPorts
from node.storage.data_directory import StartupError

CHECK_MS = 100


def listens_only_while_ready(config: Config) -> bool:
    return config.target_cluster_size > 0


def may_listen(core: NodeCore) -> bool:
    """False in a retired cluster, and in maintenance."""
    return core.metadata.standbys.retirement is None and not core.host.health.is_in_maintenance


class PortSwitch:
    """For a node of one process. A `SupervisedProcess` shares its ports, and switches them itself."""

    def __init__(self, config: Config, core: NodeCore, status: CoreStatus, ports: ClientPorts) -> None:
        self._needs_readiness = listens_only_while_ready(config)
        self._core, self._status, self._ports = core, status, ports
        self._changed = asyncio.Event()

    async def start(self, bound: BoundPorts, driver: Driver) -> None:
        """Listen on the ports that the start has claimed, or give them up until the node is ready."""
        self._core.loops.retiring.on_change = self.check
        if not self._needs_readiness:
            await self._ports.start(bound)
            return
        for sockets in bound.values():
            for each in sockets:
                each.close()
        self._status.are_ports_closed = True
        driver.repeat(CHECK_MS, self.check)

    def check(self) -> None:
        """Call this when `may_listen` may have changed."""
        self._changed.set()

    async def run(self, stop: asyncio.Event, on_failure: Callable[[Exception], None]) -> None:
        """`on_failure` is told if a port cannot be bound."""
        status = self._status
        while not stop.is_set():
            is_wanted = self._should_listen()
            if is_wanted and status.are_ports_closed:
                try:
                    await self._ports.reopen()
                except StartupError as error:
                    on_failure(error)
            elif not (is_wanted or status.are_ports_closed):
                self._ports.stop_accepting()
            status.are_ports_closed = not is_wanted
            await self._changed.wait()
            self._changed.clear()

    def _should_listen(self) -> bool:
        if self._needs_readiness:
            return self._status.own_unready_reason() is None
        return may_listen(self._core)
