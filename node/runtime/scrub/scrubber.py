"""Plans and paces the passes over one store, and follows each damage until the disk no longer has it.

A thread reads, and the event loop decides. Damage counts when two reads have found it, and is repaired when a later
read does not. Only a failure of LMDB itself goes to `on_failure`, because no pass can go on behind it.
"""

import asyncio
import logging
import time
import zlib
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from functools import partial

from cluster.backoff import Backoff
from node.config.settings import Config
from node.management.scrubs import ScrubStatus
from node.storage.data_directory import write_file
from node.storage.environment import Environment
from node.storage.errors import StoreError, SuspectStore
from node.storage.scrub.segments import SEGMENT_NAMES, check_segment
from node.storage.scrub.state import (
    STATE_FILE,
    Cursor,
    Damage,
    DamageKind,
    ScrubState,
    StepResult,
    read_scrub_state,
)
from node.storage.scrub.tables import STEP_ROWS_MAX, check_table, table_names

logger = logging.getLogger(__name__)

CPU_BYTES_PER_S = 512 << 20
"""A second of processor time counts as so many bytes. At 8 MiB a second, the reads take at most 1/64 of a core."""
SAVE_INTERVAL_S = 10
PAUSE_S = 60
"""A planned pass waits so long after a start, and any pass after a failure."""
SLEEP_S_MAX = 3600
"""The wall clock may be set meanwhile."""
RETRY_MS, RETRY_MS_MAX = 250, 60_000
REPAIR_BACKOFF_MS_MAX = 4_000
"""A pass waits for its repairs until their retries are so far apart."""
TRACKED_DAMAGES_MAX = 1_000
"""More are only counted, and the next pass begins as soon as these are repaired."""


Repair = Callable[[Sequence[Damage]], Awaitable[str]]
"""Begins or goes on to repair these. Returns what that waits for, and what an operator can do."""


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


