"""Promotion: retires the primary, takes a last round, and turns the copy into a restored store.

Two writes of the site record make it resumable. After the first, the primary may be retired: a new process goes on
only if it still is, so that a switch which was abandoned meanwhile stays so. The second commits the promotion.

A primary that is retired already may have a successor. So a promotion must be forced unless this node has asked for
that very retirement. The last round must begin after the retirement is answered: a cut that merely has its final step
may be older than a confirm.
"""

import asyncio
import contextlib
import logging
import time
import uuid
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from functools import partial

from cluster.replication.checkpoint import GroupState, restore
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.sites import Predecessor, predecessor_row
from node.broker.queues.machine import QueueMachine
from node.config.settings import Config
from node.runtime.restore import RestoreRefused, restore_copy
from node.runtime.standby.following import Following, now_ms
from node.runtime.standby.primary_client import Json, PrimaryClient, PrimaryError
from node.storage import restored_store
from node.storage.errors import StoreError
from node.storage.site_record import SiteRecord, write_record
from node.storage.standby_copy import DiskCopy

logger = logging.getLogger(__name__)

ATTEMPTS_MAX = 4
"""Of each step at the primary. An attempt that brings a round closer to its end does not count."""
RETRY_S = 0.3
RESUME_S = 2.0
CATCH_UP_ROUNDS_MAX = 3
SHORT_ROUND_S = 1.0
"""After a round as short as this, the last one will be short too. Clients wait during that one."""
FORCED_WAIT_S_MAX = 15.0
"""From a command with force on, the primary has so long to hand over. A failing region is often slow, and not dead."""
NEXT_STEPS_TEXT = (
    "Nobody may be serving now: repeat the command; or promote the copy as it is, with --force; "
    "or let the primary serve again, with `warren standby unretire` there"
)


class PromotionRefused(Exception):
    """`error` is the word for programs, and the text the line for the operator."""

    def __init__(self, error: str, reason: str) -> None:
        super().__init__(reason)
        self.error = error


