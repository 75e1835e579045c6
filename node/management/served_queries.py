"""Connects the queries that need the whole node to their handlers. The status and the statistics serve their own."""

from functools import partial

from node.management import queue_moves, recovery, standbys
from node.management.api.request import ManagedNode
from node.management.api.resources.messages.bounds import QueueEnd, answer_queue_end
from node.management.api.resources.messages.key_sample import SampleKeys, answer_sample
from node.management.api.resources.messages.keys import ShardKeys, answer_keys
from node.management.api.resources.messages.loads import NextNumber, answer_next_number
from node.management.api.resources.messages.move_queries import (
    MoveProgress,
    QueueRoom,
    answer_progress,
    answer_room,
)
from node.management.api.resources.messages.moved_ids import TranslateIds, answer_translation
from node.management.api.resources.messages.remote_search import MessageSearch, answer_search
from node.management.api.resources.messages.trace.queries import (
    FindMessage,
    RecentLosses,
    answer_find,
    answer_losses,
)
from node.management.audit_search import AuditPages, answer_pages
from node.management.bundle.files import Internals, answer_internals
from node.management.doctor.process_facts import Checkup, answer_checkup
from node.management.effects.letter_routes import RouteLetters, answer_routes
from node.management.held_deliveries import AckDelivery
from node.management.links import LinksBehind, ListLinks, answer_links_behind
from node.management.memory_holders import MemoryHolders, MemoryUse
from node.management.metrics.endpoints import Scrape, ScrapeHandlers
from node.management.protocol_stats import PROTOCOL_STATS
from node.management.stats.stream_clients import StreamClients, answer_stream_clients
from node.management.tap_queries import ReadTap, answer_tap


def serve_queries(managed: ManagedNode, holders: MemoryHolders | None = None) -> None:
    queries, view, actions = managed.queries, managed.view, managed.actions
    queries.serve(QueueEnd, partial(answer_queue_end, view))
    queries.serve(MessageSearch, partial(answer_search, view))
    queries.serve(TranslateIds, partial(answer_translation, view))
    queries.serve(MoveProgress, partial(answer_progress, view))
    queries.serve(QueueRoom, partial(answer_room, view))
    queries.serve(NextNumber, partial(answer_next_number, view))
    queries.serve(RouteLetters, partial(answer_routes, view))
    queries.serve(ShardKeys, partial(answer_keys, view))
    queries.serve(SampleKeys, partial(answer_sample, view))
    queries.serve(AuditPages, partial(answer_pages, view, managed.changes))
    queries.serve(FindMessage, partial(answer_find, view, actions))
    queries.serve(RecentLosses, partial(answer_losses, view))
    queries.serve(ReadTap, partial(answer_tap, view.node_name, actions))
    queries.serve(AckDelivery, managed.held_deliveries.answer_ack)
    queries.serve(StreamClients, partial(answer_stream_clients, managed.stats.local))
    queries.serve(Checkup, partial(answer_checkup, managed))
    queries.serve(Internals, partial(answer_internals, managed))
    queries.serve(Scrape, ScrapeHandlers(managed.status, managed).answer)
    if (links := managed.links) is not None:
        queries.serve(ListLinks, lambda _query: links.rows())
    queries.serve(LinksBehind, partial(answer_links_behind, managed.changes.run, links))
    queue_moves.register_queries(queries, view)
    recovery.register_queries(queries, view, actions)
    standbys.register_queries(queries, view, actions)
    for protocol in PROTOCOL_STATS:
        protocol.serve(queries, view, managed.changes, managed.stats.local.name_of)
    queries.serve(MemoryUse, (holders or MemoryHolders(view)).answer)
