"""A blank node with `standby_of`: it forms no cluster, and is a standby until it is promoted or finds a living one."""

import asyncio
import contextlib
import gc
import json
import logging
from collections.abc import AsyncIterator
from typing import NamedTuple

from cluster.transport.seeds import Seeds
from node.config.settings import Config
from node.management.http.server import AdminServer, build_metrics_app
from node.runtime.discovery import RETRY_S, Discoverer, DiscoveryResult, pause
from node.runtime.processes.siblings import Siblings
from node.runtime.rabbitmq_compat.image import local_login
from node.runtime.restore import is_restore_target
from node.runtime.standby.api import StandbyApi
from node.runtime.standby.holder import CopyHolder, LocalCopyHolder, RemoteCopyHolder
from node.runtime.standby.primary_client import PrimaryClient
from node.runtime.standby.status import StandbyStatus
from node.runtime.startup import Resources
from node.storage import restored_store
from node.storage.site_record import read_record

logger = logging.getLogger(__name__)

DISCOVERY_S = 5.0
"""Between two rounds of discovery. A promotion starts one at once, since each node watches the one with the copy."""


class Promoted(NamedTuple):
    """The restored store is ready, and `cluster` is the id to found it with."""

    cluster: str


class Standby:
    """The constructor raises StartupError."""

    def __init__(
        self, config: Config, resources: Resources, siblings: Siblings, primary: PrimaryClient
    ) -> None:
        self._config = config
        self._resources = resources
        self._primary = primary
        self._site_record = read_record(config.data)
        self._no_cluster_found = asyncio.Event()
        self._is_discovery_due = asyncio.Event()
        self.status = StandbyStatus(config, siblings, local_login(config, siblings.node_directory))
        self.api = StandbyApi(self.status)

    async def run(
        self, discoverer: Discoverer, seeds: Seeds, stop: asyncio.Event
    ) -> DiscoveryResult | Promoted | None:
        """None: the node was stopped. Raises StoreError and TransportError."""
        gc.enable()  # a start does without it, but this one may last for years
        if (
            not self._site_record.founding
            and (self._config.data / restored_store.RESTORED_DIRECTORY).exists()
        ):
            logger.warning(
                "the restored backup is not used while standby_of is set: remove that to start from it"
            )
        async with (
            self._serving_metrics(),
            discoverer.listening(),
            self._open_copy_holder(discoverer, seeds) as holder,
        ):
            found = asyncio.create_task(self._discover(discoverer, holder))
            promoted = asyncio.create_task(self._follow(holder))
            tasks = [found, promoted, asyncio.create_task(stop.wait())]
            try:
                done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)
                self.status.holder = None
            return found.result() if found in done else promoted.result() if promoted in done else None

    async def answer_peer(self, question: bytes) -> bytes:
        """Another node asks the one with the copy. Those with `peers` know where that is."""
        holder = self.status.holder
        if holder is None or not (self._config.peers or isinstance(holder, LocalCopyHolder)):
            return b""
        answer = await holder.ask(json.loads(question))
        return b"" if answer is None else json.dumps(answer).encode()

    async def _discover(self, discoverer: Discoverer, holder: CopyHolder) -> DiscoveryResult:
        while True:
            self._is_discovery_due.clear()
            self._resources.tls.reload()
            outcome = await discoverer.find_running_cluster(self._site_record.left)
            if isinstance(outcome, DiscoveryResult):
                return outcome
            if outcome is None:
                self.status.holder = holder
                self.status.set_reason(f"is a standby of {', '.join(self._primary.urls)}")
                self._no_cluster_found.set()
            else:
                self.status.holder = None
                self.status.set_reason(outcome)
            await pause(self._is_discovery_due, DISCOVERY_S if outcome is None else RETRY_S)

    async def _follow(self, holder: CopyHolder) -> Promoted:
        await self._no_cluster_found.wait()
        return Promoted(await holder.run())

    @contextlib.asynccontextmanager
    async def _open_copy_holder(self, discoverer: Discoverer, seeds: Seeds) -> AsyncIterator[CopyHolder]:
        config, chain = self._config, self._resources.chain
        holder: CopyHolder
        if is_restore_target(config):
            holder = LocalCopyHolder(
                config, self._primary, self._site_record, chain, lambda: discoverer.silent_peers
            )
        else:
            holder = RemoteCopyHolder(config, self._primary, seeds, self._is_discovery_due.set)
        try:
            await holder.open()
            yield holder
        finally:
            await holder.close()

    @contextlib.asynccontextmanager
    async def _serving_metrics(self) -> AsyncIterator[None]:
        server = AdminServer(build_metrics_app(self.status))
        resources = self._resources
        plain, protected = (
            [each.dup() for each in sockets] for sockets in (resources.metrics, resources.metrics_tls)
        )
        await server.start(plain, protected, resources.tls.wrap_for_http)
        try:
            yield
        finally:
            await server.close()
