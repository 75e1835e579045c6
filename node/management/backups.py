"""Serves backups and rounds over HTTP: paces the pure export (cluster/backup/), and logs how they end."""

import asyncio
import logging
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass
from functools import partial
from time import perf_counter

from cluster.backup.export import Pause
from cluster.backup.manager import Backup, BackupManager
from cluster.backup.merge import BaseBackup
from cluster.backup.rounds import RoundRequest
from cluster.backup.stream import (
    Aborted,
    AnyRecord,
    BackupFailed,
    End,
    Header,
    Lost,
    RoundWorkTime,
    StreamResumed,
    encode,
)
from cluster.cluster_time import TICK_MS
from cluster.rate_limited_log import RateLimitedLog
from node.broker.metadata.ancestors import Ancestor
from node.management.held_answers import HeldAnswers, ReaderId
from node.system.cooperative import yield_if_due

logger = logging.getLogger(__name__)

ROUND_LOG_PERIOD_S = 600
"""A line about rounds is not repeated for so long."""
CLIENT_GONE_REASON = "its client has gone, or has stopped reading"


class Backups:
    """`wake` makes the driver take a turn."""

    def __init__(
        self, manager: BackupManager, wake: Callable[[], None], *, cluster_id: str, cluster_name: str
    ) -> None:
        self._manager = manager
        self._wake = wake
        self._cluster_name = cluster_name
        self.cluster_id = cluster_id
        self._held_answers = HeldAnswers()
        self._round_failure_log = RateLimitedLog(logger, "the rounds of standbys", ROUND_LOG_PERIOD_S)
        self._full_copy_log = RateLimitedLog(logger, "full copies", ROUND_LOG_PERIOD_S, level=logging.INFO)

    async def stream(
        self, user: str, base: BaseBackup | None, ancestors: Sequence[Ancestor], on_cut: Callable[[str], None]
    ) -> AsyncGenerator[bytes]:
        """The frames of a backup. Close the generator to release it. `on_cut` gets the words for the audit trail.

        Raises:
            BackupFailed: only before the first frame. A later failure is the last frame.
        """
        progress = asyncio.Event()
        backup = self._manager.begin(
            cluster_id=self.cluster_id, cluster_name=self._cluster_name, base=base, on_progress=progress.set
        )
        transfer = _Transfer(self._manager, backup, progress, self._wake, ancestors)
        try:
            while (
                frame := await transfer.next_frame(partial(_report_cut_or_loss, on_cut=on_cut))
            ) is not None:
                yield frame
        finally:
            transfer.end()
            if transfer.failure:
                logger.warning("the backup of user %r has failed: %s", user, backup.failure)
            else:
                logger.info("the backup of user %r is sent: %d bytes", user, transfer.sent_bytes)
        yield encode(Aborted(transfer.failure) if transfer.failure else End())

    async def round(
        self, reader: ReaderId, request: RoundRequest, ancestors: Sequence[Ancestor]
    ) -> AsyncGenerator[bytes]:
        """Like `stream`, for a standby. After a break, the round is held for a while."""
        answers = self._held_answers
        if answers.can_continue(reader, attempt=request.broken_attempt, offset=request.offset):
            pieces = answers.read(reader, request.offset, encode(StreamResumed()))
        else:
            answers.make_room(reader)
            answers.add(reader, request.attempt, self._begin_round(reader.user, request, ancestors))
            pieces = answers.read(reader)
        async with aclosing(pieces):
            async for piece in pieces:
                yield piece

    def _begin_round(self, user: str, request: RoundRequest, ancestors: Sequence[Ancestor]) -> _RoundFrames:
        """Only a full copy and a failure are logged."""

        def report_failure(failure: str) -> None:
            text = f"a round of the standby of user {user!r} has failed: {failure}"
            self._round_failure_log.warn(text, text)

        def report(record: AnyRecord) -> None:
            if isinstance(record, Header) and not record.is_incremental:
                self._full_copy_log.warn(f"the standby of user {user!r} takes a full copy", user)

        progress = asyncio.Event()
        backup = self._manager.begin_round(
            cluster_id=self.cluster_id,
            cluster_name=self._cluster_name,
            request=request,
            on_progress=progress.set,
        )
        transfer = _Transfer(self._manager, backup, progress, self._wake, ancestors)
        return _RoundFrames(transfer, report, report_failure)


@dataclass(slots=True)
class _Transfer:
    """Reads and encodes the records of a backup. `failure` is empty once all are read."""

    manager: BackupManager
    backup: Backup
    progress: asyncio.Event
    wake: Callable[[], None]
    ancestors: Sequence[Ancestor]
    failure: str = CLIENT_GONE_REASON
    sent_bytes: int = 0
    work_s: float = 0.0

    async def next_frame(self, report: Callable[[AnyRecord], None]) -> bytes | None:
        """None at the end, also after a failure. Raises BackupFailed if no frame was sent."""
        try:
            record = await self._read()
        except BackupFailed as error:
            self.failure = str(error)
            if not self.sent_bytes:
                raise
            return None
        if record is None:
            self.failure = ""
            return None
        report(record)
        began_s = perf_counter()
        frame = encode(record._replace(ancestors=self.ancestors) if isinstance(record, Header) else record)
        self.work_s += perf_counter() - began_s
        self.sent_bytes += len(frame)
        return frame

    def end(self) -> None:
        self.manager.end(self.backup, self.failure)
        self.wake()

    async def _read(self) -> AnyRecord | None:
        while True:
            await yield_if_due()
            self.progress.clear()
            began_s = perf_counter()
            record = self.manager.read(self.backup)
            self.work_s += perf_counter() - began_s
            if record is Pause.YIELD:
                continue
            self.wake()
            if not isinstance(record, Pause):
                return record
            with suppress(TimeoutError):
                async with asyncio.timeout(TICK_MS / 1000):
                    await self.progress.wait()


@dataclass(slots=True)
class _RoundFrames:
    """Implements `FrameSource`."""

    transfer: _Transfer
    report: Callable[[AnyRecord], None]
    report_failure: Callable[[str], None]
    has_ended: bool = False

    async def next_frame(self) -> bytes | None:
        transfer = self.transfer
        if self.has_ended:
            return None
        if (frame := await transfer.next_frame(self.report)) is not None:
            return frame
        self.end()
        cost = RoundWorkTime(round(transfer.work_s * 1000))
        return encode(Aborted(transfer.failure)) if transfer.failure else encode(cost) + encode(End())

    def note_read(self) -> None:
        self.transfer.manager.note_read(self.transfer.backup)

    def end(self) -> None:
        if not self.has_ended:
            self.has_ended = True
            self.transfer.end()
            if self.transfer.failure:
                self.report_failure(self.transfer.backup.failure)


def _report_cut_or_loss(record: AnyRecord, on_cut: Callable[[str], None]) -> None:
    if isinstance(record, Header):
        kind = "an incremental" if record.is_incremental else "a full"
        on_cut(f"takes {kind} backup; its cut paused publishers for {record.pause_ms} ms")
    elif isinstance(record, Lost):
        logger.warning("the backup lacks entry %d of group %d: no node has it", record.index, record.group)
