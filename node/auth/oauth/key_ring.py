"""A cache of signing keys. It is refreshed when it is old, and when a token names an unknown key."""

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from cluster.backoff import Backoff
from node.auth.oauth.key_sources import KeySource
from node.auth.oauth.keys import Key, KeysError

logger = logging.getLogger(__name__)

READS_PER_INTERVAL_MAX: Final = 3
"""Rate limit for the reads that unknown keys cause. More than one, so that a key is found right after a rotation."""
BACKOFF_MS_MIN: Final = 500
"""After a failed read. It doubles with each further failure, up to the refresh interval of the source."""


class KeyRing:
    """The keys of one source.

    Attributes:
        keys: from the last successful read.
        error: why the last read failed; "" if it did not.
    """

    def __init__(
        self, source: KeySource, keys: Sequence[Key] = (), clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.keys = keys
        self.error = ""
        self._source = source
        self._clock = clock
        # When the last successful reads began.
        self._recent_read_times_s = deque([-math.inf] * READS_PER_INTERVAL_MAX, READS_PER_INTERVAL_MAX)
        self._backoff = Backoff(BACKOFF_MS_MIN, int(source.refresh_interval_s * 1000))
        self._read_task: asyncio.Task[None] | None = None
        self._thread = ThreadPoolExecutor(1, "oauth-keys")

    def close(self) -> None:
        self._thread.shutdown(wait=False, cancel_futures=True)

    async def refresh(self) -> None:
        """Read the keys again if they are older than the source allows. Nobody waits for a source that has failed."""
        if self._clock() - self._recent_read_times_s[-1] >= self._source.max_age_s:
            self._begin_read()
            if not self.error:
                await self._wait()

    async def refresh_for_unknown_key(self) -> None:
        """Read the keys again for a token whose key is unknown, unless the rate limit or the backoff forbids it."""
        if self._clock() - self._recent_read_times_s[0] >= self._source.refresh_interval_s:
            self._begin_read()
        await self._wait()

    def _begin_read(self) -> None:
        if self._read_task is None and self._backoff.is_due(int(self._clock() * 1000)):
            self._read_task = asyncio.create_task(self._read())

    async def _wait(self) -> None:
        """Concurrent callers share one read."""
        if self._read_task is not None:
            await asyncio.shield(self._read_task)

    async def _read(self) -> None:
        began_s = self._clock()
        try:
            self.keys = await asyncio.get_running_loop().run_in_executor(self._thread, self._source.read)
        except KeysError as error:
            if str(error) != self.error:
                logger.warning("no new keys for tokens, the old ones stay: %s", error)
            self.error = str(error)
            self._backoff.start(int(self._clock() * 1000))
        else:
            self.error = ""
            self._backoff.reset()
            self._recent_read_times_s.append(began_s)
        finally:
            self._read_task = None