class Promotion:
    """Args: silent_peers: returns the peers that did not answer the last round of discovery.

    Attributes: is_done: the restored store is there, and `record.founding` has the id of its cluster.
    """

    def __init__(
        self,
        config: Config,
        following: Following,
        primary: PrimaryClient,
        record: SiteRecord,
        silent_peers: Callable[[], list[str]],
    ) -> None:
        self._config = config
        self._following = following
        self._primary = primary
        self._silent_peers = silent_peers
        self._restored_path = config.data / restored_store.RESTORED_DIRECTORY
        self._lock = asyncio.Lock()
        self._claim = record.claim or str(uuid.uuid4())  # the primary grants a retirement to one claim only
        self._answer: Json | None = None
        self._force_deadlines: list[float] = []  # of the commands with force, oldest first
        self._timeout: asyncio.Timeout | None = None  # of the command that waits for the primary
        self.record = record
        self.is_done = asyncio.Event()

    @property
    def is_running(self) -> bool:
        return self._lock.locked() or bool(self.record.founding)

    @property
    def has_restored_store(self) -> bool:
        """Whether only the founding is left."""
        return bool(self.record.founding) and self._restored_path.exists()

    async def resume(self) -> None:
        """Finish what an earlier process has begun."""
        if self.has_restored_store:
            self.is_done.set()
        elif self.record.founding or await self._is_retired_by_our_claim():
            try:
                await self.promote("an earlier process", may_force=False)
            except PromotionRefused as refusal:
                self._following.note_error(str(refusal))

    async def promote(self, who: str, *, may_force: bool) -> Json:
        """The answer of the HTTP API. A command waits for an earlier one. Raises PromotionRefused."""
        async with self._with_force_deadline() if may_force else contextlib.nullcontext(), self._lock:
            if self._answer is None:
                logger.warning("%s promotes this standby", who)
                try:
                    self._answer = await self._promote(may_force=may_force)
                except PromotionRefused as refusal:
                    logger.warning("the standby is not promoted: %s", refusal)
                    await self._follow_again()
                    raise
                self.is_done.set()
            return self._answer

    @contextlib.asynccontextmanager
    async def _with_force_deadline(self) -> AsyncIterator[None]:
        """It binds the earlier commands too, because this one waits for them."""
        deadline = asyncio.get_running_loop().time() + FORCED_WAIT_S_MAX
        self._force_deadlines.append(deadline)
        if self._timeout is not None and self._timeout.when() is None:
            self._timeout.reschedule(deadline)
        try:
            yield
        finally:
            self._force_deadlines.remove(deadline)

    @contextlib.asynccontextmanager
    async def _cancel_when_forced(self, error: str) -> AsyncIterator[None]:
        """Around each wait for the primary, but around no write of the record: its thread cannot be cancelled."""
        try:
            async with asyncio.timeout_at(min(self._force_deadlines, default=None)) as self._timeout:
                yield
        except TimeoutError:
            raise PromotionRefused(
                error,
                f"the primary has not handed over within {FORCED_WAIT_S_MAX:.0f} s of a command with --force, "
                "which promotes the copy as it is: see `warren standby status`",
            ) from None
        finally:
            self._timeout = None

    async def _is_retired_by_our_claim(self) -> bool:
        while self.record.claim:
            try:
                retirement = (await self._primary.site())["retirement"]
            except PrimaryError:
                await asyncio.sleep(RESUME_S)
                continue
            if retirement is not None and retirement["claim"] == self._claim:
                return bool(self.record.claim)
            async with self._lock:
                await self._follow_again()
            break
        return False

    async def _promote(self, *, may_force: bool) -> Json:
        if self._following.instant is None:
            state = self._following.state
            why = state.error or f"{state.copied_bytes} bytes of the first one have come, so wait for it"
            raise PromotionRefused("no_copy", f"this standby has no whole copy yet: {why}")
        notes, retirement_id = [], self.record.retirement_id
        if not self.record.founding:
            try:
                retirement_id = await self._retire_primary(may_force=may_force)
            except PromotionRefused as refusal:
                if not may_force:
                    raise
                logger.warning("the promotion is forced: %s", refusal)
        if not retirement_id:
            notes.append(
                "the old primary may still serve: keep clients away from it. This cluster retires it as soon as it "
                "reaches it. It keeps its data, which have the messages that are missing here"
            )
        try:
            return await self._prepare_new_cluster(retirement_id) | {"notes": notes}
        except (OSError, StoreError, RestoreRefused) as error:
            advice = "repeat the command" if self.record.founding else NEXT_STEPS_TEXT
            raise PromotionRefused(
                "failed", f"node {self._config.name}: {error}. Mend that. {advice}"
            ) from error

    async def _retire_primary(self, *, may_force: bool) -> int:
        """Returns the id of the retirement, once the copy has all that the primary has ever confirmed."""
        async with self._cancel_when_forced("primary_unreachable"):
            cluster_id = await self._check_primary(may_force=may_force)
            await self._catch_up()
        try:
            await self._write(replace(self.record, claim=self._claim))
        except OSError as error:
            raise PromotionRefused(
                "failed", f"node {self._config.name}: {error}; nothing was changed"
            ) from error
        async with self._cancel_when_forced("retired_not_promoted"):
            retirement_id = await self._request_retirement(cluster_id)
            failure = await self._pull_round()
        if failure:
            reason = f"the primary is retired, but the last round has failed: {failure}. {NEXT_STEPS_TEXT}"
            raise PromotionRefused("retired_not_promoted", reason)
        metadata = await self._following.metadata()
        retirement = metadata.standbys.retirement if metadata is not None else None
        if retirement is None or retirement.id != retirement_id:
            raise PromotionRefused(
                "not_followed",
                "the retirement was cleared meanwhile, and the primary serves: repeat the command",
            )
        return retirement_id

    async def _check_primary(self, *, may_force: bool) -> str:
        """Returns the id of the cluster that the copy is of."""
        try:
            site = await self._primary.site()
        except PrimaryError as error:
            raise PromotionRefused("primary_unreachable", f"the primary cannot be retired: {error}") from None
        cluster_id = self._following.state.primary_cluster_id
        if site["cluster_id"] != cluster_id:
            found = (
                "a standby itself" if site["role"] == "standby" else "another cluster than that of the copy"
            )
            raise PromotionRefused(
                "not_followed",
                f"{self._primary.url} is {found}: correct standby_of, unless the primary is lost",
            )
        retirement = site["retirement"]
        if retirement is None or retirement["claim"] == self._claim:
            return cluster_id
        if not may_force:
            # Two standbys may share a name. And this node may have been promoted before, and have lost its disk since.
            silent = ", ".join(self._silent_peers())
            peers = f", or {silent} may have a promoted cluster with newer data" if silent else ""
            raise PromotionRefused(
                "retired_not_promoted",
                f"the primary was retired before, for {retirement['successor']!r}, so another standby may serve "
                f"by now{peers}: use --force only if you are sure that nobody has taken over",
            )
        self._claim = retirement["claim"]
        return cluster_id

    async def _catch_up(self) -> None:
        await self._following.stop(is_abrupt=False)
        for _ in range(CATCH_UP_ROUNDS_MAX):
            began_s = time.monotonic()
            if failure := await self._pull_round():
                raise PromotionRefused("primary_unreachable", f"the standby cannot catch up: {failure}")
            if time.monotonic() - began_s < SHORT_ROUND_S:
                break

    async def _request_retirement(self, cluster_id: str) -> int:
        request = {"successor": self._primary.name, "cluster_id": cluster_id, "claim": self._claim}
        failure = ""
        for attempt in range(ATTEMPTS_MAX):
            try:
                retirement = await self._primary.put("/retirement", request)
            except PrimaryError as error:
                if error.is_refusal and not attempt:
                    raise PromotionRefused("not_followed", f"the primary is not retired: {error}") from None
                failure = str(error)
                await asyncio.sleep(RETRY_S)
            else:
                return int(retirement["id"])
        raise PromotionRefused(
            "retired_not_promoted", f"the primary may be retired: {failure}. {NEXT_STEPS_TEXT}"
        )

    async def _pull_round(self) -> str:
        attempts = 0
        while failure := await self._following.pull_round():
            attempts = 0 if self._following.has_advanced else attempts + 1
            if attempts == ATTEMPTS_MAX:
                break
            await asyncio.sleep(RETRY_S)
        return failure

    async def _prepare_new_cluster(self, retirement_id: int) -> Json:
        following = self._following
        await following.stop(is_abrupt=True)
        instant, metadata = following.instant, await following.metadata()
        if instant is None or metadata is None:
            raise PromotionRefused("no_copy", "the copy was damaged, and is taken again: wait for it")
        streams = (
            []
            if retirement_id or self.has_restored_store
            else await following.with_copy(partial(_stream_ends, metadata))
        )
        if not self.record.founding:
            if self._restored_path.exists():  # a backup, which the copy replaces
                await asyncio.to_thread(restored_store.discard, self._restored_path)
            await self._write(
                SiteRecord(self.record.left, founding=str(uuid.uuid4()), retirement_id=retirement_id)
            )
        is_planned = bool(retirement_id)
        predecessor = Predecessor(instant.cluster_id, instant.time_ms, now_ms(), retirement_id, is_planned)
        if not self.has_restored_store:
            try:
                await following.with_copy(partial(_restore, self._config, predecessor))
            finally:
                await following.close_copy()
        logger.warning("the standby is promoted by a %s switch", "planned" if is_planned else "forced")
        for stream in streams:
            logger.info(
                "stream %(name)r in vhost %(vhost)r lacks what it had from offset %(next_offset)d on", stream
            )
        return {
            "cluster_id": self.record.founding,
            "predecessor": predecessor._asdict() | {"is_planned": is_planned},
            "age_ms": 0 if is_planned else max(0, predecessor.promoted_ms - instant.time_ms),
            "node": self._config.name,
            "streams": streams,
        }

    async def _follow_again(self) -> None:
        """The operator decides what comes next, so no later process resumes this promotion."""
        if self.record.founding:
            return
        self._following.start()
        if self.record.claim:
            try:
                await self._write(replace(self.record, claim=""))
            except OSError as error:
                logger.warning("a restart would resume the promotion: %s", error)

    async def _write(self, record: SiteRecord) -> None:
        await asyncio.to_thread(write_record, self._config.data, record)
        self.record = record


def _restore(config: Config, predecessor: Predecessor, copy: DiskCopy) -> None:
    def change(rows: dict[bytes, bytes]) -> None:
        rows.update([predecessor_row(predecessor)])

    restore_copy(config, copy, is_forced=not predecessor.is_planned, change=change)


def _stream_ends(metadata: MetadataMachine, copy: DiskCopy) -> list[Json]:
    """The first offset of each stream that the old primary may have given to a message that the copy lacks."""
    assert copy.instant is not None
    streams = [record for record in metadata.topology.queues() if record.type == "stream"]
    ends = {}
    for group in {record.group for record in streams}:
        machine, position = QueueMachine(0), copy.instant.groups[group]
        machine.version = position.version
        restore(copy.rows(group), position.index, GroupState(machine))
        for record in streams:
            if record.group == group and (history := machine.history(record.uid)) is not None:
                ends[record.uid] = history.end
    return [
        {"vhost": each.vhost, "name": each.name, "next_offset": ends.get(each.uid, 0)} for each in streams
    ]
