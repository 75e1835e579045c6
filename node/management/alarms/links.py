"""The alarm about links that carry nothing although they should. It is a warning: queues and clients go on."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from node.management.finding import Finding, mention

STALLED_S_MAX: Final = 60
"""Longer than a failover, or the restart of another broker, with the backoff after it."""


def is_stalled(row: Mapping[str, Any]) -> bool:
    """`row`: as in `/api/links`."""
    return row["state"] != "paused" and (row["stalled_s"] or 0) >= STALLED_S_MAX


def check_links(rows: Iterable[Mapping[str, Any]]) -> Finding | None:
    """None: no link is stalled."""
    stalled = list(filter(is_stalled, rows))
    if not stalled:
        return None
    first = min(stalled, key=lambda row: (row["vhost"], row["name"]))
    others = f", like {len(stalled) - 1} more" if len(stalled) > 1 else ""
    vhost, name, reason = first["vhost"], first["name"], first["reason"] or "messages wait at its source"
    stall = f" has carried nothing for over {STALLED_S_MAX} s{others}"
    phrase = f"the link {name!r} of vhost {vhost!r}{stall} ({reason})"
    problem = mention("link", phrase, vhost=vhost, name=name, public=stall)
    return Finding(problem + ":", "see `warren links`, then remove the cause or pause the link")
