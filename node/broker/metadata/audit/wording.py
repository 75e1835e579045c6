"""Audit records in words, for the log and the API. Nothing here is stored."""

from typing import Final

from node.broker.metadata.audit.trail import Record

_CLIENT_FIELD_FORMATS: Final = {"protocol": "{}", "address": "from {}", "connection": "as {!r}"}
_KINDS_WITH_OWN_VERB: Final = ("connection", "backup")
"""The texts of these kinds go on after the name of the user."""


def sentence(record: Record) -> str:
    """What has happened, without who has done it."""
    kind, action, count = record["kind"].replace("_", " "), record.get("action"), record.get("count", 1)
    place = (
        f" in vhost {record['vhost']!r}"
        if "vhost" in record and not kind.startswith(("vhost", "firehose"))
        else ""
    )
    if "text" in record:
        text: str = record["text"]
    elif "until_ms" in record:
        kind = "temporary " * record.get("is_temporary", False) + kind
        last = f"; the last is {record['name']!r}{place}" if "name" in record else ""
        text = f"{kind}: {action} {count} more times, too often for a record of each{last}"
    elif "name" not in record:
        text = f"{count} of the kind {kind}{place}: {action}"
    else:
        text = f"{_subject(kind, record)}{place}: {action}"
    return text + _count_and_cause_text(record)


def log_line(record: Record, request: str = "") -> str:
    """`request`: the words of the request, if it has any."""
    text = request + _count_and_cause_text(record) if request else sentence(record)
    origin = " ".join(
        [form.format(record[field]) for field, form in _CLIENT_FIELD_FORMATS.items() if field in record]
    )
    where = f" [{origin}]" if origin else ""
    if "user" not in record:
        return f"the broker made a change: {text}"
    verb = "" if "text" in record and record.get("kind") in _KINDS_WITH_OWN_VERB else "requested a change: "
    return f"user {record['user']!r} {verb}{text}{where}"


def _subject(kind: str, record: Record) -> str:
    view, name = record.get("after") or record.get("before") or {}, record["name"]
    if "source" in view:
        ends = f"exchange {view['source']!r} to {view['destination_type']} {name!r}"
        return f"binding from {ends} with the key {view['routing_key']!r}"
    if kind == "firehose":
        return f"firehose of vhost {name!r}"
    if kind.endswith("permission"):
        return f"{kind} of user {name!r}"
    component = view.get("component")
    return f"{component if component and component != record['kind'] else kind} {name!r}"


def _count_and_cause_text(record: Record) -> str:
    count = record.get("messages")
    messages = "" if count is None else f", with {count} message{'s' * (count != 1)}"
    return messages + (f" ({record['cause']})" if "cause" in record else "")
