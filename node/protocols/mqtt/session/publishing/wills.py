"""Sends the wills that are due in a shard, by the rules of outbox_sender.py.

The retained store too takes each number once.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple

from node.broker.effects import Rejection
from node.broker.queues import commands
from node.broker.queues.commands.special_ids import WILL_SOURCE_BITS
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.wills import DueWill
from node.broker.topics.subscriptions import session_queue_name
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import (
    EXCHANGE,
    amqp_properties_of,
    pack_records,
    unpack_records,
    user_of_will,
)
from node.protocols.mqtt.session.pages import pages
from node.protocols.mqtt.session.publishing.tapping import show_to_taps
from node.protocols.mqtt.session.retained import store_command
from node.protocols.mqtt.session.service import MqttService
from node.session.access.access_control import publish_error, reserved_topic_error
from node.session.access.token_scopes import Identity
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


def send_wills(task: Task, service: MqttService, shard: int, due: Iterable[DueWill], admit: Admit) -> Script:
    """Send the first batch of them. It ends when the shard has removed the batch, or when that must be sent again."""
    batch = next(pages(due, lambda will: len(will.record), BATCH_WILLS_MAX, BATCH_BYTES_MAX))
    if last_number := (yield from _publish(task, service, shard, batch, admit)):
        done = mqtt_commands.wills_done(last_number)
        yield from task.ask(shard, lambda request_id: done + commands.sync_point(request_id))
    else:
        yield from task.sleep(RETRY_MS)


def _publish(
    task: Task, service: MqttService, shard: int, due: list[DueWill], admit: Admit
) -> Generator[None, Any, int]:
    """Returns the number up to which they are done. 0: send them again, as to a queue that has moved.

    The batch ends where it has become costly. A full queue refuses a will as it would any message.
    """
    yield from task.barrier()
    wills = list(_decoded(service, due))
    if not all(service.is_ready(service.shard_of(will.vhost)) for will in wills):
        return 0
    retained = [will for will in wills if will.header.retain]
    for will in retained:
        store, source = service.shard_of(will.vhost), (shard, will.number)
        service.node.submit(
            store, store_command(service, task.request(store), will.vhost, [will[3:]], source)
        )
    for _ in retained:
        yield
    sent = awaited = targets = 0
    has_moved = False
    while sent < len(wills) and targets < BATCH_TARGETS_MAX:
        will = wills[sent]
        plans = TopicPlans(service.context.router, will.vhost, is_local=True)
        if (plan := _plan(service, plans, will)) is None:
            has_moved = True
            break
        if not plan.is_costly or admit(min(plan.uids), plan.run_bytes):
            plans.count(will.header.topic, plan, 1)
            awaited += _route(task, service, plan, will, source=(shard, due[0].number))
            sent, targets = sent + 1, targets + len(plan.uids)
        elif sent:
            break
        else:
            yield from task.sleep(RETRY_MS)
    for _ in range(awaited):
        has_moved |= (yield) is Rejection.MOVED
    if has_moved:
        return 0
    service.counters.wills += sent
    return wills[sent].number - 1 if sent < len(wills) else due[-1].number


def _decoded(service: MqttService, due: list[DueWill]) -> Iterator[_Will]:
    node = service.node
    for number, uid, record, client_id in due:
        if (vhost := node.metadata.vhosts.name_of(uid)) is not None:
            ((header, (payload,)),) = unpack_records(record, 0, 1)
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
            yield _Will(number, vhost, client_id, header._replace(published_ms=published_ms), payload)


def _plan(service: MqttService, plans: TopicPlans, will: _Will) -> RoutePlan | None:
    """None: one of its queues is moving."""
    header, own = (
        will.header,
        service.node.metadata.topology.queue(will.vhost, session_queue_name(will.client_id)),
    )
    try:
        return plans.plan(
            header.topic, partial(amqp_properties_of, header), own.uid if own else 0, is_current=True
        )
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
