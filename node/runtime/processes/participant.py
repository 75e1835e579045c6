"""The part that a supervised process plays in its node: it reports its state, and takes clients while it is ready."""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass

from cluster.multiraft.host import Host
from cluster.roster import State, node_name_of
from node.config.settings import Config
from node.core import NodeCore
from node.management.status import CoreStatus
from node.runtime.client_ports import ClientPorts
from node.runtime.port_switch import listens_only_while_ready, may_listen
from node.runtime.processes.channel import Report
from node.runtime.processes.siblings import Siblings
from node.storage.data_directory import StartupError

POLL_S = 0.1


@dataclass(slots=True)
class SupervisedProcess:
    """Args:
    now_ms: reads the clock of the core.
    on_failure: is told if a port cannot be bound.
    """

    config: Config
    siblings: Siblings
    core: NodeCore
    status: CoreStatus
    ports: ClientPorts
    now_ms: Callable[[], int]
    on_failure: Callable[[Exception], None]
    _is_listening: bool = False
    _is_stopping: bool = False

    @property
    def host(self) -> Host:
        return self.core.host

    async def run(self) -> None:
        frontend = self.core.frontend
        try:
            while not self._is_stopping:
                self._watch_first_process()
                reason = self.status.own_unready_reason()
                await self._set_listening(is_wanted=self._should_listen(is_ready=reason is None))
                self.siblings.report(
                    Report(
                        reason,
                        is_running=True,
                        may_admit=self._may_admit_siblings,
                        connections=frontend.connection_count,
                        channels=frontend.channel_count,
                    )
                )
                await asyncio.sleep(POLL_S)
        except StartupError as error:
            self.on_failure(error)

    def _watch_first_process(self) -> None:
        """Where it is the metadata's only voter, its crash would otherwise cost this process its lease and clients."""
        before_ms = self.now_ms()
        if self.siblings.presence.is_first_of_single_node_absent():
            after_ms, roster = self.now_ms(), self.host.roster
            if first := roster.named(node_name_of(self.config.name)):
                self.host.health.note_absent(first.id, before_ms=before_ms, after_ms=after_ms)

    def stop(self) -> None:
        self._is_stopping = True
        self.siblings.report(Report("is stopping"))

    async def finish(self, timeout_s: float) -> None:
        """The last acks of one process's clients may need another process, so none ends before all are applied."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self.host.membership.member is not None:
                    if self._is_all_applied and self.siblings.report_done():
                        return
                    await asyncio.sleep(POLL_S)

    @property
    def _is_all_applied(self) -> bool:
        return all(group.pipeline.applied == group.pipeline.submitted for group in self.host.handles.values())

    @property
    def _may_admit_siblings(self) -> bool:
        member = self.host.membership.member
        return member is not None and member.state is State.ACTIVE

    def _should_listen(self, *, is_ready: bool) -> bool:
        """While no process is ready, the first one treats clients as a node of one process does."""
        if not self.status.serving or self.siblings.process > self.config.processes:
            return False
        if not may_listen(self.core):
            return False
        if listens_only_while_ready(self.config):
            return is_ready
        return is_ready or (self.siblings.is_first and not self.siblings.is_any_ready)

    async def _set_listening(self, *, is_wanted: bool) -> None:
        """The kernel spreads new connections over the processes that listen."""
        if is_wanted and not self._is_listening:
            await self.ports.reopen(is_shared=True)
        elif self._is_listening and not is_wanted:
            self.ports.stop_accepting()
        self._is_listening = is_wanted
