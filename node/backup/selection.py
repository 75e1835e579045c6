"""Selects the messages of a backup's queue, by the search that a running node uses."""

import asyncio
import sys
from collections.abc import AsyncIterator, Generator, Mapping
from contextlib import closing
from dataclasses import replace
from typing import Any

from node.backup.errors import BackupError
from node.backup.stored_queue import StoredQueue
from node.broker.metadata.records import QueueRecord
from node.broker.queues.browse import MessageState
from node.management.api.errors import ApiError
from node.management.api.resources.messages.browse import filters_in
from node.management.api.resources.messages.dump import dumped_of
from node.management.api.resources.messages.history_search import local_search
from node.management.api.resources.messages.search import Filters, FoundMessage, SearchParams, generation_of
from node.message.dumped import DumpedMessage

PAGE_BYTES_MAX = 1 << 20
"""A page ends with the message that passes this."""
MESSAGE_OVERHEAD_BYTES = 256
"""What a message counts beside its record, so that a page of tiny ones is small too."""


class Selection:
    """Nothing changes meanwhile, so one walk in the queue's order meets each message once.

    Attributes:
        unreadable: messages that may be selected, and that the cluster had lost.
    """

    def __init__(self, queue: StoredQueue, record: QueueRecord) -> None:
        self._queue = queue
        self._record = record
        self.unreadable = 0

    def pages(self, query: Mapping[str, Any], count: int) -> Generator[list[DumpedMessage]]:
        """At most `count` of those that the parameters of `.../messages` select. Raises BackupError."""
        search = local_search(self._queue, self._record.group, self._record.uid, self._filters(query), None)
        search.left = search.left_bytes = sys.maxsize
        results = search.results()
        # asyncio.run would defer a Ctrl-C until the target has answered.
        with closing(asyncio.new_event_loop()) as loop:
            try:
                while page := loop.run_until_complete(_next_page(results, count)):
                    count -= len(page)
                    yield page
            finally:
                loop.run_until_complete(loop.shutdown_asyncgens())
        self.unreadable += search.unreadable

    def _filters(self, query: Mapping[str, Any]) -> Filters:
        try:
            params = SearchParams.parse(query)
            filters = filters_in(self._record, params)
        except ApiError as error:
            raise BackupError(error.reason) from None
        has_moved = generation_of(self._queue.queues[self._record.group], self._record.uid) > 0
        if has_moved and params.ids and MessageState.RETAINED not in filters.states:
            # An id names a place in the log of an earlier shard, so it is compared with that of each message.
            return replace(filters, names=None, ids=sorted(params.ids))
        return filters


async def _next_page(results: AsyncIterator[FoundMessage], count: int) -> list[DumpedMessage]:
    page: list[DumpedMessage] = []
    size_bytes = 0
    while len(page) < count and size_bytes < PAGE_BYTES_MAX:
        if (found := await anext(results, None)) is None:
            break
        page.append(dumped_of(found))
        size_bytes += len(page[-1].record) + MESSAGE_OVERHEAD_BYTES
    return page
