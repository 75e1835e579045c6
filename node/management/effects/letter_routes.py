"""Routes dead letters that do not exist yet, as their forwarder would under proposed settings. Nothing is sent."""

from collections import Counter
from collections.abc import AsyncIterator, Iterable, Mapping
from time import monotonic
from typing import Any, Final, NamedTuple

from cluster.interfaces import LostEntry, RepairPending
from node.broker.events import is_event_exchange
from node.broker.exchanges.routable import DecodedMessage
from node.broker.metadata.records import QueueRecord
from node.broker.queues.commands.due_time import due_ms
from node.broker.queues.commands.hollow import find_all
from node.broker.queues.death_headers import is_cycle
from node.broker.queues.sampling import first_to_go
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.management.queries import SILENCE_S_MAX
from node.management.stats.cluster import ClusterStats
from node.management.stats.shard_queries import ShardQuery
from node.management.view.node import NodeView
from node.message.records import Record, read_truncated
from node.session.forwarding.dead_letter_routing import Arrival, Death, address_letter
from node.session.publishing.topic_routes import TOPIC_EXCHANGE
from node.system.cooperative import yield_if_due

LETTERS_MAX = 10_000
"""Of a queue's messages, so many that would go first are read."""
READ_S_MAX: Final = 5.0
"""For all queues that one replica is asked about."""

Alternates = Mapping[str, str | None]
"""By the name of an exchange, the alternate exchange that it would have in place of its present one."""


class Doomed(NamedTuple):
    """Which ready messages of a queue a new limit would remove. Without a bound, it concerns only later messages.

    Args:
        messages, size_bytes: the first to go, until so many have gone, or so many bytes.
        age_ms_min: those whose time to live has begun so long ago. -1: none.
        failures_max: those that have failed more often. -1: none.
    """

    reason: int
    messages: int = 0
    size_bytes: int = 0
    age_ms_min: int = -1
    failures_max: int = -1

    @property
    def is_present(self) -> bool:
        return self != Doomed(self.reason)


class Route(NamedTuple):
    """Where a dead letter goes.

    Args:
        targets: the uids of its queues.
        is_cycle: it would also go to a queue in which it has died before.
        has_subscribers: it reaches `amq.topic`, and so any MQTT clients that subscribe to its topic.
    """

    targets: tuple[int, ...] = ()
    is_cycle: bool = False
    has_subscribers: bool = False


class Routed(NamedTuple):
    """So many letters take one route. `size_bytes` are those of all their bodies."""

    route: Route
    messages: int
    size_bytes: int


class RouteLetters(ShardQuery, about="route_letters"):
    """`cases` have a number, a queue's shard and uid, its proposed dead letter exchange and key, and a `Doomed`.

    A row has the number of a case, a `Route`, and the rest of a `Routed`. `alternates` are by virtual host.
    """

    cases: list[tuple[int, int, int, str, str | None, tuple[int, int, int, int, int]]]
    alternates: dict[str, dict[str, str | None]]


def route_letter(
    view: NodeView, vhost: str, death: Death, message: Record, arrival: Arrival, *, alternates: Alternates
) -> tuple[Route, bool]:
    """Also returns whether the route depends on more than the routing keys."""
    keys, properties = address_letter(death, message, arrival)
    if is_event_exchange(vhost, death.exchange):
        return Route(), False
    routable = DecodedMessage(properties, view.random_bytes)
    queues, has_subscribers = view.metadata.topology.route_via(
        vhost, death.exchange, keys, routable, TOPIC_EXCHANGE, alternates=alternates
    )
    targets = tuple([each.uid for each in queues if not is_cycle(each.name, properties)])
    return Route(targets, len(targets) < len(queues), has_subscribers), routable.was_inspected


async def route_doomed(
    stats: ClusterStats,
    cases: Iterable[tuple[QueueRecord, Doomed]],
    alternates: dict[str, dict[str, str | None]],
) -> dict[tuple[int, Doomed], list[Routed]]:
    """By the uid of a queue, whose record has the proposed settings. What no replica could read is left out."""
    listed = list(cases)
    by_shard: dict[int, list[Any]] = {}
    for number, (queue, doomed) in enumerate(listed):
        exchange, key = queue.settings.dead_letter_route
        by_shard.setdefault(queue.group, []).append((number, queue.group, queue.uid, exchange, key, doomed))
    rows, _ = await stats.query_shards(
        by_shard,
        lambda shards: RouteLetters(shards, [case for each in shards for case in by_shard[each]], alternates),
    )
    routed: dict[tuple[int, Doomed], list[Routed]] = {}
    for number, (targets, *flags), messages, size_bytes in rows:
        queue, doomed = listed[number]
        routed.setdefault((queue.uid, doomed), []).append(
            Routed(Route(tuple(targets), *flags), messages, size_bytes)
        )
    return routed


async def answer_routes(view: NodeView, query: RouteLetters) -> AsyncIterator[list[Any]]:
    yield [[group for group in query.shards if group in view.shards]]
    began_s = sent_s = monotonic()
    for number, group, uid, exchange, key, numbers in query.cases:
        record, doomed = view.metadata.topology.queue_by_uid(uid), Doomed(*numbers)
        if record is None or monotonic() - began_s >= READ_S_MAX:
            continue
        death = Death(record.name, DeathReason(doomed.reason), view.cluster_ms(), exchange, key)
        alternates, counts, sizes = query.alternates.get(record.vhost, {}), Counter[Route](), Counter[Route]()
        async for message, arrival, body_bytes in _read_doomed(view, group, uid, doomed):
            route, _ = route_letter(view, record.vhost, death, message, arrival, alternates=alternates)
            counts[route] += 1
            sizes[route] += body_bytes
            if monotonic() - began_s >= READ_S_MAX:
                break
            if monotonic() - sent_s >= SILENCE_S_MAX:
                yield []
                sent_s = monotonic()
        yield [[number, route, count, sizes[route]] for route, count in counts.items()]


async def _read_doomed(
    view: NodeView, group: int, uid: int, doomed: Doomed
) -> AsyncIterator[tuple[Record, Arrival, int]]:
    """Each without its body, but with the size of that."""
    queue = view.shards[group].stored_queues().get(uid) if group in view.shards else None
    if queue is None:
        return
    is_by_length = doomed.reason == DeathReason.MAXLEN
    count = size_bytes = 0
    entry, now_ms = None, view.log_time(group)
    for index, command_offset, first, messages, failures in first_to_go(queue, LETTERS_MAX):
        await yield_if_due()
        if failures <= doomed.failures_max:
            continue
        try:
            entry = (
                entry if entry is not None and entry.index == index else await view.read_entry(group, index)
            )
        except KeyError, LostEntry, RepairPending:
            continue  # its messages have just left, or cannot be read
        for _, found in find_all(entry.data, command_offset, first, messages):
            if not found.data:
                continue
            offset, arrival = found.offset, Arrival.of_command(found.data, found.command_offset)
            for record in range(found.first_record, found.first_record + found.messages):
                if is_by_length and count >= doomed.messages and size_bytes >= doomed.size_bytes:
                    return
                message, body_bytes, offset = read_truncated(found.data, offset, 0)
                count, size_bytes = count + 1, size_bytes + body_bytes
                age_ms = now_ms - due_ms(found.data, found.command_offset, record, entry.ts)
                if doomed.reason != DeathReason.EXPIRED or age_ms >= doomed.age_ms_min:
                    yield message, arrival, body_bytes
                await yield_if_due()
