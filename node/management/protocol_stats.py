"""The table of what client protocols add to the metrics of a node. Their resources register themselves."""

from collections.abc import Callable
from typing import Final, NamedTuple

from node.management.administration import Administration
from node.management.interfaces import Metric
from node.management.mqtt import queries
from node.management.mqtt.metrics import metrics, overview
from node.management.queries import Queries
from node.management.view.node import NodeView


class ProtocolStats(NamedTuple):
    """A protocol needs a row only for what it has beyond connections and consumers.

    Args:
        overview: its fields of `/api/overview`, given the protocols of the open ports.
        serve: connects its queries to their handlers, given the names of connections.
    """

    metrics: Callable[[NodeView], list[Metric]]
    overview: Callable[[NodeView, list[str]], dict[str, object]]
    serve: Callable[[Queries, NodeView, Administration, Callable[[int], str]], None]


PROTOCOL_STATS: Final = (ProtocolStats(metrics, overview, queries.register_queries),)
