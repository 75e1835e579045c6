"""Serves a backup to an HTTP client: paces the pure export (cluster/backup/), and logs how it ends."""

import asyncio
import logging
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import suppress

from cluster.backup.export import Pause
from cluster.backup.manager import Backup, BackupManager
from cluster.backup.merge import Base
from cluster.backup.stream import Aborted, BackupFailed, End, Header, Lost, Record, encode
from cluster.cluster_time import TICK_MS
from node.broker.metadata.ancestors import Ancestor
from node.system.cooperative import yield_if_due

logger = logging.getLogger(__name__)


class Backups:
    """`wake` makes the driver take a turn."""

    def __init__(
        self, manager: BackupManager, wake: Callable[[], None], *, cluster_id: str, cluster_name: str
    ) -> None:
        self._manager = manager
        self._wake = wake
        self._cluster_name = cluster_name
        self.cluster_id = cluster_id

    async def stream(
        self, user: str, base: Base | None, ancestors: Sequence[Ancestor], on_cut: Callable[[str], None]
    ) -> AsyncGenerator[bytes, None]:
        """The frames of a backup. Close the generator to release it. `on_cut` gets the words for the audit trail.

        Raises:
            BackupFailed: only before the first frame. A later failure is the last frame.
        """
        progress = asyncio.Event()
        backup = self._manager.begin(
            cluster_id=self.cluster_id, cluster_name=self._cluster_name, base=base, on_progress=progress.set
        )
        sent_bytes, failure = 0, "its client has gone, or has stopped reading"
        try:
            while (record := await self._read(backup, progress)) is not None:
                _report(record, on_cut)
                frame = encode(record._replace(ancestors=ancestors) if isinstance(record, Header) else record)
                sent_bytes += len(frame)
                yield frame
            failure = ""
        except BackupFailed as error:
            failure = str(error)
            if not sent_bytes:
                raise
        finally:
            self._manager.end(backup, failure)
            self._wake()
            if failure:
                logger.warning("the backup of user %r has failed: %s", user, backup.failure)
            else:
                logger.info("the backup of user %r is sent: %d bytes", user, sent_bytes)
        yield encode(Aborted(failure) if failure else End())

    async def _read(self, backup: Backup, progress: asyncio.Event) -> Record | None:
        while True:
            await yield_if_due()
            progress.clear()
            record = self._manager.read(backup)
            if record is Pause.YIELD:
                continue
            self._wake()
            if not isinstance(record, Pause):
                return record
            with suppress(TimeoutError):
                async with asyncio.timeout(TICK_MS / 1000):
                    await progress.wait()


def _report(record: Record, on_cut: Callable[[str], None]) -> None:
    if isinstance(record, Header):
        kind = "an incremental" if record.is_incremental else "a full"
        on_cut(f"takes {kind} backup; its cut paused publishers for {record.pause_ms} ms")
    elif isinstance(record, Lost):
        logger.warning("the backup lacks entry %d of group %d: no node has it", record.index, record.group)