class Scrubber:
    """The store must not close during a call in `thread`."""

    def __init__(
        self,
        config: Config,
        environment: Environment,
        thread: Executor,
        repair: Repair,
        on_failure: Callable[[SuspectStore], None],
    ) -> None:
        self._on_failure = on_failure
        self.environment = environment
        self._thread = thread
        self._attempt_repair = repair
        self._interval_ms = 1000 * config.scrub_interval_s
        self._bytes_per_s_max = config.scrub_bytes_per_s_max
        # Nodes that were set up together do not read together.
        head_start_ms = zlib.crc32(environment.uuid.encode()) % (self._interval_ms // 2 + 1)
        self._state = read_scrub_state(environment.path) or ScrubState(planned_ms=_now_ms() - head_start_ms)
        self._started_s = self._saved_s = time.monotonic()
        self._repair_backoff, self._retry_at_s = Backoff(RETRY_MS, RETRY_MS_MAX), 0.0
        self._repair_advice = ""
        self._reported_groups: set[int] = set()  # their rewrites may come after the damage has gone
        self._error: str | None = None
        self._pass_requested = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = asyncio.create_task(self._run())

    def cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def stop(self) -> None:
        """Wait for the step that runs, and save the progress."""
        self.cancel()
        if self._state.is_running or self._state.ended_ms:
            await self._save()

    def begin(self) -> None:
        """A pass that is running goes on."""
        if not (state := self._state).is_running:
            state.is_running, state.planned_ms, state.parts = True, _now_ms(), None
            state.checked_bytes, state.found, state.has_untracked = 0, len(state.damages), False
        self._error = None
        self._retry_soon()
        self._pass_requested.set()

    def on_rewrite(self, group: int) -> None:
        """If a reader has met the damage, only a pass shows how far it goes."""
        logger.warning(
            "the checkpoint of group %d in %s is damaged, and is written again from memory: check the disk",
            group,
            self.environment.path,
        )
        if self._interval_ms and not self._state.damages and group not in self._reported_groups:
            self.begin()
        self._reported_groups.discard(group)

    def status(self) -> ScrubStatus:
        state, now_ms = self._state, _now_ms()
        return ScrubStatus(
            state="failed" if self._error else "running" if state.is_running else "idle",
            checked_bytes=state.checked_bytes,
            total_bytes=max(state.checked_bytes, state.total_bytes if state.is_running else 0),
            ended_ms=state.ended_ms,
            began_ago_ms=now_ms - state.planned_ms if state.is_running or state.ended_ms else None,
            found=state.found,
            unrepaired=len(state.damages),
            damage=f"{state.damages[0].text}; {self._repair_advice or 'wait for the repair'}"
            if state.damages
            else None,
            error=self._error,
        )

    async def _run(self) -> None:
        while self.environment.is_open:
            self._pass_requested.clear()
            try:
                pause_s = await self._advance()
                self._error = None
            except Exception as error:
                text, pause_s = str(error) or type(error).__name__, PAUSE_S
                if text != self._error and self.environment.is_open:
                    is_bug = not isinstance(error, OSError | StoreError)
                    logger.warning("the scrub cannot go on: %s", text, exc_info=is_bug)
                self._error = text
                if isinstance(error, SuspectStore):
                    self._on_failure(error)
            if time.monotonic() - self._saved_s >= SAVE_INTERVAL_S:
                await self._save()
            if pause_s > 0:
                with suppress(TimeoutError):
                    async with asyncio.timeout(pause_s):
                        await self._pass_requested.wait()

    async def _advance(self) -> float:
        """Do what is due. Returns how long nothing is."""
        state = self._state
        retry_s = self._retry_at_s - time.monotonic() if state.damages else SLEEP_S_MAX
        if retry_s <= 0:
            await self._repair()
        elif not state.is_running:
            if (due_s := self._until_next_pass_s()) > 0:
                return min(due_s, retry_s)
            self.begin()
        elif state.parts is None:
            wal_bytes = len(SEGMENT_NAMES) * self.environment.journal.segment_bytes
            state.total_bytes = wal_bytes + await self._in_thread(self.environment.used_bytes)
            # The WAL is first, because its entries move into the tables.
            state.parts = [Cursor(name) for name in SEGMENT_NAMES]
            await self._save()
        elif self._awaits_repairs():
            return retry_s
        elif state.parts:
            await self._step(state.parts)
        else:
            state.is_running, state.ended_ms = False, _now_ms()
            logger.info("the scrub has read %d MiB: %s", state.checked_bytes >> 20, self.status().outcome)
            await self._save()
        return 0

    def _until_next_pass_s(self) -> float:
        state = self._state
        if state.has_untracked and not state.damages:
            return 0
        if not self._interval_ms:
            return SLEEP_S_MAX
        if (quiet_s := self._started_s + min(PAUSE_S, self._interval_ms / 1000) - time.monotonic()) > 0:
            return quiet_s
        state.planned_ms = min(state.planned_ms, _now_ms())  # the clock was ahead
        return (state.planned_ms + self._interval_ms - _now_ms()) / 1000

    def _awaits_repairs(self) -> bool:
        damages = self._state.damages
        if not damages or self._repair_backoff.delay_ms > REPAIR_BACKOFF_MS_MAX:
            return False
        is_crowded = len(damages) > TRACKED_DAMAGES_MAX - STEP_ROWS_MAX
        return is_crowded or not self._state.parts or any(each.harm is DamageKind.SEGMENT for each in damages)

    async def _step(self, parts: list[Cursor]) -> None:
        checked = await self._check(parts[0])
        if checked.damages:
            checked = await self._check(parts[0])
        self._record_damages(checked.damages)
        self._state.checked_bytes += checked.size_bytes
        if checked.rest is not None:
            parts[0] = checked.rest
        elif parts.pop(0).part == SEGMENT_NAMES[-1]:
            parts += map(Cursor, table_names(self.environment))

    def _record_damages(self, damages: Sequence[Damage]) -> None:
        state = self._state
        known = {each[:3] for each in state.damages}
        new = [each for each in dict.fromkeys(damages) if each[:3] not in known]
        tracked = new[: TRACKED_DAMAGES_MAX - len(state.damages)]
        state.found += len(new)
        state.has_untracked |= len(tracked) < len(new)
        if tracked:
            more = f", and in {len(new) - 1} more places" * (len(new) > 1)
            logger.warning("the scrub has found damage in %s: %s%s", self.environment.path, new[0].text, more)
            state.damages += tracked
            self._retry_soon()

    async def _repair(self) -> None:
        state, began_s = self._state, time.monotonic()
        for damage in list(state.damages):
            present = await self._check_again(damage)
            if all(each[:3] != damage[:3] for each in present):
                state.damages.remove(damage)
                self._repair_backoff.reset()
            self._record_damages(present)
        self._reported_groups.update(each.checkpoint_group for each in state.damages)
        self._repair_advice = await self._attempt_repair(state.damages)
        if not state.damages:
            logger.info("the damage that the scrub has found is repaired")
        now_s = time.monotonic()
        # The pass has its share.
        self._retry_at_s = now_s + max(self._repair_backoff.grow() / 1000, now_s - began_s)
        await self._save()

    def _retry_soon(self) -> None:
        self._repair_backoff.reset()
        self._retry_at_s = min(self._retry_at_s, time.monotonic() + RETRY_MS / 1000)

    async def _check_again(self, damage: Damage) -> list[Damage]:
        """The bounds of a page move with its neighbours, so more than one row is read for it."""
        cursor = Cursor(damage.part, damage.key, last=b"")
        checked = await self._check(cursor, STEP_ROWS_MAX if damage.harm is DamageKind.FILE else 1)
        while checked.rest is not None:
            checked = await self._check(checked.rest)
        return checked.damages

    async def _check(self, cursor: Cursor, rows_max: int = STEP_ROWS_MAX) -> StepResult:
        """Read, and pause for what that has cost. Even a slow disk has half of its time for others."""

        def measure() -> tuple[StepResult, float]:
            began_s, cpu_s = time.monotonic(), time.thread_time()
            if cursor.part in SEGMENT_NAMES:
                checked = check_segment(self.environment, cursor)
            else:
                checked = check_table(self.environment, cursor, rows_max)
            cost_bytes = max(checked.cost_bytes, (time.thread_time() - cpu_s) * CPU_BYTES_PER_S)
            return checked, max(cost_bytes / self._bytes_per_s_max, time.monotonic() - began_s)

        checked, pause_s = await self._in_thread(measure)
        await asyncio.sleep(pause_s)
        return checked

    async def _save(self) -> None:
        self._saved_s = time.monotonic()
        with suppress(OSError, StoreError):  # on a full disk, a restart repeats a part of the pass
            await self._in_thread(
                partial(write_file, self.environment.path / STATE_FILE, self._state.encode())
            )

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        def run() -> T:
            if not self.environment.is_open:
                raise StoreError(f"{self.environment.path} is closed")
            return work()

        return await asyncio.get_running_loop().run_in_executor(self._thread, run)
