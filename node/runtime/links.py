"""Runs the `LinkManager` of a process: gives it sockets, ticks and a log, and stops it before the clients.

Each process of a node is a member that leads its own shards, so each has a manager.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable
from itertools import count
from typing import Final

from cluster.cluster_time import TICK_MS as NODE_TICK_MS
from cluster.rate_limited_log import RateLimitedLog
from node.config.link_targets import LinkTargets
from node.config.settings import Config
from node.core import NodeCore
from node.links.manager import TICK_MS, LinkManager, ManagerOptions, Report
from node.management.alarms.links import check_links
from node.management.finding import Finding
from node.net.listener import Listener
from node.net.outbound.dialer import NetworkDialer
from node.runtime.protocols import internal_session_factory
from node.session.faults import LINK

logger = logging.getLogger(__name__)

SHUTDOWN_WAIT_S: Final = 3.0
"""At shutdown, the longest wait for the links' confirms. Docker kills a container 10 s after its signal."""
HELD_BYTES_MAX: Final = 64 << 20
"""The `LinkMemory` of all links, unless that is more than a sixteenth of the process's memory."""
NODE_TICKS_PER_LINK_TICK: Final = TICK_MS // NODE_TICK_MS
ALARM_CHECK_MS: Final = 8 * TICK_MS
LOG_PERIOD_S: Final = 60.0


class LinkRunner:
    """It has no timer, and goes by the driver's ticks. `notice` schedules a turn if the core has pending work."""

    def __init__(
        self, config: Config, core: NodeCore, listener: Listener, notice: Callable[[], None]
    ) -> None:
        self._schedule_turn = notice
        self._dialer = NetworkDialer(
            LinkTargets(config.link_targets),
            lambda scheme: listener.accept(internal_session_factory(config, core, scheme)),
            listener.pacer,
            listener.buffers,
        )
        options = ManagerOptions(
            config.cluster_name,
            message_bytes_max=config.message_size_bytes_max,
            held_bytes_max=HELD_BYTES_MAX,
            check_lease=lambda: listener.check_lease(time.perf_counter()),
        )
        self._info_log = RateLimitedLog(logger, "links", LOG_PERIOD_S, level=logging.INFO)
        self._warning_log = RateLimitedLog(logger, "links", LOG_PERIOD_S)
        self._faults = core.frontend.context.faults
        self._is_running = False
        self._alarm_ticks = count(step=TICK_MS)
        self.alarm: Finding | None = None
        self.manager = LinkManager(core, self._dialer, options, self._log)

    def follow_memory_limit(self, size_bytes: int) -> None:
        self.manager.limit_memory(min(HELD_BYTES_MAX, size_bytes // 16))

    def start(self) -> None:
        """Call this when the node takes logins."""
        self._is_running = True

    def tick(self) -> None:
        """Call this every `TICK_MS`, after a tick of the core. A node that sleeps calls it with its beats."""
        if self._is_running:
            self._call_logging_faults(self.manager.tick)
            if next(self._alarm_ticks) % ALARM_CHECK_MS == 0:
                self._call_logging_faults(self._check_alarm)

    async def hand_over(self) -> None:
        """Let the links finish what is under way. They need the driver and their local connections for that."""
        self._call_logging_faults(self.manager.stop)
        self._schedule_turn()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SHUTDOWN_WAIT_S):
                while self._is_running and not self.manager.is_stopped:
                    await asyncio.sleep(NODE_TICK_MS / 1000)
                    self._call_logging_faults(self.manager.tick)
                    self._schedule_turn()
        self._abort()

    def close(self) -> None:
        self._abort()
        self._dialer.close()

    def _check_alarm(self) -> None:
        self.alarm = check_links(self.manager.rows())

    def _abort(self) -> None:
        self._is_running = False
        self._call_logging_faults(self.manager.abort)

    def _call_logging_faults(self, call: Callable[[], None]) -> None:
        """Links are clients, so a fault in them leaves the core intact, and the node goes on."""
        try:
            call()
        except Exception as error:  # noqa: BLE001 - the root of a task
            self._log(Report("the manager of the links has failed", fault=error))

    def _log(self, report: Report) -> None:
        if report.fault is not None:
            self._faults.report(LINK, report.fault).add_note(report.text)
        else:
            (self._warning_log if report.is_warning else self._info_log).warn(report.text)
