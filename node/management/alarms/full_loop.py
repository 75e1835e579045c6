"""The alarm `loop_full`: the event loop of this process has had no time to spare for a minute.

A busy loop need not be full. It takes many short turns while it can, so it may be busy for 90 % of the time with a
tenth of the messages that it could carry. With more messages its turns get longer, and each message gets cheaper. The
loop is full when it is busy and its turns are long, because longer ones would then save little.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from node.management.finding import Finding, Text, mention
from node.management.stats.load_shape import LoadShape, survey_load
from node.management.view.node import NodeView
from node.system.processor import ThreadTimes, read_thread_times

POLL_MS: Final = 5_000
FULL_S: Final = 60
"""The alarm comes when the loop has been full for so long. Time to spare counts twice against that."""
SURVEY_PAUSE_S: Final = 20
WAITING_SHARE_MAX: Final = 0.25
"""A loop that waits longer for a processor gains more from a whole core than from anything else."""
RATE_MIN: Final = 500
"""Fewer messages a second do not fill a loop by their number."""
DOMINANT_SHARE: Final = 2 / 3
FEW_PUBLISHERS_MAX: Final = 16
FEW_QUEUES_EACH: Final = "let each publisher send to only a few queues"


class LoopUse(NamedTuple):
    """Between two polls. The shares are of that time, and `busy_share` includes `waiting_share`."""

    busy_share: float = 0.0
    waiting_share: float = 0.0
    turn_ms: float = 0.0

    @property
    def is_full(self) -> bool:
        return self.busy_share >= 0.9 and self.turn_ms >= 1.5

    @property
    def has_room(self) -> bool:
        """Between this and `is_full`, an alarm neither comes nor ends."""
        return self.busy_share < 0.75 or self.turn_ms < 1.0


class LoopWatch:
    """Call `poll` every `POLL_MS` on the loop's thread, and keep `run` running. `turns` counts those of the core."""

    def __init__(
        self,
        view: NodeView,
        turns: Callable[[], int],
        *,
        read_times: Callable[[], ThreadTimes] = read_thread_times,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._view, self._turns, self._read_times, self._now_s = view, turns, read_times, now_s
        self._last_reading = (now_s(), read_times(), turns())
        self.use = self._last_full_use = LoopUse()
        self._full_s = 0.0
        self._is_on = False
        self._shape: LoadShape | None = None
        self._wants_survey = asyncio.Event()

    def poll(self) -> None:
        now_s, times, turns = reading = self._now_s(), self._read_times(), self._turns()
        before_s, times_before, turns_before = self._last_reading
        step_s, busy_s = now_s - before_s, times.busy_s - times_before.busy_s
        if step_s < 1:
            return
        self._last_reading = reading
        self.use = LoopUse(
            busy_share=min(busy_s / step_s, 1.0),
            waiting_share=min((times.waited_s - times_before.waited_s) / step_s, 1.0),
            turn_ms=1000 * busy_s / max(turns - turns_before, 1),
        )
        if self.use.is_full:
            self._full_s, self._last_full_use = min(self._full_s + step_s, FULL_S), self.use
        elif self.use.has_room or not self._is_on:
            self._full_s = max(self._full_s - 2 * step_s, 0)
        self._is_on = self._full_s > 0 if self._is_on else self._full_s == FULL_S
        if self.use.is_full and self._full_s >= FULL_S * 2 / 3:
            self._wants_survey.set()
        else:
            self._wants_survey.clear()
        if not self._full_s:
            self._shape = None

    async def run(self, wait: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
        """Survey the load shortly before the alarm is due, and while it lasts."""
        while True:
            await self._wants_survey.wait()
            shape = await survey_load(self._view, wait, self._now_s)
            if self._wants_survey.is_set():  # otherwise it has measured the end of the load
                self._shape = shape
                await wait(SURVEY_PAUSE_S)

    def alarm(self) -> Finding | None:
        if not self._is_on or self._shape is None:
            return None
        cause, remedy = _diagnose(self._view, self._last_full_use, self._shape)
        problem = f"the event loop of {self._view.node_name} is full, so clients wait for it; "
        return Finding(problem + cause + ":", remedy)


def _diagnose(view: NodeView, use: LoopUse, shape: LoadShape) -> tuple[Text | str, str]:
    """What fills the loop, and only what helps against that."""
    if use.waiting_share >= WAITING_SHARE_MAX:
        return (
            f"it waits for a processor for {100 * use.waiting_share:.0f} % of the time",
            "give each process a whole core, by a higher limit of CPU or by less load on its machine",
        )
    if shape.rate < RATE_MIN:
        return (
            "its clients and the queues that it leads have few messages",
            (
                "look for very large messages, for clients that keep connecting, declaring or polling, for heavy use "
                "of the HTTP API, and for a processor that is slower than those of the other nodes"
            ),
        )
    if shape.busiest_rate >= DOMINANT_SHARE * shape.rate:
        return _diagnose_one_queue(view, shape)
    if shape.client_rate <= (1 - DOMINANT_SHARE) * shape.rate:
        return (
            "most messages of its queues come from the clients of other nodes or processes",
            f"{FEW_QUEUES_EACH}; once they do, more processes or nodes can share the load",
        )
    if 0 < shape.publishers <= min(FEW_PUBLISHERS_MAX, shape.target_queues // 2):
        senders = (
            "one connection publishes" if shape.publishers == 1 else f"{shape.publishers} connections publish"
        )
        return (
            f"{senders} most messages, to {shape.target_queues:,} queues or more",
            f"use more connections, and {FEW_QUEUES_EACH}; until then, more processes or nodes can carry less",
        )
    return (
        "its load is spread over several clients and queues",
        (
            "raise the setting `processes`, with a core for each process, or add nodes; but in a cluster, more "
            "processes can carry less while each publisher waits for the confirm of each message"
        ),
    )


def _diagnose_one_queue(view: NodeView, shape: LoadShape) -> tuple[Text, str]:
    record = view.metadata.topology.queue_by_uid(shape.busiest_uid)
    queue = Text("one queue")
    remedy = "split it into several queues, each with its own clients"
    if record is not None:
        phrase = f"the queue {record.name!r} of vhost {record.vhost!r}"
        queue = mention("queue", phrase, vhost=record.vhost, name=record.name)
        if record.settings.is_stream:
            remedy = "spread its readers over the nodes, or split it into a super stream"
    cause = queue + f" has {100 * shape.busiest_rate / shape.rate:.0f} % of its messages"
    return cause, f"{remedy}; more processes or nodes do not make one queue faster"
