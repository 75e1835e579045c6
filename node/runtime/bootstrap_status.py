"""The status of a node during bootstrap: it is alive, not ready, and waiting for a reason that it names."""

import logging
import time
from collections.abc import Collection

import node
from node.config.settings import Config
from node.management.interfaces import AlarmStatus, MemberStatus, Metric, NodeStatus, QueueStatus
from node.runtime.fallbacks import fallback_warnings
from node.runtime.processes.channel import Report
from node.runtime.processes.siblings import Siblings

logger = logging.getLogger(__name__)


class BootstrapStatus:
    """Implements `node.management.interfaces.StatusSource` for a node that serves nobody yet."""

    def __init__(self, config: Config, siblings: Siblings) -> None:
        self._config = config
        self._siblings = siblings
        self._started_s = time.monotonic()
        self._waiting_reason = "is discovering the other nodes"
        self._since_ms = time.time_ns() // 1_000_000

    def set_reason(self, text: str) -> None:
        """Set what the node waits for. Each new text is logged once."""
        if text != self._waiting_reason:
            self._waiting_reason = text
            logger.warning("node %s %s", self._config.name, text)
            self._siblings.report(Report(text))

    def set_loading(self) -> None:
        self._waiting_reason = "is loading its data"

    def status(self) -> NodeStatus:
        members = [
            MemberStatus(index, member.name, str(member.address), member.name == self._config.name)
            for index, member in enumerate(self._config.members, start=1)
        ]
        return NodeStatus(
            node=self._config.name,
            pid=self._siblings.pid,
            cluster=self._config.cluster_name,
            version=node.__version__,
            is_ready=False,
            members=members,
            shards=[],
            alarms=[AlarmStatus("waiting", f"this node {self._waiting_reason}", self._since_ms)],
            queue_count=0,
            connections=0,
            channels=0,
            uptime_s=int(time.monotonic() - self._started_s),
            warnings=list(fallback_warnings()),
        )

    async def update_copied(self) -> None:
        """A node without groups knows of no move."""

    async def full_status(self) -> NodeStatus:
        return self.status()

    async def queues(
        self, _start: int, _count: int, _vhosts: Collection[str] | None
    ) -> tuple[list[QueueStatus], int]:
        return [], 0

    def alarms(self) -> list[AlarmStatus]:
        return self.status().alarms

    def unready_reason(self) -> str:
        return self._waiting_reason

    def unstoppable_reason(self) -> None:
        """A node that has not joined is part of no majority."""

    def metrics(self) -> list[Metric]:
        return []

    async def identify(self, _user: str, _password: str, _address: str) -> str:
        return "this node waits for its cluster, and knows no users yet"
