"""The metrics of links. Only its owner exports a link, so sums over all nodes are correct."""

from collections import Counter
from collections.abc import AsyncIterator, Collection
from typing import Final

from node.links.interfaces import State
from node.links.manager import LinkManager
from node.management.interfaces import Metric
from node.management.link_alarm import is_stalled
from node.management.metrics.queues import BATCH_LINES, LABEL_ESCAPES
from node.system.cooperative import yield_if_due

LINK_LABELS: Final = {"vhost": "vhost", "type": "type", "parameter": "parameter", "link": "name"}
_COLUMNS: Final = (
    ("state", "gauge", "1, with the state of the link as a label.", "state"),
    ("forwarded_total", "counter", "Messages that the destination has confirmed.", "forwarded"),
    ("doubtful_total", "counter", "Forwarded messages that may have arrived twice.", "doubtful"),
    (
        "dropped_total",
        "counter",
        "Messages that an MQTT bridge has given up, or a stream has dropped unread.",
        "dropped",
    ),
    ("lag_messages", "gauge", "Messages that wait at the source, or are under way.", "lag"),
    (
        "stalled_seconds",
        "gauge",
        "For how long the link has carried nothing although it should.",
        "stalled_s",
    ),
)
"""Name, type, help, and the field of a link's row."""


def totals(manager: LinkManager) -> list[Metric]:
    """They name no link, because /metrics needs no login."""
    rows = list(manager.rows())
    states = Counter([row["state"] for row in rows])
    by_state = [({"state": str(state)}, float(states[state])) for state in (*State, "paused")]
    lag = sum([row["lag"] or 0 for row in rows])
    return [
        Metric("links", "Links that this node owns, by state.", "gauge", by_state),
        Metric.gauge("links_stalled", "Links that raise the alarm link_stalled.", sum(map(is_stalled, rows))),
        Metric.gauge("links_lag_messages", "Messages that wait for the links of this node.", lag),
    ]


async def lines(manager: LinkManager, vhosts: Collection[str] | None) -> AsyncIterator[bytes]:
    """The exposition text for each link that this process owns in `vhosts` (None: all)."""
    labelled = [
        (
            ",".join(
                [f'{label}="{row[field].translate(LABEL_ESCAPES)}"' for label, field in LINK_LABELS.items()]
            ),
            row,
        )
        for row in manager.rows()
        if vhosts is None or row["vhost"] in vhosts
    ]
    for suffix, kind, text, field in _COLUMNS:
        name = f"warren_link_{suffix}"
        yield f"# HELP {name} {text}\n# TYPE {name} {kind}\n".encode()
        for start in range(0, len(labelled), BATCH_LINES):
            part = labelled[start : start + BATCH_LINES]
            samples = [_sample(name, labels, row[field]) for labels, row in part]
            yield "".join(samples).encode(errors="replace")
            await yield_if_due()


def _sample(name: str, labels: str, value: str | float | None) -> str:
    if isinstance(value, str):
        return f'{name}{{{labels},state="{value}"}} 1\n'
    return "" if value is None else f"{name}{{{labels}}} {value}\n"
