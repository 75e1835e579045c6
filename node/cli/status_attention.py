"""What `warren status` says of stuck consumers, lost messages and growing queues, as the overview of the page does."""

from collections.abc import Iterator
from typing import Final

from node.cli.output import Item, format_count, shorten

NAMED_MAX: Final = 3
NAME_COLUMNS_MAX: Final = 60


def describe_attention(status: Item) -> Iterator[str]:
    """A paragraph for each kind of problem; see node/management/attention.py."""
    if (attention := status.get("attention")) is None:
        return
    stuck, losing, growing = attention["stuck"], attention["losing"], attention["growing"]
    if stuck["count"]:
        queues = dict.fromkeys(_name(each["queue"]) for each in stuck["worst"][:NAMED_MAX])
        among = " and others" if stuck["count"] > NAMED_MAX else ""
        consumers = format_count(stuck["count"], "consumer")
        yield f"Stuck: {consumers} of {', '.join(queues)}{among}. See `warren consumers`."
    if losing["count"]:
        messages = format_count(losing["messages"], "message")
        yield f"Lost: {messages} in the last 10 min, {_list_queues(losing)}. See `warren trace`."
    if count := attention["losing_exchanges"]:
        yield f"Lost: messages at {format_count(count, 'exchange')} in the last 10 min. See `warren trace`."
    if growing["count"]:
        yield f"Growing: {format_count(growing['messages'], 'message')} more in a minute, {_list_queues(growing)}."


def _list_queues(queues: Item) -> str:
    named = queues["worst"][:NAMED_MAX]
    if queues["count"] == 1:
        return f"in {_name(named[0])}"
    parts = [f"{each['messages']:,} in {_name(each)}" for each in named]
    if rest := queues["count"] - len(named):
        parts.append(f"the rest in {format_count(rest, 'other queue')}")
    return f"of them {', '.join(parts)}"


def _name(queue: Item) -> str:
    name = f"queue {shorten(queue['name'], NAME_COLUMNS_MAX)}"
    return name if queue["vhost"] == "/" else f"{name} (vhost {shorten(queue['vhost'], NAME_COLUMNS_MAX)})"
