"""The sentences of a trace. The command and the page show them as they are."""

from collections.abc import Mapping
from typing import Any, Final

from node.session.clients.client import Row
from node.session.tracing.notes import DROP_EVENTS

_EVENTS: Final = {
    "published": "published",
    "confirmed": "confirmed: its queues have answered",
    "nacked": "nacked: a queue has not taken it, or another message of its transaction",
    "unroutable": "unroutable: no binding matched",
    "refused": "refused: the queue was full",
    "arrived": "arrived",
    "sent_back": "not taken, because the queue was full",
    "duplicate": "duplicate: the queue knew its x-dedup-id or x-deduplication-header",
    "delayed": "delayed",
    "delivered": "delivered",
    "returned": "returned: its consumer requeued it, timed out or left",
    "acked": "acked",
    "expired": "expired: its time to live ended",
    "rejected": "rejected by a consumer",
    "maxlen": "maxlen: the length limit pushed it out",
    "delivery_limit": "delivery_limit: too many deliveries failed",
    "purged": "purged",
    "removed": "removed by an operator",
    "deleted": "deleted with its queue",
    "moved": "moved to another queue",
    "taken_back": "taken back: the target of its move has not stored it",
    "dead_letter_unroutable": "unroutable as a dead letter, and dropped",
    "dead_letter_cycle": "dropped as a dead letter that went in a cycle",
    "dead_letter_refused": "refused as a dead letter by a full queue",
    "dead_letter_abandoned": "dropped as a dead letter: purged or removed, or its queue lost the exchange for it",
    "dead_letter_evicted": "dropped as a dead letter: those that waited had filled the disk",
    "dead_letter_waiting_limit": "dropped as a dead letter: too many waited for their target",
    "dead_letter_unreadable": "dropped as a dead letter: no replica could read it",
}
_STATES: Final = {
    "ready": "is ready",
    "unacked": "is unacked at a consumer",
    "delayed": "is delayed",
    "outbox": "waits to be forwarded",
    "retained": "is retained",
}
_HOLD_REASON_TEXTS: Final = {
    "paused": "the queue is paused",
    "no_consumer": "the queue has no consumer",
    "no_credit": "no consumer can take more",
    "reading_keys": "the queue is reading the keys of its backlog",
}
"""Any other reason is an argument."""
NOT_RECORDED: Final = (
    "Nothing is recorded of this id, and it was not found in a queue. "
    "That does not prove that it never arrived."
)
UNTRACED_CAVEAT: Final = (
    "A message that was consumed and acked is not recorded, unless it has the header x-trace or a rule follows it. "
    "Nor is what MQTT's clean sessions get, or what the retention of a stream removes."
)


def event_text(event: str, details: Mapping[str, Any]) -> str:
    text = f"{event}: {details['error']}" if "error" in details else _EVENTS.get(event, event)
    if "for_listeners" in details:
        text += ", and it was only for those who listen"
    if "attempt" in details:
        text += f" (attempt {details['attempt']})"
    if details.get("consumer"):
        text += f" to consumer '{details['consumer']}'"
    if "user" in details:
        text += f" (user '{details['user']}' at {details['connection']})"
    return f"{text}; dead-lettered" if details.get("dead_lettered") else text


def waiting_text(place: Row) -> str:
    text = _STATES.get(place["state"], f"is {place['state']}")
    text += "".join([f" at {name} {place[name]}" for name in ("position", "offset") if name in place])
    if reason := place.get("held_by"):
        text += f" ({_HOLD_REASON_TEXTS.get(reason, f'held back by {reason}')})"
    return text


def verdict_of(waiting: list[Row], events: list[Row]) -> tuple[str, str]:
    """The word and the sentence. What a queue has done counts more than the answer to the publisher."""
    if waiting:
        first, more = waiting[0], f", and {len(waiting) - 1} more were found" if waiting[1:] else ""
        return "waiting", f"It {first['text']} in {_describe_place(first)}{more}."
    facts = [each for each in events if each["event"] not in ("confirmed", "nacked")] or events
    if not facts:
        return "not_recorded", NOT_RECORDED
    last = facts[-1]
    if events[-1]["event"] == "published":
        why = "It may be on its way, or in a transaction that was not committed."
        return "seen", f"It was published to {_describe_place(last)}, and nothing more is recorded. {why}"
    if last["event"] in DROP_EVENTS:
        verb = "left" if last["details"].get("dead_lettered") else "ended at"
        return "left", f"It {verb} {_describe_place(last)}: {last['text']}."
    return "seen", f"It was last seen at {_describe_place(last)}: {last['text']}."


def caveats_of(coverage: Row, *, is_truncated: bool) -> list[str]:
    caveats = [UNTRACED_CAVEAT]
    if silent := coverage["silent_nodes"]:
        caveats.append(f"No answer came from {', '.join(silent)}. What only they have seen is missing.")
    if count := coverage["unsearched_count"]:
        caveats.append(
            f"Not all messages were searched in {_list_first_places(coverage['unsearched'], count)}. "
            "`warren browse QUEUE --known-as ID` searches a whole queue."
        )
    if count := coverage["gap_count"]:
        skipped = sum([gap["skipped"] for gap in coverage["gaps"]])
        caveats.append(
            f"The records have gaps at {_list_first_places(coverage['gaps'], count)}: "
            + (f"{skipped:,} messages were only counted." if skipped else "older ones have made room.")
        )
    if is_truncated:
        caveats.append("More messages have this id than are shown.")
    return caveats


def _list_first_places(places: list[Row], count: int) -> str:
    return ", ".join(map(_describe_place, places[:3])) + (f" and {count - 3:,} more" if count > 3 else "")


def _describe_place(row: Row) -> str:
    name = f"exchange '{row['exchange']}'" if row["queue"] is None else f"queue '{row['queue']}'"
    return f"{name} of vhost '{row['vhost']}'"
