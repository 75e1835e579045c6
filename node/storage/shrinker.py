"""An operator's request to give the unused space of a store back to the file system, and its progress."""

import errno
import logging
import struct
from collections.abc import Iterator

from node.storage.disk_space import DiskSpace
from node.storage.errors import StoreError, SuspectStore

logger = logging.getLogger(__name__)

NO_HOLE_PUNCHING_TEXT = (
    "its file system cannot punch holes: drain the node, and let it join again with an empty directory"
)


class Shrinker:
    """The flusher's thread takes the steps. `released_bytes` and `error` are those of the last request."""

    def __init__(self, space: DiskSpace) -> None:
        self._space = space
        self._steps: Iterator[int] | None = None
        self._has_begun = False
        self.released_bytes = 0
        self.error: str | None = None

    @property
    def state(self) -> str:
        return (
            "running"
            if self.is_running
            else "failed"
            if self.error
            else "done"
            if self._has_begun
            else "idle"
        )

    @property
    def is_running(self) -> bool:
        return self._steps is not None

    def begin(self) -> None:
        """Nothing happens if it is running."""
        if self._steps is None:
            self.released_bytes, self.error, self._has_begun = 0, None, True
            self._steps = self._space.shrink()

    def step(self) -> None:
        if self._steps is None:
            return
        try:
            self.released_bytes = max(0, self.released_bytes + next(self._steps))
        except StopIteration:
            logger.info("the store has given %d MiB back to the file system", self.released_bytes >> 20)
            self._steps = None
        except SuspectStore:
            raise
        except (OSError, ValueError, struct.error, StoreError) as error:
            is_unsupported = isinstance(error, OSError) and error.errno == errno.EOPNOTSUPP
            self.error = NO_HOLE_PUNCHING_TEXT if is_unsupported else str(error)
            logger.warning("the store cannot shrink: %s", self.error)
            self._steps = None
