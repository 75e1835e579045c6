"""RabbitMQ's maintenance mode: `rabbitmq-upgrade drain` hands over the clients and leaders of a process.

Unlike `warren drain`, it removes no node and moves no replica. It lasts until `revive`, or until the process ends.
"""

import asyncio
import logging
from collections.abc import Callable

from cluster.cluster_time import TICK_MS
from cluster.multiraft.host import Host
from cluster.replication.envelope import Health

logger = logging.getLogger(__name__)

DRAIN_S_MAX = 30
"""Without a majority, the last acks of the clients are never applied. That must not keep a pod from stopping."""


class Maintenance:
    """`on_change` lets the ports follow, and `wake` makes the driver take a turn."""

    def __init__(self, host: Host, *, on_change: Callable[[], None], wake: Callable[[], None]) -> None:
        self._host, self._on_change, self._wake = host, on_change, wake

    async def drain(self) -> list[str]:
        """Returns when the clients have gone, and each group that another node can lead is led by one."""
        logger.info("maintenance begins: this node hands its clients and leaderships to the others")
        self._switch(is_on=True)
        try:
            async with asyncio.timeout(DRAIN_S_MAX):
                while self._host.health.is_in_maintenance and not self._hand_over():
                    self._wake()
                    await asyncio.sleep(TICK_MS / 1000)
        except TimeoutError:
            return [f"the node is in maintenance, but has not handed everything over in {DRAIN_S_MAX} s"]
        return []

    async def revive(self) -> list[str]:
        logger.info("maintenance ends")
        self._switch(is_on=False)
        return []

    def _switch(self, *, is_on: bool) -> None:
        self._wake()
        self._host.health.set_maintenance(is_on=is_on)
        self._on_change()

    def _hand_over(self) -> bool:
        """Whether it is done. The peers are told first, or they would give the leaderships back."""
        health = self._host.health.detector.health
        if Health.MAINTENANCE not in health:
            return False
        return not self._host.balancer.transfer_leadership() and Health.DRAINED in health
