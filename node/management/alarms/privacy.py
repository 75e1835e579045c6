"""Renders alarms for a reader, without what they say about virtual hosts that the reader may not enter."""

from collections.abc import Collection, Sequence
from typing import Any

from node.management.alarms import legacy
from node.management.finding import Subject, Text
from node.management.queries import read_row


def with_visible_alarms(row: dict[str, Any], vhosts: Collection[str] | None) -> dict[str, Any]:
    """The status or the row of a node, for a reader of these virtual hosts. None: of all. Nobody gets `subjects`."""
    alarms = [dict(alarm) for alarm in row.get("alarms", ())]
    for each in alarms:
        subjects = each.pop("subjects", None)
        if vhosts is not None:
            each["text"] = read_text(each["text"], subjects).render(vhosts)
    return row | {"alarms": alarms} if alarms else row


def read_text(full: str, subjects: Sequence[Sequence[Any]] | None) -> Text:
    """A text that may have come as JSON. One from an older release lacks its `subjects`."""
    if subjects is None:
        return legacy.parse_text(full)
    rows = [read_row(Subject, each) for each in subjects]
    return Text(full, tuple([each._replace(start=int(each.start), end=int(each.end)) for each in rows]))
