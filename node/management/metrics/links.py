"""The metrics of links. Only its owner exports a link, so sums over all nodes are correct."""

from collections import Counter
from collections.abc import Collection
from operator import itemgetter
from typing import Final

from node.links.interfaces import State
from node.links.manager import LinkManager
from node.management.alarms.links import is_stalled
from node.management.interfaces import Metric, samples_by_label
from node.management.metrics.exposition import Column, Parts, label, series
from node.session.clients.client import Row

LINK_LABELS: Final = {"vhost": "vhost", "type": "type", "parameter": "parameter", "link": "name"}
_STATE_COLUMN: Final = Column[Row]("state", "1, with the state of the link as a label.", lambda _: 1)
_COLUMNS: Final[tuple[Column[Row], ...]] = (
    Column(
        "forwarded_total", "Messages that the destination has confirmed.", itemgetter("forwarded"), "counter"
    ),
    Column(
        "doubtful_total", "Forwarded messages that may have arrived twice.", itemgetter("doubtful"), "counter"
    ),
    Column(
        "dropped_total",
        "Messages that an MQTT bridge has given up, or a stream has dropped unread.",
        itemgetter("dropped"),
        "counter",
    ),
    Column("lag_messages", "Messages that wait at the source, or are under way.", itemgetter("lag")),
    Column(
        "stalled_seconds",
        "For how long the link has carried nothing although it should.",
        itemgetter("stalled_s"),
    ),
)


def totals(manager: LinkManager) -> list[Metric]:
    """They name no link, because /metrics needs no login."""
    rows = list(manager.rows())
    states = Counter([row["state"] for row in rows])
    by_state = samples_by_label("state", {state: states[state] for state in (*State, "paused")})
    lag = sum([row["lag"] or 0 for row in rows])
    return [
        Metric.gauge("links", "Links that this node owns, by state.", by_state),
        Metric.gauge("links_stalled", "Links that raise the alarm link_stalled.", sum(map(is_stalled, rows))),
        Metric.gauge("links_lag_messages", "Messages that wait for the links of this node.", lag),
    ]


async def per_link_series(manager: LinkManager, vhosts: Collection[str] | None) -> Parts:
    """The series of each link that this process owns in `vhosts` (None: all)."""
    rows = [
        (",".join([label(name, row[field]) for name, field in LINK_LABELS.items()]), row)
        for row in manager.rows()
        if vhosts is None or row["vhost"] in vhosts
    ]
    with_state = [(f"{labels},{label('state', row['state'])}", row) for labels, row in rows]
    yield series("warren_link_", [_STATE_COLUMN], with_state)
    yield series("warren_link_", _COLUMNS, rows)
