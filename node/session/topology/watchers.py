"""Tells those of a queue's deletion who hold nothing in its group. A consumer learns of it from the group."""

from collections.abc import Callable


class QueueWatchers:
    """A watcher is called at most once, when the local metadata has lost the queue."""

    __slots__ = ("_by_uid",)

    def __init__(self) -> None:
        self._by_uid: dict[int, dict[Callable[[], None], None]] = {}

    def add(self, uid: int, watcher: Callable[[], None]) -> None:
        self._by_uid.setdefault(uid, {})[watcher] = None

    def remove(self, uid: int, watcher: Callable[[], None]) -> None:
        if (watchers := self._by_uid.get(uid)) is not None:
            watchers.pop(watcher, None)
            if not watchers:
                del self._by_uid[uid]

    def on_queue_deleted(self, uid: int) -> None:
        """One watcher may remove others."""
        while watchers := self._by_uid.get(uid):
            watcher = next(iter(watchers))
            self.remove(uid, watcher)
            watcher()
