"""Renders alarms for a reader, without what they say about virtual hosts that the reader may not enter."""

from collections.abc import Collection, Sequence
from typing import Any, Final

from node.management.finding import Subject, Text
from node.management.queries import read_row

_NO_VHOST: Final = ""
"""Nobody may enter it."""
_HIDDEN_TEXT: Final = "(only administrators may read this)"


def with_visible_alarms(row: dict[str, Any], vhosts: Collection[str] | None) -> dict[str, Any]:
    """The status or the row of a node, for a reader of these virtual hosts. None: of all. Nobody gets `subjects`."""
    alarms = [dict(alarm) for alarm in row.get("alarms", ())]
    for each in alarms:
        subjects = each.pop("subjects", None)
        if vhosts is not None:
            each["text"] = read_text(each["text"], subjects).render(vhosts)
    return row | {"alarms": alarms} if alarms else row


def read_text(full: str, subjects: Sequence[Sequence[Any]] | None) -> Text:
    """A text that may have come as JSON. A note that release 1.1 has stored lacks `subjects`, so all is private."""
    if subjects is None:
        return Text(full, (Subject("text", _NO_VHOST, "", 0, len(full), _HIDDEN_TEXT),)) if full else Text()
    rows = [read_row(Subject, each) for each in subjects]
    return Text(full, tuple([each._replace(start=int(each.start), end=int(each.end)) for each in rows]))
