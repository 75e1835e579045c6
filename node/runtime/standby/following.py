"""The node with the copy pulls rounds from the primary. cluster/standby/follower.py decides, and this does the IO.

One thread does all work on the copy, in the order in which it was asked for. So the event loop answers probes
meanwhile, and a round can be cancelled at any point.
"""

import asyncio
import contextlib
import logging
import time
import uuid
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from urllib.parse import quote

from cluster.backup.stream import BackupFailed
from cluster.standby.copy import RecoveryPoint
from cluster.standby.follower import Follower, Outcome, Refused
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.sites import Retirement
from node.broker.version import NEWEST
from node.config.settings import Config
from node.runtime.restore import metadata_of, retirement_of
from node.runtime.scrub.scrubber import Scrubber
from node.runtime.standby.primary_client import Json, PrimaryClient, PrimaryError
from node.storage import standby_copy
from node.storage.errors import DamagedStore, ReadError, StoreError, SuspectStore
from node.storage.scrub.state import Damage
from node.storage.standby_copy import DiskCopy

logger = logging.getLogger(__name__)

FUTILE_ATTEMPTS_MAX = 2
"""Then another URL has its turn. It is not one, because only the same node can continue a broken answer."""


@dataclass(slots=True)
class CopyState:
    """The field `following` of `GET /api/standby`, without what depends on the time.

    Args:
        node: the one that holds the copy.
        state: copying, following, stopped, promoting, or unknown if that node does not answer.
        copied_bytes, copied_entries, entries: of the round that runs.
        error: why the last round has failed, and `error_since_ms` since when they fail.
        scrub: the fields of the copy's `ScrubStatus`.
    """

    name: str
    node: str
    primary: str
    state: str = "unknown"
    primary_cluster_id: str = ""
    instant_ms: int | None = None
    copied_bytes: int = 0
    copied_entries: int = 0
    entries: int = 0
    round_bytes: int = 0
    received_bytes: int = 0
    rounds: int = 0
    errors: int = 0
    error: str = ""
    error_since_ms: int = 0
    scrub: Sequence[object] = ()


def now_ms() -> int:
    return time.time_ns() // 1_000_000


