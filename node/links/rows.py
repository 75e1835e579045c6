"""A link as JSON values, for the HTTP API, the alarms and the metrics. Times are milliseconds since 1970."""

from typing import Any, Final

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import LinkProgress
from node.links.catalog import DesiredLink
from node.links.checkpointer import resume_point_in
from node.links.instance import Instance
from node.links.interfaces import State, Status
from node.links.permissions import has_unchecked_creator

Row = dict[str, Any]

PAUSED: Final = "paused"
NO_RECORD_REASON: Final = "it was stored before this cluster could run links: check it, and resume it"
RESTORED_REASON: Final = (
    "the cluster was restored, or promoted by force: make sure that the original is off, and resume it"
)


def link_row(
    metadata: MetadataMachine, desired: DesiredLink, node: str | None, seen: Instance | Status
) -> Row:
    """`seen`: the link on this node, or why there is none."""
    link, record, spec = desired.id, desired.record, desired.spec
    if isinstance(seen, Instance):
        status, unsaved, rate = seen.sample(), seen.unsaved, seen.rate
        state, reason = (
            (State.STOPPING if status.state is State.STOPPED else status.state).value,
            status.reason,
        )
    else:
        status, unsaved, rate = seen, LinkProgress(), 0.0
        state, reason = (
            (PAUSED, _why_paused(desired)) if desired.is_paused else (seen.state.value, seen.reason)
        )
    saved = metadata.links.progress(link[:3], link.type_and_name)
    place = resume_point_in(unsaved.checkpoint or saved.checkpoint)
    return {
        **link._asdict(),
        "node": node,
        "creator": None if record is None else record.creator,
        "unchecked_creator": record is not None and has_unchecked_creator(record, desired.uris),
        "state": state,
        "since": status.since_ms or None,
        "reason": reason,
        "last_error": status.last_error,
        "last_error_at": status.last_error_ms or None,
        "source": "" if spec is None else spec.source,
        "destination": "" if spec is None else spec.destination,
        "forwarded": saved.forwarded + unsaved.forwarded,
        "doubtful": saved.possible_duplicates + unsaved.possible_duplicates,
        "dropped": saved.dropped + unsaved.dropped,
        "pending": status.pending,
        "backlog": status.backlog,
        "lag": status.pending + (status.backlog or 0),
        "offset": None if place is None else place.offset,
        "rate": rate,
        "stalled_s": status.stalled_ms // 1000,
        "remaining": saved.remaining if unsaved.remaining is None else unsaved.remaining,
        "exactly_once": status.is_exactly_once,
        "details": {} if spec is None else dict(spec.details),
    }


def _why_paused(desired: DesiredLink) -> str:
    if desired.record is None:
        return desired.error or NO_RECORD_REASON
    return RESTORED_REASON if desired.record.is_restored else ""
