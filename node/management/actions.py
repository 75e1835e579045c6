"""All that management does to its own node directly. What it commits in a group goes through administration.py."""

import asyncio
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final

from cluster.cluster_time import Clock
from cluster.membership.manager import MembershipManager
from cluster.recovery import coordinator, participant
from cluster.roster import State
from node.control.recovery import repairs, repeatable_commands
from node.core import NodeCore
from node.protocols.mqtt.session.service import MqttService
from node.session.faults import REQUEST
from node.system.cooperative import yield_if_due

POLL_TIMEOUT_S = 5.0
"""A command that has not polled for so long has gone."""
LEAVE_LAST_MS_MAX = 10_000
"""How long it waits for nodes that have only their clients left. They may be waiting for this node in turn."""
LINGER_S = 1.0
"""After the answer: other commands poll too, and one may run in this node's container."""
STREAM_NOTICE_S = 5.0
"""Within this time, an event stream of `/api/watch` sends a change of the node's health."""


class NodeActions:
    """`wake` makes the driver take a turn."""

    def __init__(self, core: NodeCore, wake: Callable[[], None]) -> None:
        self._core, self._wake = core, wake
        self.drain_watch: Final = DrainWatch(core.host.membership, core.host.clock)
        self.place_queue: Final = core.place
        self.read_tap: Final = core.frontend.context.taps.read
        self.report_fault: Final = partial(core.frontend.context.faults.report, REQUEST)
        self.note_standby_instants: Final = core.standby_reports.note
        self.plan_recovery: Final = partial(coordinator.survey, core.host)
        self.recover: Final = partial(coordinator.recover, core.host, repairs=repairs)

    def close_connection(self, conn: int, reason: str) -> None:
        self._core.frontend.close(conn, reason)
        self._wake()

    def take_recovery_step(self, step: participant.RecoveryStep) -> participant.Reply:
        reply = participant.run_step(self._core.host, step, repairs, repeatable_commands)
        self._wake()
        return reply

    def finish_upgrade(self) -> tuple[()]:
        """Answers the query `FinishUpgrade`."""
        self._core.host.upgrade.finish()
        self._wake()
        return ()

    async def flush_traces(self) -> None:
        """Turn all that the replicas have observed so far into trace records."""
        while self._core.observations.read():
            await yield_if_due()
        self._core.observations.count_skipped()

    def mqtt_service(self) -> MqttService:
        """For a request that acts as an MQTT client."""
        return self._core.service(MqttService)


class DrainWatch:
    """Lets `warren drain` and the management page learn the outcome from a node that is itself being drained.

    Such a node ends once it is removed, and to the command that looks like a crash. So while a command polls it, the
    node leaves after the others that the command waits for, and ends only when it has answered once more.
    """

    def __init__(self, membership: MembershipManager, clock: Clock) -> None:
        self._membership = membership
        self._clock = clock
        self._poll_timer: asyncio.TimerHandle | None = None
        self._leaves_last_until_ms = 0
        self._removal_reported = asyncio.Event()
        self._stream_count = 0

    @contextmanager
    def streaming(self) -> Iterator[None]:
        """Around an event stream, whose reader shall learn that this node has left."""
        self._stream_count += 1
        try:
            yield
        finally:
            self._stream_count -= 1

    def note_poll(self, draining: Collection[int]) -> None:
        """A command that waits for the removal of these members is told the present roster."""
        if self._membership.node not in draining:
            return
        membership, roster = self._membership, self._membership.roster
        others = [
            roster.members[n] for n in roster.ids(State.LEAVING) if n in draining and n != membership.node
        ]
        if self._poll_timer is None or any(
            membership.lifecycle.groups_holding(roster, each) for each in others
        ):
            self._leaves_last_until_ms = self._clock.now_ms + LEAVE_LAST_MS_MAX
        membership.leaves_last = bool(others) and self._clock.now_ms < self._leaves_last_until_ms
        if self._poll_timer is not None:
            self._poll_timer.cancel()
        self._poll_timer = asyncio.get_running_loop().call_later(POLL_TIMEOUT_S, self._on_poll_timeout)
        if membership.member is None:
            self._removal_reported.set()

    def _on_poll_timeout(self) -> None:
        self._poll_timer, self._membership.leaves_last = None, False

    async def wait_until_answered(self) -> None:
        """Call this before the HTTP port closes."""
        if self._stream_count and self._membership.member is None:
            await asyncio.sleep(STREAM_NOTICE_S)
        if self._poll_timer is not None and self._membership.member is None:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._removal_reported.wait(), POLL_TIMEOUT_S)
                await asyncio.sleep(LINGER_S)
