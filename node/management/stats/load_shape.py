"""Finds how the messages of this process are spread over queues and publishers. That decides what can relieve it."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from itertools import accumulate
from typing import Final, NamedTuple

from node.management.view.node import NodeView
from node.session.channels.session import SessionWithChannels
from node.session.clients.client import ClientSession
from node.session.monitoring.counters import Traffic
from node.system.cooperative import yield_if_due

SURVEY_S: Final = 10
"""Twice the time by which the counters of queues can lag."""
BULK_SHARE: Final = 0.8
"""The queues or publishers that count are the busiest ones, which together have this share of the messages."""


class LoadShape(NamedTuple):
    """Rates are messages a second. A message counts once when it enters a queue, and once when it leaves.

    Args:
        rate: of the process's clients, and of the queues that it leads.
        client_rate: the part of its own clients.
        busiest_uid, busiest_rate: of the busiest queue.
        publishers: how many connections publish the bulk of the messages.
        target_queues: how many queues get the bulk of these messages.
    """

    rate: float
    client_rate: float
    busiest_uid: int
    busiest_rate: float
    publishers: int
    target_queues: int


class _Counts(NamedTuple):
    """Totals at one time. The first three are by uid, and `by_publisher` is by session."""

    at_s: float
    of_clients: dict[int, int]
    published: dict[int, int]
    of_led_queues: dict[int, int]
    by_publisher: dict[int, int]
    all_of_clients: int
    all_published: int


async def survey_load(
    view: NodeView, wait: Callable[[float], Awaitable[None]], now_s: Callable[[], float]
) -> LoadShape:
    """Compare the counters before and after `SURVEY_S`. So the path of a message does no work for this."""
    before = await _count(view, now_s())
    await wait(SURVEY_S)
    after = await _count(view, now_s())
    seconds = after.at_s - before.at_s
    of_clients = await _growth(before.of_clients, after.of_clients)
    by_queue = await _growth(before.of_led_queues, after.of_led_queues)
    for uid, count in of_clients.items():
        by_queue[uid] = max(count, by_queue.get(uid, 0))
        await yield_if_due()
    by_publisher = await _growth(before.by_publisher, after.by_publisher)
    publishers = _count_bulk(by_publisher.values())
    # MQTT has no counter for each publisher, and some of its messages pass no queue.
    if 2 * sum(by_publisher.values()) < after.all_published - before.all_published:
        publishers = view.clients.connection_count
    client_count = max(sum(of_clients.values()), after.all_of_clients - before.all_of_clients)
    busiest_uid = max(by_queue, key=by_queue.__getitem__, default=0)
    return LoadShape(
        rate=max(sum(by_queue.values()), client_count) / seconds,
        client_rate=client_count / seconds,
        busiest_uid=busiest_uid,
        busiest_rate=by_queue.get(busiest_uid, 0) / seconds,
        publishers=publishers,
        target_queues=_count_bulk((await _growth(before.published, after.published)).values()),
    )


async def _count(view: NodeView, now_s: float) -> _Counts:
    counters = view.clients.counters
    vhosts = counters.vhosts.values()
    led: dict[int, int] = {}
    for machine in view.led_machines().values():
        led |= await _read(machine.stored_queues(), lambda queue: queue.books.received + queue.books.acked)
    return _Counts(
        at_s=now_s,
        all_of_clients=sum(map(_messages_of, vhosts)),
        all_published=sum([each.publish for each in vhosts]),
        of_led_queues=led,
        of_clients=await _read(counters.queues, _messages_of),
        published=await _read(counters.queues, lambda traffic: traffic.publish),
        by_publisher=await _read({each.id: each for each in view.clients.sessions()}, _published_by),
    )


async def _read[T](items: Mapping[int, T], count_of: Callable[[T], int]) -> dict[int, int]:
    """Leaves out what has never had a message, and what goes meanwhile."""
    counts = {}
    for key in list(items):
        if key in items and (count := count_of(items[key])):
            counts[key] = count
        await yield_if_due()
    return counts


async def _growth(before: Mapping[int, int], after: Mapping[int, int]) -> dict[int, int]:
    """What is new does not count, because a queue that has moved here brings its totals along."""
    growth = {}
    for key, count in after.items():
        if count > before.get(key, count):
            growth[key] = count - before[key]
        await yield_if_due()
    return growth


def _messages_of(traffic: Traffic) -> int:
    return traffic.publish + traffic.deliver + traffic.deliver_no_ack + traffic.get + traffic.get_no_ack


def _published_by(session: ClientSession) -> int:
    if not isinstance(session, SessionWithChannels):
        return 0
    return sum([channel.traffic.publish for channel in session.channels.values()])


def _count_bulk(counts: Iterable[int]) -> int:
    """How many of the largest counts make up `BULK_SHARE` of all."""
    ordered = sorted(counts, reverse=True)
    bulk = BULK_SHARE * sum(ordered)
    return next((number for number, total in enumerate(accumulate(ordered), 1) if total >= bulk), 0)
