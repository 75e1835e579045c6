"""Connects the queries that need the whole node to their handlers. The status and the statistics serve their own."""

from collections.abc import Callable
from functools import partial

from node.management import queue_moves, recovery, standbys
from node.management.api.request import ManagedNode
from node.management.api.resources.messages.arrivals import ForwardingCounts, answer_forwarding_counts
from node.management.api.resources.messages.keys import ShardKeys, answer_keys
from node.management.api.resources.messages.moved_ids import TranslateIds, answer_translation
from node.management.api.resources.messages.remote_search import MessageSearch, answer_search
from node.management.api.resources.messages.trace.queries import (
    FindMessage,
    RecentLosses,
    answer_find,
    answer_losses,
)
from node.management.audit_search import AuditPages, answer_pages
from node.management.links import LinksBehind, ListLinks, answer_links_behind
from node.management.memory_holders import MemoryHolders, MemoryUse
from node.management.metrics.endpoints import Scrape, ScrapeHandlers
from node.management.protocol_stats import PROTOCOL_STATS
from node.management.stats.stream_clients import StreamClients, answer_stream_clients
from node.management.tap_queries import ReadTap, answer_tap


def serve_queries(
    managed: ManagedNode, wake: Callable[[], None], holders: MemoryHolders | None = None
) -> None:
    """`wake` makes the driver take a turn."""
    queries, core = managed.queries, managed.core
    queries.serve(MessageSearch, partial(answer_search, core))
    queries.serve(TranslateIds, partial(answer_translation, core))
    queries.serve(ForwardingCounts, partial(answer_forwarding_counts, core))
    queries.serve(ShardKeys, partial(answer_keys, core))
    queries.serve(AuditPages, partial(answer_pages, core, managed.changes))
    queries.serve(FindMessage, partial(answer_find, core))
    queries.serve(RecentLosses, partial(answer_losses, core))
    queries.serve(ReadTap, partial(answer_tap, core))
    queries.serve(StreamClients, partial(answer_stream_clients, managed.stats.local))
    queries.serve(Scrape, ScrapeHandlers(managed.status, managed).answer)
    if (links := managed.links) is not None:
        queries.serve(ListLinks, lambda _query: links.rows())
    queries.serve(LinksBehind, partial(answer_links_behind, core, links))
    queue_moves.register_queries(queries, core)
    recovery.register_queries(queries, core, wake)
    standbys.register_queries(queries, core)
    for protocol in PROTOCOL_STATS:
        protocol.serve(queries, core, managed.changes, managed.stats.local.name_of)
    queries.serve(MemoryUse, (holders or MemoryHolders(core)).answer)
