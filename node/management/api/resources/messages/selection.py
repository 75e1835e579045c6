"""Selects the messages that one request changes, and counts those that it has to leave.

The messages are taken in the queue's order. A walk by their places in the log follows, which finds those that have
escaped the first one by changing their state. Only that walk counts what is left, so each message counts once.
"""

import sys
from collections.abc import Iterable
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator

from node.broker.metadata.records import QueueRecord
from node.broker.queues.browse import LETTER_STATES, MessageState
from node.management.api import errors
from node.management.api.parsing.models import Count, ExactModel, Flag
from node.management.api.request import ApiRequest
from node.management.api.resources.messages.bounds import Bound
from node.management.api.resources.messages.browse import continuation, cursor_text, search_in
from node.management.api.resources.messages.search import FoundMessage, MessagePlace, SearchParams
from node.management.api.resources.topology.queues import refuse_stream

SELECTED_MAX = 10_000
"""Messages that one request changes."""
CRITERIA = frozenset(SearchParams.model_fields) - {"state", "cursor", "until"}
"""A request needs one of these, or `all`."""
MAY_BE_EMPTY = frozenset({"routing_key", "exchange", "ids", "cursor"})
"""The empty key and the default exchange exist, and no ids select nothing. Any other empty value would select more."""
QUEUED = (MessageState.READY, MessageState.DELAYED)
_LEFT_FIELD_BY_STATE = {
    MessageState.HELD: "unacked",
    MessageState.WAITING: "waiting",
    MessageState.LEAVING: "leaving",
}
"""The field that counts the selected messages which stay because of their state."""
Order = Literal["queue", "log", "complete"]


class Selection(SearchParams, ExactModel):
    """Which messages an operation applies to."""

    may_be_empty = False
    all: Annotated[Flag, BeforeValidator(lambda value: value in (True, "true"))] = False
    limit: Count = SELECTED_MAX

    def check(self) -> None:
        """Raises 400 unless the caller has said which messages."""
        for name in sorted(self.model_fields_set & set(SearchParams.model_fields) - {"cursor"}):
            value = getattr(self, name)
            if value is None or (value in ("", []) and name not in MAY_BE_EMPTY):
                raise errors.bad_request(
                    f"{name} is empty, so nothing was done: give it a value, or leave it out"
                )
        fields = SearchParams.model_fields
        narrows = [name for name in CRITERIA if getattr(self, name) != fields[name].default]
        if not (self.all or narrows or "ids" in self.model_fields_set):
            raise errors.bad_request("select the messages with ids, search criteria or all")


@dataclass(slots=True)
class SelectedPage:
    """The part of a selection for one request.

    Attributes:
        matches: the messages to change, in the queue's order.
        rest: the fields of the response that say how to go on, and what is left.
        final: the places of those that no later page will have.
        began_ms: when the first page was selected.
        states: those that the selection covers.
    """

    generation: int
    bound: Bound
    began_ms: int
    states: tuple[MessageState, ...]
    matches: list[FoundMessage] = field(default_factory=list)
    rest: dict[str, Any] = field(default_factory=dict)
    final: set[MessagePlace] = field(default_factory=set)

    def count_final(self, messages: Iterable[FoundMessage]) -> int:
        """How many of some that stay in the queue this page must report. A later one reports the others."""
        return sum([each.cursor.position[3:] in self.final for each in messages])

    def add_left(self, name: str, count: int) -> None:
        """Report messages that stay, in a field that the response has only then."""
        if count:
            self.rest[name] = self.rest.get(name, 0) + count

    def repeat(self) -> None:
        """Let the next request begin with this page again. It will report what is left."""
        first = self.matches[0]
        self.rest = {
            "next": cursor_text(first.cursor, self.generation, first.provenance, self.bound),
            "unreadable": 0,
        }


async def select(
    request: ApiRequest,
    body: Selection,
    record: QueueRecord,
    *,
    states: tuple[MessageState, ...] = (MessageState.HELD, *QUEUED, *LETTER_STATES),
    changeable: tuple[MessageState, ...] = (*QUEUED, MessageState.WAITING),
    order: Order = "complete",
    delay_ms: int | None = None,
    due_ms: int = 0,
) -> SelectedPage:
    """Select the next page. Raises 400.

    Args:
        states: those in which a message is selected. It counts as left unless it is also `changeable`.
        order: as for browsing. `complete` may meet a message twice, so the request must change those that it takes.
        delay_ms, due_ms: the new time of the messages, by which those are known that have been changed already.
    """
    refuse_stream(record, "single messages cannot be changed, but the oldest can be truncated")
    body.check()
    if body.state in ("held", "unacked"):
        raise errors.bad_request("the operation does not apply to messages in this state")
    limit = min(body.limit, SELECTED_MAX)
    ordered_states = {"queue": None, "log": (), "complete": changeable}[order]
    search, bound = await search_in(
        request, record, body, states, ordered_states=ordered_states, count=limit, body_bytes_max=0
    )
    began_ms = bound.began_ms
    if order == "complete":
        search.filters = replace(
            search.filters, except_due_ms=due_ms if delay_ms is None else began_ms + delay_ms
        )
    page, places = (
        SelectedPage(search.generation, bound, began_ms, search.filters.states),
        set[MessagePlace](),
    )
    async with aclosing(search.results()) as messages:
        async for each in messages:
            place, state, is_final = each.cursor.position[3:], each.cursor.state, search.is_final(each.cursor)
            if place not in places and state not in changeable:
                page.add_left(_LEFT_FIELD_BY_STATE[state], int(is_final))
                continue
            if place not in places:
                if len(places) == limit:
                    search.cursor = each.cursor
                    break
                places.add(place)
                page.matches.append(each)
            if is_final:
                page.final.add(place)
    page.rest |= await continuation(request, record, search, bound)
    return page


async def count_escaped(
    request: ApiRequest,
    record: QueueRecord,
    page: SelectedPage,
    messages: list[FoundMessage],
    states: tuple[MessageState, ...],
) -> None:
    """Report those of some messages that escaped their command, and still exist: a consumer took them, or they died."""
    ids = [each.browse_id() for each in messages if each.cursor.position[3:] in page.final]
    if not ids:
        return
    params = SearchParams.parse({"ids": ids})
    states += tuple([each for each in LETTER_STATES if each in page.states])
    search, _ = await search_in(
        request, record, params, states, ordered_states=(), count=len(ids), body_bytes_max=0
    )
    search.left = search.left_bytes = sys.maxsize
    async with aclosing(search.results()) as found:
        async for each in found:
            page.add_left("leaving" if each.run.death_reason else "unacked", 1)
