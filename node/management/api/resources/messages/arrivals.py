"""Brings the messages of a move or a redrive to their targets, and counts what has become of them.

Only those that the target has room for leave the source. They travel through its outbox, and the target decides again
when they arrive, because publishers may have filled it meanwhile. The source takes back what it then refuses.

Once a target is full, it gets no later message of the selection, which would overtake those that stay. The cursor
carries that from one request to the next.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Any, Final

from node.broker.effects import MessagesSent
from node.broker.metadata.records import QueueRecord
from node.broker.queues.browse import MessageState
from node.broker.queues.move_room import Misfit, has_length_limit, takes_every_move
from node.management.api import errors
from node.management.api.parsing.models import is_number
from node.management.api.request import ApiRequest
from node.management.api.resources.messages.move_queries import Load, progress_of, room_for
from node.management.api.resources.messages.search import NUMBER_DIGITS_MAX, FoundMessage
from node.management.api.resources.messages.selection import SelectedPage, Selection
from node.management.interfaces import UnansweredError

STALL_S_MAX: Final = 10.0
"""A request stops waiting for its messages when none has arrived for so long."""
WAIT_S_MAX: Final = 40.0
"""It also does after so long in all, before its client gives up."""
POLL_S: Final = 0.005
CURSOR_LOAD_SEPARATOR: Final = "@"
"""In a cursor, the uid of a target and its `Load` follow this."""

FILLED: Final = Load(1 << 62, 0)
"""The load of a target that has been found full."""
_FIELD_BY_MISFIT: Final = {
    Misfit.FULL: "no_room",
    Misfit.DUPLICATE: "duplicates",
    Misfit.EXPIRES: "would_expire",
}

Send = Callable[[list[FoundMessage]], Awaitable[int | MessagesSent]]
"""Takes messages from the source for a target, and returns those that it still had, or their number."""


def split_loads[S: Selection](body: S) -> tuple[S, dict[int, Load]]:
    """The selection with its own cursor, and by uid what earlier pages have left before each target. Raises 400."""
    if not body.cursor:
        return body, {}
    cursor, *texts = body.cursor.split(CURSOR_LOAD_SEPARATOR)
    loads = {}
    for numbers in [text.split(".") for text in texts]:
        if len(numbers) != 1 + len(Load._fields) or not all(
            is_number(each, NUMBER_DIGITS_MAX) for each in numbers
        ):
            raise errors.bad_request("from must be the next of an earlier response")
        uid, count, size_bytes = map(int, numbers)
        loads[uid] = Load(min(count, FILLED.messages), min(size_bytes, FILLED.messages))
    return body.model_copy(update={"cursor": cursor}), loads


class Arrivals:
    """Of one page. It notes there which messages stay, and why.

    Attributes:
        stored: the messages that their targets have, or in a dry run would have.
        pending: those that have left the source, and for which their target has not answered.
    """

    def __init__(
        self,
        request: ApiRequest,
        source: QueueRecord,
        page: SelectedPage,
        loads: dict[int, Load],
    ) -> None:
        self._request = request
        self._source = source
        self._page = page
        self._loads = loads
        self._ends_s = asyncio.get_running_loop().time() + WAIT_S_MAX
        self.stored = self.pending = 0

    async def count(self, target: QueueRecord, messages: list[FoundMessage]) -> None:
        """The dry run of `move`. What would fit takes room from the later pages."""
        fitting = await self._fitting(target, messages)
        self.stored += len(fitting)
        self._reserve(target, fitting)

    async def admit_earlier(
        self, messages: list[FoundMessage], due_ms: int, *, are_ready_at_once: bool
    ) -> list[FoundMessage]:
        """Return those that may get a new time in their own queue, and leave the others.

        A message that is brought forward needs room as if it were ready, or it would push out the oldest one.
        """
        queue = self._source
        if queue.settings.rejects_publish or not has_length_limit(queue.settings):
            return messages
        earlier, others = list[FoundMessage](), list[FoundMessage]()
        for each in messages:
            is_earlier = each.run.state == MessageState.DELAYED and each.cursor.position[0] > due_ms
            (earlier if is_earlier else others).append(each)
        fitting = await self._fitting(queue, earlier, are_its_own=True)
        if not are_ready_at_once:
            self._reserve(queue, fitting)
        return others + fitting

    async def move(self, target: QueueRecord, messages: list[FoundMessage], send: Send) -> None:
        """Send those that fit, and wait until the target has answered for them."""
        if not (fitting := await self._fitting(target, messages)):
            return
        if isinstance(sent := await send(fitting), int):
            self.stored += sent
            return
        pending, taken_back = await self._await_answers(target, sent)
        self.stored += sent.messages - pending - taken_back
        self.pending += pending
        present = self._request.metadata.topology.queue_by_uid(target.uid)
        refused = fitting[len(fitting) - taken_back :]
        if present is None:
            self._page.add_left("target_gone", self._page.count_final(refused))
        elif not has_length_limit(present.settings):
            self._leave(target, refused, Misfit.DUPLICATE if present.settings.is_unique else Misfit.EXPIRES)
        elif refused or pending:
            self._leave(target, refused, Misfit.FULL)

    def fields(self) -> dict[str, Any]:
        """The fields of the response, but for the count of the stored messages."""
        page = self._page
        if page.rest["next"] is not None:
            for uid, load in self._loads.items():
                page.rest["next"] += f"{CURSOR_LOAD_SEPARATOR}{uid}.{load.messages}.{load.size_bytes}"
        return page.rest | ({"pending": self.pending} if self.pending else {})

    def _reserve(self, target: QueueRecord, messages: list[FoundMessage]) -> None:
        """Take room from the later pages for messages that the target does not count yet."""
        load = self._loads.get(target.uid, Load())
        if has_length_limit(target.settings) and load != FILLED:
            size_bytes = sum([each.size_bytes for each in messages])
            self._loads[target.uid] = Load(load.messages + len(messages), load.size_bytes + size_bytes)

    async def _fitting(
        self, target: QueueRecord, messages: list[FoundMessage], *, are_its_own: bool = False
    ) -> list[FoundMessage]:
        """Return those that the target has room for now, and leave the others."""
        misfits: Sequence[Misfit | None]
        if (load := self._loads.get(target.uid, Load())) == FILLED:
            misfits = [Misfit.FULL] * len(messages)
        elif takes_every_move(target.settings) or not messages:
            return messages
        else:
            offered = [(each.record, each.size_bytes) for each in messages]
            delayed = (at for at, each in enumerate(messages) if each.run.state == MessageState.DELAYED)
            delayed_from = None if are_its_own else next(delayed, None)
            misfits = await room_for(
                self._request, target, offered, ahead=load, delayed_from=delayed_from, are_its_own=are_its_own
            )
        by_misfit: dict[Misfit | None, list[FoundMessage]] = {}
        for each, misfit in zip(messages, misfits, strict=True):
            by_misfit.setdefault(misfit, []).append(each)
        for misfit, left in by_misfit.items():
            if misfit is not None:
                self._leave(target, left, misfit)
        return by_misfit.get(None, [])

    def _leave(self, target: QueueRecord, messages: list[FoundMessage], misfit: Misfit) -> None:
        if misfit is Misfit.FULL:
            self._loads[target.uid] = FILLED
        self._page.add_left(_FIELD_BY_MISFIT[misfit], self._page.count_final(messages))

    async def _await_answers(self, target: QueueRecord, sent: MessagesSent) -> tuple[int, int]:
        """Returns how many of the messages are still in the outbox, and how many the source has taken back."""
        clock = asyncio.get_running_loop().time
        pending, taken_back = sent.messages, 0
        end = sent.first_number + sent.messages
        first_unanswered, advanced_s = 0, clock()
        while pending:
            with suppress(UnansweredError):  # the messages have left, so the request has not failed
                now = await progress_of(self._request, self._source, target, sent)
                if now.first_unanswered > first_unanswered:  # a replica may lag
                    first_unanswered, advanced_s = now.first_unanswered, clock()
                    pending = min(max(end - first_unanswered, 0), sent.messages)
                    taken_back = min(now.taken_back, sent.messages - pending)
            if not pending or clock() >= min(advanced_s + STALL_S_MAX, self._ends_s):
                break
            await asyncio.sleep(POLL_S)
        return pending, taken_back
