"""One pass over all queues, which finds those that lack what the checklist asks for."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, NamedTuple

from node.broker.argument_tables import decode_table
from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT
from node.broker.exchanges.routable import DecodedMessage
from node.broker.metadata.audit.facts import is_temporary
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import NEVER_REACHED_BYTES
from node.management.doctor.queue_advice import (
    CONSUMER_TIMEOUT,
    DEAD_LETTER_EXCHANGE,
    DELIVERY_LIMIT,
    MAX_AGE,
    commands_to_add,
    dead_letter_queue,
)
from node.message.properties import BasicProperties
from node.message.republish import SHOVEL_QUEUE_NAME
from node.system.cooperative import yield_if_due

POLICIES_MAX: Final = 10
"""That one finding recommends."""
_ROUTED_BY_KEY: Final = ("direct", "topic")

_Route = tuple[str, str | None, str | None]
"""A vhost, a dead letter exchange, and the routing key if the queue sets one."""


class _Likeness(NamedTuple):
    """Of queues that one policy can mend."""

    vhost: str
    policy: str | None
    lacking: tuple[str, ...]


@dataclass(slots=True)
class QueueSurvey:
    """By the key of a policy: the queues that need it, and the commands that give it to the first of them."""

    lacking: defaultdict[str, list[QueueRecord]] = field(default_factory=lambda: defaultdict(list))
    commands: dict[str, list[str]] = field(default_factory=dict)


async def survey_queues(
    metadata: MetadataMachine, vhosts: Iterable[str], *, has_consumer_timeout: bool
) -> QueueSurvey:
    """A queue that receives dead letters needs nothing: it keeps them, or is a part of a retry loop."""
    records: list[QueueRecord] = []
    routes: set[_Route] = set()
    keepers: set[int] = set()
    for vhost in vhosts:
        if (suggested := metadata.topology.queue(vhost, dead_letter_queue(metadata, vhost))) is not None:
            keepers.add(suggested.uid)
        for record in metadata.topology.queues(vhost):
            await yield_if_due()
            routes.add((vhost, *record.settings.dead_letter_route))
            if _is_checked(metadata, record):
                records.append(record)
    final_routes: dict[_Route, bool] = {}
    for route in routes:
        behind = await _queues_behind(metadata, *route)
        keepers.update(each.uid for each in behind)
        if behind:
            final_routes[route] = not any(each.settings.dead_letters for each in behind)
    survey, alike = QueueSurvey(), defaultdict[_Likeness, list[QueueRecord]](list)
    for record in records:
        await yield_if_due()
        if record.uid in keepers and not record.settings.is_stream:
            continue
        if keys := _lacking_keys(record, final_routes, has_consumer_timeout=has_consumer_timeout):
            alike[_Likeness(record.vhost, record.policy.name if record.policy else None, keys)].append(record)
        for key in keys:
            survey.lacking[key].append(record)
    survey.commands = {key: await _commands_for(metadata, key, alike) for key in survey.lacking}
    return survey


def _is_checked(metadata: MetadataMachine, record: QueueRecord) -> bool:
    """Temporary queues need nothing. Those of MQTT and of links must keep a message however often it comes back."""
    is_of_link = PURPOSE_ARGUMENT in record.arguments or SHOVEL_QUEUE_NAME.fullmatch(record.name) is not None
    return not (is_temporary(record) or is_of_link or metadata.subscribers.is_session_queue(record.uid))


async def _commands_for(
    metadata: MetadataMachine, key: str, alike: Mapping[_Likeness, list[QueueRecord]]
) -> list[str]:
    """A policy adds all that its queues lack, so it is the same in each of their findings."""
    commands: list[str] = []
    for likeness in islice((each for each in alike if key in each.lacking), POLICIES_MAX):
        await yield_if_due()
        commands += commands_to_add(metadata, alike[likeness], likeness.lacking)
    return list(dict.fromkeys(commands))


async def _queues_behind(
    metadata: MetadataMachine, vhost: str, exchange: str | None, key: str | None
) -> list[QueueRecord]:
    """The queues that dead letters can reach, unless each message names its own."""
    await yield_if_due()
    topology = metadata.topology
    if exchange is None or (not exchange and key is None):
        return []
    uids: set[int] = set()
    names, seen = [exchange], {exchange}
    for name in names:
        if (record := topology.exchange(vhost, name)) is None:
            continue
        if key is not None and record.type in _ROUTED_BY_KEY:
            routed = topology.route(vhost, name, key, DecodedMessage(BasicProperties(), bytes))
            uids.update([each.uid for each in routed or ()])
            continue
        further = {record.alternate} if record.alternate is not None else set()
        for binding in list(topology.bindings_from(vhost, name).values()):
            await yield_if_due()
            if isinstance(destination := binding.destination.record, QueueRecord):
                uids.add(destination.uid)
            else:
                further.add(destination.name)
        names += further - seen
        seen |= further
    return [queue for queue in map(topology.queue_by_uid, uids) if queue is not None]


def _lacking_keys(
    record: QueueRecord, final_routes: Mapping[_Route, bool], *, has_consumer_timeout: bool
) -> tuple[str, ...]:
    """`final_routes`: for each route that reaches a queue, whether dead letters stay there.

    `has_consumer_timeout`: the node has one for all queues.
    """
    settings = record.settings
    if settings.is_stream:
        return () if settings.max_age or 0 <= settings.bytes_max < NEVER_REACHED_BYTES else (MAX_AGE,)
    keys = [DEAD_LETTER_EXCHANGE, DELIVERY_LIMIT]
    if not has_consumer_timeout:
        keys.append(CONSUMER_TIMEOUT)
    if settings.dead_letters:
        # A letter that no client has rejected is dropped when it comes round to its queue again.
        would_wait = settings.keeps_dead_letters and settings.dead_letter_route != ("", None)
        if not final_routes.get((record.vhost, *settings.dead_letter_route), would_wait):
            keys.remove(DELIVERY_LIMIT)
    # A value that means "none", such as a delivery limit of -1, is a decision.
    given = decode_table(record.effective_arguments)
    return tuple([key for key in keys if given.get(f"x-{key}") is None])
