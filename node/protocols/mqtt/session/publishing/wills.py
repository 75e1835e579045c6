"""Sends the wills that are due in a shard, by an `OutboxSender`. The retained store too takes each number once."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from cluster.types import METADATA_GROUP
from node.broker.effects import Rejection
from node.broker.queues import commands
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.wills import DueWill
from node.broker.topics.subscriptions import session_queue_name
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import amqp_properties_of, pack_records, unpack_records, user_of_will
from node.protocols.mqtt.session.pages import pages
from node.protocols.mqtt.session.publishing.tapping import show_to
from node.protocols.mqtt.session.retained import store_command
from node.protocols.mqtt.session.service import MqttService
from node.session.access.access_control import publish_error, reserved_error
from node.session.access.token_scopes import Identity
from node.session.forwarding.outbox_sender import BatchScript, OutboxSender, Outcome
from node.session.interfaces import RequestRefused
from node.session.pending_requests import NoReply, Runner, Script
from node.session.publishing.router import QueueMoving, TopicPlans

BATCH_WILLS_MAX: Final = 128
"""Wills of a shard in flight. When a node dies, those of all its clients are due at once."""
BATCH_BYTES_MAX: Final = 128 << 10
"""The same in bytes. Each is copied several times on its way, and a node may lead all shards."""
RETRY_MS: Final = 100
SHARD_SOURCE: Final = commands.NUMBERED | 1 << 61
"""With a shard's number, the source of its wills. It is above the uid of every queue."""


class _Will(NamedTuple):
    number: int
    vhost: str
    client_id: str
    header: Header
    payload: bytes


class WillSender:
    """The wills of one shard. One batch is in flight at a time: the retained store knows only the last number."""

    def __init__(self, service: MqttService, shard: int) -> None:
        self._service = service
        self._shard = shard
        self._sender = OutboxSender(service.context, SHARD_SOURCE | shard, self._report, RETRY_MS)

    def send(self, due: Iterable[DueWill]) -> None:
        if self._sender.sent or self._sender.is_paused:
            return
        if wills := next(pages(due, lambda will: len(will.record), BATCH_WILLS_MAX, BATCH_BYTES_MAX), None):
            self._sender.send(partial(self._publish, wills), last=wills[-1].number)

    def _publish(self, due: list[DueWill], runner: Runner) -> BatchScript:
        """A full queue refuses a will as it would any message. One that has moved gets it again."""
        service, node = self._service, self._service.node
        with suppress(NoReply):
            node.barrier(runner.request(METADATA_GROUP))
            yield
            wills = list(self._decoded(due))
            if not all(service.is_ready(service.shard_of(will.vhost)) for will in wills):
                return Outcome.REFUSED
            retained = [will for will in wills if will.header.retain]
            for will in retained:
                shard, source = service.shard_of(will.vhost), (self._shard, will.number)
                node.submit(
                    shard, store_command(service, runner.request(shard), will.vhost, [will[3:]], source)
                )
            for _ in retained:
                yield
            awaited = [self._route(runner, will, due[0].number) for will in wills]
            has_moved = None in awaited
            for _ in range(sum(filter(None, awaited))):
                has_moved |= (yield) is Rejection.MOVED
            if not has_moved:
                service.counters.wills += len(wills)
                return Outcome.ARRIVED
        return Outcome.REFUSED

    def _report(self, last: int) -> None:
        self._service.context.requests.run(self._mark_done, last)

    def _mark_done(self, runner: Runner, last: int) -> Script:
        """The next batch begins when the shard has applied this, or will never do so."""
        done = mqtt_commands.wills_done(last) + commands.sync_point(runner.request(self._shard))
        self._service.node.submit(self._shard, done)
        try:
            yield
        except NoReply:
            self._sender.pause()
        self._sender.restart()

    def _decoded(self, due: list[DueWill]) -> Iterator[_Will]:
        node = self._service.node
        for number, uid, record, client_id in due:
            if (vhost := node.metadata.vhosts.name_of(uid)) is not None:
                ((header, (payload,)),) = unpack_records(record, 0, 1)
                topic, user = header.topic, user_of_will(record)
                error = (
                    publish_error(node, Identity(user), vhost, topic, client_id)
                    if user
                    else reserved_error(topic)
                )
                if error is not None:
                    text = f"MQTT client {client_id[:100]!r}: {error.text}"
                    self._service.context.outputs.append(RequestRefused(0, text))
                    continue
                published_ms = node.cluster_ms() if header.expiry_s >= 0 else 0
                yield _Will(number, vhost, client_id, header._replace(published_ms=published_ms), payload)

    def _route(self, runner: Runner, will: _Will, low: int) -> int | None:
        """Return how many replies will come. None: one of its queues is moving."""
        header, plans = will.header, TopicPlans(self._service.context.router, will.vhost, is_local=True)
        own = self._service.node.metadata.topology.queue(will.vhost, session_queue_name(will.client_id))
        try:
            plan = plans.plan(
                header.topic, partial(amqp_properties_of, header), own.uid if own else 0, is_current=True
            )
        except QueueMoving:
            return None
        plans.count(header.topic, plan, 1)
        if self._service.context.taps.open:
            show_to(self._service.context.taps, will.vhost, header, [will.payload])
        options = commands.MessageOptions(
            ttl_ms=max(header.expiry_s * 1000, -1), source_low=low, source_seq=will.number
        )
        return self._sender.enqueue(runner, plan, [pack_records(header, [will.payload])], options)
