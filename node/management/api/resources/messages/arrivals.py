"""Brings the messages of a move or a redrive to their targets, and counts what has become of them.

Only those that the target has room for leave the source. They travel through its outbox, and the target decides again
when they arrive, because publishers may have filled it meanwhile. The source takes back what it then refuses.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final

from node.broker.metadata.records import QueueRecord
from node.broker.queues.move_room import Misfit, has_length_limit, takes_every_move
from node.broker.version import Capability
from node.management.api.request import ApiRequest
from node.management.api.resources.messages.move_queries import Progress, progress_of, room_for
from node.management.api.resources.messages.search import FoundMessage
from node.management.interfaces import UnansweredError

STALL_S_MAX: Final = 10.0
"""A request stops waiting for its messages when none has arrived for so long."""
WAIT_S_MAX: Final = 40.0
"""It also does after so long in all, before its client gives up."""
POLL_S: Final = 0.005

_FIELD_BY_MISFIT: Final = {
    Misfit.FULL: "no_room",
    Misfit.DUPLICATE: "duplicates",
    Misfit.EXPIRES: "would_expire",
}

Send = Callable[[list[FoundMessage]], Awaitable[int]]
"""Takes messages from the source for a target. Returns how many of them it still had."""


class Arrivals:
    """Of one request.

    Args:
        closed: the uids of the targets that get no more, because earlier messages of the selection have not fitted.

    Attributes:
        stored: the messages that their targets have.
        fields: for the response: those that stay in the source, by reason, and `pending`, whose fate is not known yet.
    """

    def __init__(self, request: ApiRequest, source: QueueRecord, closed: Sequence[int] = ()) -> None:
        self._request = request
        self._source = source
        self._ends_s = asyncio.get_running_loop().time() + WAIT_S_MAX
        self.closed = list(closed)
        self.stored = 0
        self.fields: Counter[str] = Counter()

    @property
    def taken(self) -> int:
        """Those that have left the source."""
        return self.stored + self.fields["pending"]

    async def fitting(self, target: QueueRecord, messages: list[FoundMessage]) -> list[FoundMessage]:
        """Return those that the target has room for now, and count the others."""
        misfits: Sequence[Misfit | None]
        if target.uid in self.closed:
            misfits = [Misfit.FULL] * len(messages)
        elif takes_every_move(target.settings) or not messages:
            return messages
        else:
            await self._request.require(Capability.LOSSLESS_MOVES)
            misfits = await room_for(
                self._request, target, [(each.record, each.size_bytes) for each in messages]
            )
        self.fields.update([_FIELD_BY_MISFIT[each] for each in misfits if each is not None])
        if Misfit.FULL in misfits:
            self._close(target)
        return [each for each, misfit in zip(messages, misfits, strict=True) if misfit is None]

    async def move(self, target: QueueRecord, messages: list[FoundMessage], send: Send) -> None:
        """Send those that fit, and wait until the target has answered for them."""
        if not (fitting := await self.fitting(target, messages)):
            return
        if self._request.metadata.version < Capability.LOSSLESS_MOVES:
            self.stored += await send(fitting)
            return
        before = await progress_of(self._request, self._source)
        sent = await send(fitting)
        pending, taken_back = await self._await_answers(before, sent)
        self.stored += sent - pending - taken_back
        reason = self._reason_of_refusal(target)
        self.fields += Counter({"pending": pending, reason: taken_back})
        if (pending or taken_back) and reason == "no_room":
            self._close(target)

    async def _await_answers(self, before: Progress, sent: int) -> tuple[int, int]:
        """Returns how many of the messages are still in the outbox, and how many the source has taken back."""
        clock = asyncio.get_running_loop().time
        pending, taken_back, end, advanced_s, first_number = sent, 0, 0, clock(), 0
        while pending:
            with suppress(UnansweredError):  # the messages have left, so the request has not failed
                now = await progress_of(self._request, self._source)
                end = end or max(now.next_number, before.next_number + sent)  # a replica may lag
                pending = min(max(end - now.first_number, 0), sent)
                taken_back = min(max(now.taken_back - before.taken_back, 0), sent - pending)
                if now.first_number > first_number:
                    first_number, advanced_s = now.first_number, clock()
            if not pending or clock() >= min(advanced_s + STALL_S_MAX, self._ends_s):
                break
            await asyncio.sleep(POLL_S)
        return pending, taken_back

    def _reason_of_refusal(self, target: QueueRecord) -> str:
        """The field for messages that the target has refused although it had room when they left."""
        present = self._request.metadata.topology.queue_by_uid(target.uid)
        if present is not None and has_length_limit(present.settings):
            return "no_room"
        return "duplicates" if present is not None and present.settings.is_unique else "left"

    def _close(self, target: QueueRecord) -> None:
        if target.uid not in self.closed:
            self.closed.append(target.uid)