class Following:
    """Attributes: instant: of the whole copy; None without one."""

    def __init__(self, config: Config, primary: PrimaryClient) -> None:
        self._config = config
        self._primary = primary
        self._thread = ThreadPoolExecutor(1, "copy")
        self._counts = CopyState(primary.name, config.name, primary.url)
        self._is_primary_refused = False  # the primary is one that the copy must not follow
        self._futile_attempts = 0
        self._turn = asyncio.Lock()  # held during a round
        self._follow_task: asyncio.Task[None] | None = None
        self.instant: RecoveryPoint | None = None
        self.scrubber: Scrubber | None = None  # of the whole copy
        # Only the thread changes these.
        self._copy: DiskCopy | None = None
        self._follower: Follower | None = None
        self._reader_id = ""  # names the follower at the primary
        self._is_in_round = False
        self._metadata: MetadataMachine | None = None
        self._retirement: Retirement | None = None  # of the primary

    @property
    def state(self) -> CopyState:
        instant, follower = self.instant, self._follower
        progress = follower.progress if follower is not None else None
        is_copying = instant is None or (progress is not None and progress.is_full)
        counts, is_stopped = self._counts, self._is_primary_refused
        if (retirement := self._retirement) is not None and not counts.error:
            # Its rounds go on, so the copy stays young while the successor moves on.
            error = (
                f"the primary {retirement.text}: if that serves, empty this standby and name it in standby_of; "
                "if not, finish the switch, or run `warren standby unretire` at the primary"
            )
            counts, is_stopped = replace(counts, error=error, error_since_ms=retirement.since_ms), True
        return replace(
            counts,
            primary=self._primary.url,
            state="stopped" if is_stopped else "copying" if is_copying else "following",
            primary_cluster_id=instant.cluster_id if instant else "",
            instant_ms=instant.time_ms if instant else None,
            copied_bytes=progress.size_bytes if progress else 0,
            copied_entries=progress.entries if progress else 0,
            entries=progress.entries_total if progress else 0,
            scrub=list(self.scrubber.status()) if self.scrubber else (),
        )

    @property
    def has_advanced(self) -> bool:
        """See `Follower`."""
        return self._follower is not None and self._follower.has_advanced

    async def open(self) -> None:
        """Raises StoreError."""
        await self.with_copy(lambda _: None)

    def start(self) -> None:
        if self._follow_task is None:
            self._follow_task = asyncio.create_task(self._follow())
            self._follow_task.add_done_callback(lambda done: done.cancelled() or done.result())

    async def stop(self, *, is_abrupt: bool) -> None:
        """End the loop: at once, or after the round that runs."""
        async with contextlib.nullcontext() if is_abrupt else self._turn:
            if (loop := self._follow_task) is not None:
                self._follow_task = None
                loop.cancel()
                await asyncio.wait([loop])
        await self._stop_scrubber()
        await self._in_thread(lambda: None)  # a cancelled round may still commit

    async def close(self) -> None:
        await self.stop(is_abrupt=True)
        with contextlib.suppress(StoreError, OSError):  # the next process fetches those entries again
            await self._in_thread(self._end)
        await self.close_copy()
        self._thread.shutdown(wait=False)

    async def close_copy(self) -> None:
        await self._in_thread(self._close)

    async def with_copy[T](self, work: Callable[[DiskCopy], T]) -> T:
        """Run something in the thread. Raises StoreError."""
        return await self._in_thread(lambda: work(self._opened()))

    async def metadata(self) -> MetadataMachine | None:
        """That of the copy. It is built only when it is asked for, since few rounds are followed by a login."""
        return await self._in_thread(self._load_metadata)

    async def pull_round(self) -> str:
        """Returns why it has failed; empty if the copy is at a new instant."""
        async with self._turn:
            try:
                self._record_round(await self._receive(await self._in_thread(self._begin_round)))
            except (PrimaryError, BackupFailed, StoreError, OSError) as error:
                self._is_primary_refused |= isinstance(error, Refused)
                self.note_error(str(error))
                with contextlib.suppress(StoreError, OSError):  # the next round meets it again
                    await self._in_thread(
                        partial(self._discard_copy, error) if isinstance(error, DamagedStore) else self._end
                    )
                if isinstance(error, SuspectStore):
                    self._on_suspect_copy(error)
                self._choose_url(error)
                return str(error)
            self._futile_attempts = 0
        return ""

    def note_error(self, text: str) -> None:
        counts = self._counts
        if text != counts.error:
            logger.warning("the standby does not follow: %s", text)
        counts.errors, counts.error, counts.error_since_ms = (
            counts.errors + 1,
            text,
            counts.error_since_ms or now_ms(),
        )

    def _choose_url(self, error: Exception) -> None:
        self._futile_attempts = 0 if self.has_advanced else self._futile_attempts + 1
        if isinstance(error, BackupFailed) or self._futile_attempts >= FUTILE_ATTEMPTS_MAX:
            self._futile_attempts = 0
            self._primary.rotate_url()

    async def _follow(self) -> None:
        await self._scrub_present_copy()
        while True:
            failure = await self.pull_round()
            await self._scrub_present_copy()
            if not failure:
                await self._report_to_primary()
            follower = self._follower
            await asyncio.sleep((follower.pause_ms if follower else self._config.standby_interval_ms) / 1000)

    async def _scrub_present_copy(self) -> None:
        store = self._copy.store if self._copy is not None else None
        if self.scrubber is not None and self.scrubber.environment is not store:
            await self._stop_scrubber()
        if self.scrubber is None and store is not None:
            self.scrubber = Scrubber(
                self._config, store, self._thread, self._replace_copy, self._on_suspect_copy
            )
            self.scrubber.start()

    async def _stop_scrubber(self) -> None:
        """A promotion does not wait for a new copy."""
        if (scrubber := self.scrubber) is not None:
            self.scrubber = None
            await scrubber.stop()
            await self._in_thread(self._set_damaged, False)

    async def _replace_copy(self, damages: Sequence[Damage]) -> str:
        """The damaged copy stays until a new one is whole, because the primary may be lost meanwhile."""
        assert self.scrubber is not None
        store = self.scrubber.environment
        if (
            damages
            and self.state.state != "copying"
            and not store.space.has_room_for_copy(self._config.disk_free_bytes_min)
        ):
            return "the disk has no room for a second copy: add space, or empty this standby's data directory"
        await self._in_thread(lambda: self._set_damaged(bool(damages) and store.is_open))
        return "the standby takes a new copy: make sure that it reaches the primary"

    def _on_suspect_copy(self, _error: SuspectStore) -> None:
        """A new copy is the standby's check. The old one stays until then, as after any damage."""
        store = self._copy.store if self._copy is not None else None
        if store is not None and store.space.has_room_for_copy(self._config.disk_free_bytes_min):
            self._thread.submit(lambda: self._set_damaged(store.is_open))

    async def _receive(self, request: Json) -> Outcome:
        async with contextlib.aclosing(self._primary.stream("/rounds", request)) as chunks:
            async for chunk in chunks:
                self._counts.received_bytes += len(chunk)
                if (outcome := await self._in_thread(self._feed, chunk)) is not None:
                    return outcome
        raise PrimaryError(f"{self._primary.url} has ended a round before it was whole")

    def _record_round(self, outcome: Outcome) -> None:
        counts = self._counts
        if outcome.is_full:
            logger.info("node %s holds a whole copy: %d bytes", self._config.name, outcome.size_bytes)
        elif counts.error:
            logger.info("the standby follows again")
        _log_lost(outcome.lost)
        counts.rounds, counts.round_bytes = counts.rounds + 1, outcome.size_bytes
        counts.error, counts.error_since_ms, self._is_primary_refused = "", 0, False

    async def _report_to_primary(self) -> None:
        """The copy is sound without it. The primary's alarm tells of reports that keep failing."""
        assert self.instant is not None
        report = {
            "cluster_id": self.instant.cluster_id,
            "instant_ms": self.instant.time_ms,
            "age_ms_max": 1000 * self._config.standby_age_s_max,
        }
        try:
            await self._primary.put(f"/standbys/{quote(self._primary.name, safe='')}", report)
        except PrimaryError as error:
            self._counts.errors += 1
            self._counts.error = f"the primary has not taken the report of the instant: {error}"

    async def _in_thread[T](self, work: Callable[..., T], *args: object) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, work, *args)

    # -- in the thread

    def _opened(self) -> DiskCopy:
        if self._copy is None:
            try:
                self._copy = self._open_copy()
            except DamagedStore as damage:
                logger.warning("%s; the standby takes a new copy", damage)
                self._discard_copy(damage)
                self._copy = self._open_copy()
            self._follower = Follower(self._copy, newest=NEWEST, interval_ms=self._config.standby_interval_ms)
            self.instant, self._reader_id = self._copy.instant, uuid.uuid4().hex
        return self._copy

    def _set_damaged(self, is_damaged: bool) -> None:
        if self._follower is not None:
            self._follower.is_damaged = is_damaged

    def _open_copy(self) -> DiskCopy:
        config = self._config
        return DiskCopy(
            config.data, cluster=config.cluster_name, node=config.name, map_bytes=config.store_size_bytes_max
        )

    def _begin_round(self) -> Json:
        self._opened()
        self._end()
        assert self._follower is not None
        self._is_in_round = True
        return self._follower.begin().as_json() | {"reader": self._reader_id}

    def _feed(self, chunk: bytes) -> Outcome | None:
        assert self._follower is not None and self._copy is not None
        try:
            outcome = self._follower.feed(chunk)
        finally:
            self.instant = self._copy.instant  # the deletions that follow a commit may fail
        if outcome is not None:
            self._is_in_round, self._retirement = False, retirement_of(self._copy)
            if outcome.has_metadata_changed:
                self._metadata = None
            standby_copy.delete_unreadable(self._config.data)
        return outcome

    def _end(self) -> None:
        if self._is_in_round and self._follower is not None:
            self._is_in_round, self._metadata = False, None
            _log_lost(self._follower.fail())

    def _load_metadata(self) -> MetadataMachine | None:
        if self._metadata is None and self._copy is not None:
            self._metadata = metadata_of(self._copy)
        return self._metadata

    def _discard_copy(self, damage: DamagedStore) -> None:
        self._close()
        self.instant = self._metadata = self._retirement = None
        if isinstance(damage, ReadError):
            standby_copy.set_aside(self._config.data)
        else:
            standby_copy.delete(self._config.data)

    def _close(self) -> None:
        if self._copy is not None:
            self._copy.close()
        self._copy, self._follower, self._is_in_round = None, None, False


def _log_lost(lost: Iterable[tuple[int, int]]) -> None:
    for group, index in lost:
        logger.warning("the copy lacks entry %d of group %d: no node of the primary has it", index, group)
