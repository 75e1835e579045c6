"""Sends the wills that are due in a shard, by the rules of outbox_sender.py.

The retained store too takes each number once. A will that waits for room stays in the outbox, and others pass it.
During an alarm, CONNECT charges such a will (`charges.WAITING_WILL`), which bounds the outbox.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple

from node.broker.effects import Rejection
from node.broker.queues import commands
from node.broker.queues.commands.special_ids import WILL_SOURCE_BITS
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.retained import date_of
from node.broker.queues.mqtt.wills import ClientKey, DueWill, WillOutbox
from node.broker.topics.subscriptions import session_queue_name
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import (
    EXCHANGE,
    amqp_properties_of,
    pack_records,
    unpack_stored,
    user_of_will,
)
from node.protocols.mqtt.session.pages import pages
from node.protocols.mqtt.session.publishing.tapping import show_to_taps
from node.protocols.mqtt.session.retained import store_command
from node.protocols.mqtt.session.service import MqttService
from node.session.access.access_control import publish_error, reserved_topic_error
from node.session.access.token_scopes import Identity
from node.session.flow_control.charges import FANOUT
from node.session.forwarding.outbox_sender import enqueue
from node.session.interfaces import RequestRefused
from node.session.monitoring.firehose import Client
from node.session.pending_requests import Script, Task
from node.session.publishing.route_cache import RoutePlan
from node.session.publishing.router import QueueMoving, TopicPlans

BATCH_WILLS_MAX: Final = 128
"""Wills of a shard in flight. When a node dies, those of all its clients are due at once."""
BATCH_BYTES_MAX: Final = 128 << 10
"""The same in bytes. Each is copied several times on its way, and a node may lead all shards."""
BATCH_TARGETS_MAX: Final = 16_384
"""The queues that the wills of a batch may reach together. The last will may exceed that."""
RETRY_MS: Final = 100

Admit = Callable[[int, int], bool]
"""Gets one of the queues of a will, and charges the bytes that it takes in all. False: it must wait for room."""


class _Will(NamedTuple):
    number: int
    vhost: str
    client_id: str
    header: Header
    payload: bytes
    heard_ts: int = 0


class _Batch(NamedTuple):
    """Of the wills up to `last_number`, those that are not `done` wait for room."""

    last_number: int
    done: list[int]


def send_wills(task: Task, service: MqttService, shard: int, outbox: WillOutbox, admit: Admit) -> Script:
    """Send the first batch of them. If some must wait for room, send the later ones past these until there is room."""
    paused: set[ClientKey] = set()
    seen, routes_version = 0, _routes_version(service)
    while True:
        due = next(
            pages(outbox.after(seen), lambda will: len(will.record), BATCH_WILLS_MAX, BATCH_BYTES_MAX), []
        )
        if not due:
            yield from task.sleep(RETRY_MS)
            if routes_version != _routes_version(service):
                return  # those that wait may have fewer targets now
        else:
            low = outbox.due[0].number
            batch = yield from _publish(task, service, (shard, low), due, admit, paused=paused)
            if batch is None:
                yield from task.sleep(RETRY_MS)
                return
            seen = batch.last_number
            if batch.done:
                yield from task.ask(shard, partial(_done_commands, batch.done, low))
        if not paused or service.context.memory.has_room(FANOUT):
            return


def is_costly(service: MqttService, vhost: str, client_id: str, header: Header) -> bool:
    """Whether such a will needs room. While one of its queues is moving, it may."""
    plans = TopicPlans(service.context.router, vhost, is_local=True, may_be_held=False)
    plan = _plan(service, plans, _Will(0, vhost, client_id, header, b""))
    return plan is None or plan.is_costly


def _routes_version(service: MqttService) -> int:
    return service.node.metadata.routes_version + service.context.topics.version


def _done_commands(numbers: list[int], low: int, request_id: int) -> commands.Parts:
    parts: commands.Parts = ()
    for first, last in commands.merge_ranges([(number, number) for number in numbers]):
        parts += mqtt_commands.wills_done(last, first_number=first if first > low else 0)
    return parts + commands.sync_point(request_id)


def _publish(
    task: Task,
    service: MqttService,
    source: tuple[int, int],
    due: list[DueWill],
    admit: Admit,
    *,
    paused: set[ClientKey],
) -> Generator[None, Any, _Batch | None]:
    """None: send them again, as to a queue that has moved. A full queue refuses a will as it would any message.

    `paused` gets the clients whose wills wait for room. Their later wills wait too, and so do all later costly ones.
    """
    yield from task.barrier()
    wills = {will.number: will for will in _decoded(service, due)}
    if not all(service.is_ready(service.shard_of(will.vhost)) for will in wills.values()):
        return None
    wills |= yield from _store_retained(task, service, source[0], wills.values())
    done: list[int] = []
    last_number = sent = awaited = targets = 0
    has_moved = False
    for number, vhost, _, client_id, _ in due:
        if targets >= BATCH_TARGETS_MAX:
            break
        last_number = number
        if (vhost, client_id) in paused:
            continue
        if (will := wills.get(number)) is not None:
            plans = TopicPlans(service.context.router, will.vhost, is_local=True, may_be_held=False)
            if (plan := _plan(service, plans, will)) is None:
                has_moved = True
                break
            targets += len(plan.uids)
            if plan.is_costly and (paused or not admit(min(plan.uids), plan.run_bytes)):
                paused.add((vhost, client_id))
                continue
            plans.count(will.header.topic, plan, 1)
            awaited += _route(task, service, plan, will, source=source)
            sent += 1
        done.append(number)
    for _ in range(awaited):
        has_moved |= (yield) is Rejection.MOVED
    if has_moved:
        return None
    service.counters.wills += sent
    return _Batch(last_number, done)


def _store_retained(
    task: Task, service: MqttService, shard: int, wills: Iterable[_Will]
) -> Generator[None, Any, dict[int, _Will]]:
    """Also those that will wait for room, because the store takes the numbers only in their order.

    Returns those that have met a newer message. They lose their retain flag, or a bridge would retain them elsewhere.
    """
    by_store: dict[int, list[_Will]] = {}
    for will in wills:
        if will.header.retain:
            by_store.setdefault(service.shard_of(will.vhost), []).append(will)
    late: dict[int, _Will] = {}
    for store, retained in by_store.items():
        for will in retained:
            messages, date = [(will.header, will.payload)], date_of(will.client_id, will.heard_ts)
            command = store_command(
                service, task.request(store), will.vhost, messages, (shard, will.number), date=date
            )
            service.node.submit(store, command)
        for will in retained:
            if (yield) is Rejection.TAKEN_OVER:
                late[will.number] = will._replace(header=will.header._replace(retain=False))
    return late


def _decoded(service: MqttService, due: list[DueWill]) -> Iterator[_Will]:
    node = service.node
    for number, uid, record, client_id, (heard_ts, lost_node) in due:
        if (vhost := node.metadata.vhosts.name_of(uid)) is not None:
            ((header, (payload,)),) = unpack_stored(record, 0, 1)
            topic, user = header.topic, user_of_will(record)
            error = (
                publish_error(node, Identity(user), vhost, topic, client_id)
                if user
                else reserved_topic_error(topic)
            )
            if error is not None:
                text = f"MQTT client {client_id[:100]!r}: {error.text}"
                service.context.outputs.append(RequestRefused(0, text))
                continue
            published_ms = node.cluster_ms() if header.expiry_s >= 0 else 0
            if lost_node:
                heard_ts = service.silences.last_heard_ts(lost_node, heard_ts)
            yield _Will(
                number, vhost, client_id, header._replace(published_ms=published_ms), payload, heard_ts
            )


def _plan(service: MqttService, plans: TopicPlans, will: _Will) -> RoutePlan | None:
    """None: one of its queues is moving."""
    header, own = (
        will.header,
        service.node.metadata.topology.queue(will.vhost, session_queue_name(will.client_id)),
    )
    try:
        return plans.plan(header.topic, partial(amqp_properties_of, header), own.uid if own else 0)
    except QueueMoving:
        return None


def _route(task: Task, service: MqttService, plan: RoutePlan, will: _Will, *, source: tuple[int, int]) -> int:
    """`source` is the shard, and the lowest number that it has. Returns how many replies will come."""
    header, (shard, low) = will.header, source
    if service.context.taps.open:
        show_to_taps(service.context.taps, will.vhost, header, [will.payload])
    packed = pack_records(header, [will.payload])
    if will.vhost in service.context.firehose.vhosts:  # its connection is gone
        service.context.firehose.published(Client(will.vhost, "", 0, ""), EXCHANGE, plan, packed)
    options = commands.MessageOptions(
        ttl_ms=max(header.expiry_s * 1000, -1),
        source_uid=WILL_SOURCE_BITS | shard,
        source_low=low,
        source_seq=will.number,
    )
    return enqueue(task, plan, [packed], options)
