"""Decides when a replica frees the space of queues that have moved to other shards.

Queues share their entries, so a move leaves each entry a little dead, and the usual rule of hollower.py keeps it. A
thorough pass rewrites such entries too. It writes several bytes for each that it frees, so one pass serves a whole
series of moves.
"""

from typing import NamedTuple

from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.states import MoveStates

KEPT_PERCENT_MAX = 90
LOW_DISK_KEPT_PERCENT_MAX = 98
"""On a tight disk, the next queue may be unable to move until the last one has freed its space."""
SERIES_GAP_MS = 3_000
"""A series of moves has ended when none was planned for so long."""
DELAY_MS_MAX = 60_000
"""After the last departure. A move that does not get on may wait for this very space."""


class FullScan(NamedTuple):
    """It examines each entry below `stop` once. `vacated_bytes`: what it may find, as far as this process knows."""

    stop: int = 0
    kept_percent_max: int = 0
    vacated_bytes: int = 0


class VacatedSpace:
    """Nothing is stored. A replica that begins with a tombstone makes a pass, in case one was cut short."""

    def __init__(self, machine: QueueMachine, now_ms: int) -> None:
        states = machine.state_of(MoveStates)
        self._machine = machine
        self._needs_initial_scan = self._is_scan_due = bool(states.engine.moved_away_uids)
        self._seen_vacated_bytes = self._vacated_at_last_scan = 0  # values of `MoveStates.vacated_bytes`
        self._departed_ms = self._last_move_plan_ms = now_ms

    def take_due_scan(self, now_ms: int, *, log: range, is_source: bool, free_bytes: int) -> FullScan | None:
        """The pass that is due now, if any.

        Args:
            log: the applied entries that are not compacted.
            is_source: of a planned move.
            free_bytes: until the disk alarm.
        """
        total_bytes = self._machine.state_of(MoveStates).vacated_bytes
        if total_bytes != self._seen_vacated_bytes:
            self._seen_vacated_bytes, self._departed_ms, self._is_scan_due = total_bytes, now_ms, True
        if is_source:
            self._last_move_plan_ms = now_ms
        due_ms = min(
            max(self._last_move_plan_ms, self._departed_ms) + SERIES_GAP_MS, self._departed_ms + DELAY_MS_MAX
        )
        if not self._is_scan_due or now_ms < due_ms:
            return None
        self._is_scan_due = False
        vacated_bytes, kept_bytes = (
            total_bytes - self._vacated_at_last_scan,
            sum(self._machine.stored_bytes_by_uid().values()),
        )
        if 100 * vacated_bytes < kept_bytes and not self._needs_initial_scan:
            return None  # not worth reading all the rest yet
        self._vacated_at_last_scan, self._needs_initial_scan = total_bytes, False
        percent = LOW_DISK_KEPT_PERCENT_MAX if free_bytes < 2 * vacated_bytes else KEPT_PERCENT_MAX
        return FullScan(log.stop if vacated_bytes else log.start, percent, vacated_bytes)
