"""The options that select messages of a queue, and the loops that take a selection through the API page by page."""

import argparse
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from functools import partial
from itertools import count as count_from
from typing import Any
lazy import sqlite3  # only these commands pay for it

from node.cli.api_client import ApiClient, without_unset
from node.cli.arguments import add_name_completer
from node.cli.http_client import RequestError
from node.cli.output import Item
from node.cli.progress_line import ProgressLine
from node.cli.quantities import duration_s

PAGE_MESSAGES_MAX = 10_000
"""Messages that one request asks for. The API may take fewer."""
ALSO_TAKEN = ("pending",)
"""The numbers of a response that count more messages that have left the queue. All others count such as stay."""


def add_filters(parser: argparse.ArgumentParser, *more_states: str) -> None:
    """Add the options that select messages of a queue. A message must match all of them."""
    parser.add_argument(
        "--id",
        action="append",
        help="a message, as the first column of warren browse names it; may be repeated",
    )
    parser.add_argument(
        "--state",
        choices=("ready", "unacked", "delayed", "waiting", *more_states),
        help="only messages in this state; waiting: the dead letters that have not left the queue",
    )
    parser.add_argument("--key", metavar="KEY", help="only messages with this routing key")
    exchange = parser.add_argument(
        "--exchange", metavar="NAME", help="only messages that came by this exchange"
    )
    add_name_completer(exchange, "exchanges")
    parser.add_argument(
        "--header",
        action="append",
        metavar="NAME[=VALUE]",
        help="only messages that have this header, or this value of it; if repeated, all must match",
    )
    parser.add_argument("--message-id", metavar="ID", help="only messages with this property message_id")
    parser.add_argument(
        "--known-as", metavar="ID", help="only messages with this message, correlation or trace id"
    )
    parser.add_argument("--text", help="only messages with this text in them")
    parser.add_argument(
        "--older",
        type=duration_s,
        metavar="DURATION",
        help="only messages that came so long ago, such as 10min, or before",
    )
    parser.add_argument(
        "--newer", type=duration_s, metavar="DURATION", help="only messages that came since then"
    )


def filters_of(options: argparse.Namespace) -> dict[str, Any]:
    """The filters that the user has set, as parameters of the API. Several headers are a list."""
    headers = options.header or [None]
    filters = {
        "state": options.state,
        "routing_key": options.key,
        "exchange": options.exchange,
        "header": headers if headers[1:] else headers[0],
        "message_id": options.message_id,
        # A search by this id skips whole log entries.
        "known_as": options.message_id if options.known_as is None else options.known_as,
        "text": options.text,
        "age_s_min": None if options.older is None else str(options.older),
        "age_s_max": None if options.newer is None else str(options.newer),
        "ids": options.id and ",".join(options.id),
    }
    return without_unset(filters)


class Reading:
    """Reads the selected messages of a queue or stream in their order, each once, and leaves them there.

    Args:
        query: the parameters of `.../messages`, such as those of `filters_of`.
        count: how many at most.
        fetch: gets the page for some parameters, in place of that resource.

    Attributes:
        unreadable: selected messages, or such as may be, that the cluster could not read.
        has_more: `count` has ended the reading.
    """

    def __init__(
        self,
        api: ApiClient,
        options: argparse.Namespace,
        query: Mapping[str, Any],
        count: int | None = None,
        *,
        fetch: Callable[..., Item] | None = None,
    ) -> None:
        self._fetch = fetch or partial(api.get, "queues", options.vhost or "/", options.queue, "messages")
        self._query = {**query, "order": "complete"}
        self._count = count
        self.unreadable = 0
        self.has_more = False

    def pages(self) -> Iterator[list[Item]]:
        """A page may be empty. The API may repeat a message, so the ids are remembered, mostly on the disk."""
        left = sys.maxsize if self._count is None else self._count
        cursor: str | None = ""
        has_repeats = False
        with closing(sqlite3.connect("")) as seen:
            seen.execute("create table ids (id text primary key) without rowid")
            while cursor is not None and not self.has_more:
                count = PAGE_MESSAGES_MAX if has_repeats else min(max(left, 1), PAGE_MESSAGES_MAX)
                page = self._fetch(**self._query, count=str(count), **{"from": cursor})
                new = [
                    each
                    for each in page["messages"]
                    if seen.execute("insert or ignore into ids values (?)", (each["id"],)).rowcount
                ]
                has_repeats |= len(new) < len(page["messages"])
                # Behind the last wanted message, a later page may have nothing but repeats.
                may_repeat = bool(cursor and page["messages"])
                cursor = page["next"]
                self.unreadable += page["unreadable"]
                self.has_more = len(new) > left or (
                    len(new) == left and cursor is not None and not may_repeat
                )
                yield new[:left]
                left = max(left - len(new), 0)


def change_selection(
    api: ApiClient,
    options: argparse.Namespace,
    action: str,
    fields: Mapping[str, Any],
    *,
    done: str,
    totals: Counter[str],
) -> None:
    """Repeat a request until all selected messages, or --count of them, are done, or with --dry-run counted.

    `totals` gets the sums of the numbers in the responses as they come, so it is true even if this raises. `done` is
    the one that counts the changed messages. If --count is reached, no message counts as left.
    """
    filters = filters_of(options)
    if not (options.all or filters.keys() - {"state"}):
        raise RequestError("say which messages: --all, --id, or an option such as --text")
    body = {**fields, **filters} | ({"all": True} if options.all else {})
    path = ("queues", options.vhost or "/", options.queue, "messages", action)
    with ProgressLine() as progress:
        for pages in count_from(1):
            taken = sum([totals[name] for name in (done, *ALSO_TAKEN)])
            if taken == options.count:
                for name in totals.keys() - {done, *ALSO_TAKEN}:
                    del totals[name]
                return
            if "from" in body and body["from"] is None:
                return
            body["limit"] = min(PAGE_MESSAGES_MAX, (options.count or sys.maxsize) - taken)
            response = (
                api.preview("POST", *path, body=body) if options.dry_run else api.post(*path, body=body)
            )
            body["from"] = response.pop("next")
            totals.update(response)
            progress.update(f"page {pages:,}: {totals[done]:,} {'found' if options.dry_run else done}")
