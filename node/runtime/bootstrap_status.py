"""What a node tells about itself while it looks for its place in the cluster: that it lives, and whom it waits for."""

import logging
import os
import time

import node
from node.config.settings import Config
from node.management.ports import AlarmStatus, MemberStatus, Metric, NodeStatus, QueueStatus
from node.session.ports import BAD_CREDENTIALS

logger = logging.getLogger(__name__)


class BootstrapStatus:
    """Implements `node.management.ports.StatusSource` for a node that serves nobody yet."""

    def __init__(self, config: Config) -> None:
        """Begin with a node that has asked nobody yet."""
        self._config = config
        self._started_s = time.monotonic()
        self._text = "asks the other nodes for its place"
        self._since_ms = time.time_ns() // 1_000_000

    def set_reason(self, text: str) -> None:
        """Take what the node waits for, in words; each new text is logged once."""
        if text != self._text:
            self._text = text
            logger.warning("node %s %s", self._config.name, text)

    def status(self) -> NodeStatus:
        """There are no shards here yet."""
        members = [
            MemberStatus(index, member.name, str(member.address), member.name == self._config.name)
            for index, member in enumerate(self._config.members, start=1)
        ]
        return NodeStatus(
            node=self._config.name,
            pid=os.getpid(),
            cluster=self._config.cluster_name,
            version=node.__version__,
            is_ready=False,
            members=members,
            shards=[],
            alarms=[AlarmStatus("waiting", f"this node {self._text}", self._since_ms)],
            queue_count=0,
            connections=0,
            channels=0,
            uptime_s=int(time.monotonic() - self._started_s),
        )

    async def queues(self, _start: int, _count: int) -> list[QueueStatus]:
        """None are known."""
        return []

    def unready_reason(self) -> str:
        """Whom the node waits for."""
        return self._text

    def unstoppable_reason(self) -> None:
        """A node without a place gives nobody a majority."""

    def metrics(self) -> list[Metric]:
        """None yet."""
        return []

    async def identify(self, _user: str, _password: str, _address: str) -> str:
        """No user is known before the node has the metadata."""
        return BAD_CREDENTIALS
