"""A node whose turns are counted and whose memory is measured, one event at a time.

The node's work budget goes by the count of lines. So it pauses as it does by a real clock, and the same on any machine.
"""

import pickle
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, NamedTuple
from unittest import mock

from cluster.interfaces import GroupWrite
from node.control.observations import ObservationReader
from node.management.view.node import NodeView
from tests.counting import Work, counted
from tests.leftovers import freeze_heap
from tests.multiplying.gauges import Gauge, allocator_gauge, traced_gauge
from tests.multiplying.memory_scene import Scene, ledger_of_charges
from tests.multiplying.work import TURN_LINES_MAX
from tests.node.parts import host_of
from tests.session.client import Client

LINE_NS = 100
"""What a line of Python takes, about."""
QUIET_TICKS = 3
"""An event has ended when the node has applied nothing for so long."""
TICKS_MAX = 20_000
_CLOSE_FRAME = re.compile(rb"(?:^|\xce)\x01.{6}\x00(?:\x0a\x00\x32|\x14\x00\x28)", re.DOTALL)
"""connection.close or channel.close."""


class Cost(NamedTuple):
    """Of one event.

    Args:
        grown_bytes: the most that the node had beyond what it had before, either before a checkpoint or after it.
        admitted_bytes: what was charged for the event, and what the node had kept free for it.
        lines: of its longest turn.
        place: where that turn was when it had used up its budget.
    """

    event: str
    grown_bytes: int
    admitted_bytes: int
    lines: int
    place: str


class MeteredNode(Scene):
    """`scale` is the fraction of the full size that a test has. The budgets of a turn shrink with it."""

    def __init__(self, scale: float) -> None:
        super().__init__()
        self.costs: list[Cost] = []
        self._view = NodeView(self.core)
        self.lines_max = int(TURN_LINES_MAX * scale)
        self._turn = self._longest = Work()
        self._is_counting = False
        self._is_full_size = scale == 1
        self._gauge: Gauge = int
        self._saved_bytes = 0  # what it used when the last event had ended
        host_of(self.core).budget._clock_ns = lambda: int(self._turn.lines * LINE_NS / scale)
        for name in ("flush", "tick", "persisted"):
            self._count_calls(self.core, name)
        self.here.receive = self._as_turn(self.core.frontend.receive)
        self.here.disconnect = self._as_turn(self.core.frontend.disconnect)
        disk = self.here.disk
        note, submit = disk.note, disk.submit
        disk.note = lambda writes: note(list(map(_copy_of, writes)))
        disk.submit = lambda turn, writes: submit(turn, list(map(_copy_of, writes)))
        spill = self.here.spill_file.write
        self.here.spill_file.write = lambda _: spill([])  # no story reads it back

    def client(self) -> Client:
        """It drops what it gets, which must be no error."""
        client = self.here.client()
        client.feed, client.is_paused = _check_for_errors, False
        return client

    def _count_calls(self, owner: object, name: str) -> None:
        setattr(owner, name, self._counting(getattr(owner, name)))

    def _as_turn(self, function: Callable[..., None]) -> Callable[..., None]:
        def call(*arguments: Any) -> None:
            self._counting(function)(*arguments)
            self.here.turn()

        return call

    def _counting(self, function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any) -> Any:
            if not self._is_counting:
                return function(*arguments)
            with counted(note_place_at=self.lines_max) as self._turn:
                result = function(*arguments)
            self._longest = max(self._longest, self._turn, key=lambda work: work.lines)
            return result

        return call

    @contextmanager
    def measuring(self) -> Iterator[None]:
        """Around all events, so that what one frees of an earlier one counts. Notes of losses have their own bound."""
        self.checkpoint()
        freeze_heap()
        gauge = allocator_gauge(self.here.disk) if self._is_full_size else traced_gauge()
        with gauge as self._gauge, mock.patch.object(ObservationReader, "read", _forget_observations):
            self._saved_bytes = self._used_bytes()
            yield

    @contextmanager
    def event(self, name: str, allowed_bytes: int = 0) -> Iterator[None]:
        """Measure the block, all the work that it causes, and the next checkpoint. `allowed_bytes` need no charge."""
        before_bytes, spare_bytes = self._saved_bytes, self._view.spare_bytes()
        self._longest, self._is_counting = Work(), True
        with ledger_of_charges() as ledger:
            yield
            self.rest()
            unsaved_bytes = self._used_bytes()
            self.checkpoint()
        self._is_counting, self._saved_bytes = False, self._used_bytes()
        grown_bytes = max(unsaved_bytes, self._saved_bytes) - before_bytes
        admitted_bytes = ledger.total() + spare_bytes + allowed_bytes
        self.costs.append(Cost(name, grown_bytes, admitted_bytes, self._longest.lines, self._longest.place))

    def _used_bytes(self) -> int:
        """With all that the node keeps free."""
        return self._gauge() + self._view.spare_bytes() + sum(self._view.reservations().values())

    def rest(self) -> None:
        """Let time pass until the node has no work left."""
        quiet_ticks = 0
        for _ in range(TICKS_MAX):
            before = self._progress()
            self.here.wait(1)
            quiet_ticks = quiet_ticks + 1 if self._progress() == before else 0
            if quiet_ticks == QUIET_TICKS:
                return
        raise AssertionError("the node does not come to rest")

    def _progress(self) -> object:
        if self._has_paused_work():
            return object()
        return self.core.metadata.revision, [each.changes for each in self.core.queues.values()]

    def _has_paused_work(self) -> bool:
        host = host_of(self.core)
        return host.budget.is_behind or any(group.compactor.is_saving for group in host.groups.values())

    def checkpoint(self) -> None:
        """No time passes, so no timer and no periodic work can come between."""
        for group in host_of(self.core).groups.values():
            group.compactor.request_checkpoint()
            group.touch()
        self.here.turn()
        while self._has_paused_work():
            self.here.turn()

    def leap(self, ms: int) -> None:
        """All timers up to then become due at once."""
        host_of(self.core).clock.ahead_ms -= ms


class RehearsalNode(MeteredNode):
    """It measures nothing. A story on it makes the process import and cache what only the first run would.

    That includes the table of lines which Python builds for each function that it traces.
    """

    def __init__(self) -> None:
        super().__init__(scale=1)

    @contextmanager
    def measuring(self) -> Iterator[None]:
        yield

    @contextmanager
    def event(self, name: str, allowed_bytes: int = 0) -> Iterator[None]:
        self._is_counting = True
        yield
        self.rest()
        self.checkpoint()


def _forget_observations(reader: ObservationReader) -> None:
    reader._observations.losses.clear()


def _check_for_errors(chunks: list[bytes]) -> None:
    data = b"".join(chunks)
    assert not _CLOSE_FRAME.search(data), data[:500]


def _copy_of(write: GroupWrite) -> GroupWrite:
    """The simulated disk must not keep the node's objects alive. No node here starts again, so it needs no rows."""
    entries = [pickle.loads(pickle.dumps(entry)) for entry in write.entries]
    return replace(write, entries=entries, checkpoint_rows=[])
