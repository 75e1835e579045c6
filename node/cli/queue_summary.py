"""`warren queues show` at a terminal: what an operator asks first about a queue, in words."""

import json
import time
from collections.abc import Iterator
from typing import Final

from node.broker.quantities import spell_argument
from node.cli.output import Item, format_count, get_dotted_field, wrap
from node.cli.times import format_span
from node.units import format_size

Line = tuple[str, str]
"""A label and its text."""

_LABEL_COLUMNS: Final = 14
_SOURCES: Final = {
    "argument": "declared",
    "change": "changed while it ran",
    "policy": "policy {policy}",
    "operator_policy": "operator policy {policy}",
}
_HOLD_REASONS: Final = {
    "no_consumer": "it has no consumer",
    "no_credit": "no consumer can take more",
    "reading_keys": "the keys of its backlog are being read",
}


def summarize_queue(queue: Item) -> str:
    """A queue that is out of reach has no numbers, and RabbitMQ lacks some fields."""
    traits = [word for word in ("durable", "exclusive", "auto_delete") if queue.get(word)]
    kind = "Stream" if queue["type"] == "stream" else "Queue"
    title = f"{kind} {queue['name']} in {queue['vhost']}: {', '.join([queue['state'], *traits]).replace('_', '-')}"
    numbers = [*_contents(queue), *_flow(queue), *_losses(queue)] if "messages" in queue else []
    lines, previous = [], ""
    for label, text in [*_obstacles(queue), *numbers, *_placement(queue), *_settings(queue)]:
        lines.append(wrap(f"{label * (label != previous):{_LABEL_COLUMNS}}{text}", indent=_LABEL_COLUMNS + 2))
        previous = label
    return "\n".join([wrap(title), "", *lines, "", "For every field, add --all."])


def _obstacles(queue: Item) -> Iterator[Line]:
    if queue["state"] == "down":
        yield "Down", "no node with a copy of it answers: see `warren status`"
    if pause := queue.get("pause"):
        yield "Paused", f"by {pause['by']}, {_age(pause['since_ms'])} ago"
    elif reason := queue.get("held_by"):
        yield "Held back", _HOLD_REASONS.get(reason, f"by {reason}")
    waiting = queue.get("waiting_dead_letters", {})
    for cause in waiting.get("causes", ()):
        letters = f"{format_count(cause['messages'], 'dead letter')}, for up to {_age(cause['oldest_at_ms'])}"
        yield "Waiting", f"{letters}, because {cause['problem']}: {cause['remedy']}"
    if waiting.get("holds_up_publishers"):
        yield "Publishers", "held up until fewer dead letters wait"


def _contents(queue: Item) -> Iterator[Line]:
    size = f" ({format_size(queue['message_bytes'])})" if queue.get("message_bytes") else ""
    if stream := queue.get("stream"):
        yield "Messages", f"{queue['messages']:,}{size}"
        if stream["first_offset"] is not None:
            yield "Offsets", f"{stream['first_offset']} to {stream['last_offset']}"
            yield "Oldest", f"{_age(stream['first_at_ms'])} old"
    else:
        yield (
            "Messages",
            f"{queue['messages_ready']:,} ready, {queue['messages_unacknowledged']:,} unacked{size}",
        )
        if queue.get("head_message_timestamp"):
            yield "Oldest", f"{_age(1000 * queue['head_message_timestamp'])} old"
    for label, field, text in (
        ("Delayed", "messages_delayed", "not yet due"),
        ("Outbox", "messages_dlx", "dead-lettered, and not yet forwarded"),
        ("Retained", "retained.messages", "kept for replays"),
        ("Keys", "fairness.messages_unindexed", "not yet indexed by key"),
    ):
        if isinstance(count := get_dotted_field(queue, field), int) and count:
            yield label, f"{format_count(count, 'message')} {text}"


def _flow(queue: Item) -> Iterator[Line]:
    rates = [
        f"{get_dotted_field(queue, f'message_stats.{counter}_details.rate') or 0:,.1f}/s {word}"
        for counter, word in (("publish", "in"), ("deliver_get", "out"), ("ack", "acked"))
    ]
    yield "Rates", ", ".join(rates)
    stuck = sum(each.get("state") == "stuck" for each in queue.get("consumer_details", ()))
    yield "Consumers", f"{queue['consumers'] or 'none'}" + (f", {stuck} stuck" if stuck else "")


def _losses(queue: Item) -> Iterator[Line]:
    books = queue.get("books", {})
    for label, field in (("Lost", "lost"), ("Dead letters", "dead_lettered")):
        counts = [
            f"{count:,} {reason.replace('_', ' ')}" for reason, count in books.get(field, {}).items() if count
        ]
        if counts:
            last_ms = books["last_lost_at_ms"] if field == "lost" else None
            yield label, ", ".join(counts) + (f"; the last {_age(last_ms)} ago" if last_ms else "")


def _placement(queue: Item) -> Iterator[Line]:
    if queue.get("shard") is None:
        yield "Stored", f"on {queue.get('leader')} alone, until its connection ends"
        return
    nodes = [name if name in queue["online"] else f"{name} (DOWN)" for name in queue["members"]]
    leader = f"led by {queue['leader']}" if queue["leader"] else "without a leader"
    yield "Stored", f"on {', '.join(nodes)}; shard {queue['shard']}, {leader}"


def _settings(queue: Item) -> Iterator[Line]:
    """`settings` has its keys without `x-`, so an ignored argument can hide there behind one in force."""
    settings, ignored = queue.get("settings", {}), queue.get("ignored_arguments", ())
    in_force = {key: each for key, each in settings.items() if "no_effect" not in each}
    if not in_force:
        yield "Settings", "none"
    for key, each in sorted(in_force.items()):
        yield (
            "Settings",
            f"{key} = {spell_argument(key, each['value']) or _as_written(each['value'])} ({_source(each)})",
        )
    for each in ignored:
        yield "No effect", f"{each['name']} = {_as_written(each['value'])}: {each['reason']}"
    for key, each in settings.items():
        if "no_effect" in each and each["policy"] is not None:
            yield "No effect", f"{key} = {_as_written(each['value'])} ({_source(each)}): {each['no_effect']}"


def _source(setting: Item) -> str:
    return _SOURCES.get(setting["source"], "{source}").format_map(setting)


def _as_written(value: object) -> str:
    return value if value and isinstance(value, str) else json.dumps(value)


def _age(since_ms: int) -> str:
    return format_span(max(0, int(time.time() - since_ms / 1000)))
