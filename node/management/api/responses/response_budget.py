"""Bounds the memory of all large responses together, from before they are made until their clients have read them."""

import asyncio
from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext, suppress
from typing import Final
from weakref import WeakValueDictionary

from node.errors import ResourceError
from node.management.api.responses.pagination import Listing
from node.management.view.node import NodeView
from node.session.flow_control.budget import Budget, Tenant

SMALL_BYTES_MAX: Final = 64 << 10
"""A smaller response is not counted, and so never refused."""
COPIES: Final = 3
"""Of a message on its way out: as it was read from the disk, in its entry, and by itself."""
LONG_LISTS_MAX: Final = 2
"""Of one user that are made at once. They share one core, so more would only hold their rows for longer."""
WAIT_S_MAX = 10.0
REFUSAL: Final = "low on memory: other large responses take all room now; try again, or ask for less"


class ResponseBudget:
    """The oldest response always goes on, so that queues can be emptied, and so does a user within its share.

    Unlike a slow request, a slow response never has to give way: its messages may have left their queue.
    """

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._budget: Budget[Claim] = Budget(0, ())
        self.freed = asyncio.Event()
        self.list_turns: WeakValueDictionary[Tenant, asyncio.Semaphore] = WeakValueDictionary()

    @contextmanager
    def claim(self, user: str, *, is_repeatable: bool) -> Iterator[Claim]:
        claim = Claim(self, Tenant("", user), is_repeatable=is_repeatable)
        try:
            yield claim
        finally:
            self.count(claim, 0)

    def has_room(self, claim: Claim, size_bytes: int) -> bool:
        budget = self._budget
        budget.bytes_max, more_bytes = self._view.options.budget_bytes_max, size_bytes - budget.held_by(claim)
        return (
            size_bytes <= max(SMALL_BYTES_MAX, budget.held_by(claim))
            or next(iter(budget.holders), claim) is claim
            or budget.is_within_share(claim.user, more_bytes)
            or COPIES * (budget.size_bytes + more_bytes) <= self._view.free_memory_bytes()
        )

    def count(self, claim: Claim, size_bytes: int) -> None:
        if size_bytes < self._budget.held_by(claim):
            self.freed.set()
        self._budget.set(claim, claim.user, size_bytes if size_bytes > SMALL_BYTES_MAX else 0)


class Claim:
    """What one response holds. Only a request that `is_repeatable` may be refused after its handler has run."""

    def __init__(self, budget: ResponseBudget, user: Tenant, *, is_repeatable: bool) -> None:
        self._budget = budget
        self.user = user
        self._is_repeatable = is_repeatable
        self._reserved_bytes = self._encoded_bytes = 0

    @property
    def size_bytes(self) -> int:
        return max(self._reserved_bytes, self._encoded_bytes)

    def making(self, result: object) -> AbstractAsyncContextManager[None]:
        """Enter this to turn a handler's result into a body. A long list waits for its turn."""
        if isinstance(result, Listing) and result.has_many_rows():
            return self._budget.list_turns.setdefault(self.user, asyncio.Semaphore(LONG_LISTS_MAX))
        return nullcontext()

    async def reserve(self, size_bytes: int) -> None:
        """Wait for room for the messages that a handler may read. Raises ResourceError."""
        budget = self._budget
        if not budget.has_room(self, size_bytes):
            with suppress(TimeoutError):
                async with asyncio.timeout(WAIT_S_MAX):
                    while not budget.has_room(self, size_bytes):
                        budget.freed.clear()
                        await budget.freed.wait()
            if not budget.has_room(self, size_bytes):
                raise ResourceError(REFUSAL)
        self._reserved_bytes = size_bytes
        budget.count(self, self.size_bytes)

    def add(self, size_bytes: int) -> None:
        """Count a part of the body that waits to be sent. Raises ResourceError: two that waited could deadlock."""
        self._encoded_bytes += size_bytes
        if self._encoded_bytes > SMALL_BYTES_MAX:
            if self._is_repeatable and not self._budget.has_room(self, self.size_bytes):
                raise ResourceError(REFUSAL)
            self._budget.count(self, self.size_bytes)
