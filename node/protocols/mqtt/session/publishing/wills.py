"""Sends the wills that are due in a shard. Its leader does this.

A will has a number in its shard. The retained store, each queue and each inbox take a number once. So a new leader
sends again whatever is not marked as done, and a leader that was deposed may finish what it has begun.
"""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from cluster.types import METADATA_GROUP
from node.broker.effects import Rejection
from node.broker.queues import commands
from node.broker.queues.mqtt import commands as mqtt_commands
from node.protocols.mqtt.records import pack_records, unpack_records, user_of_will
from node.protocols.mqtt.session.pages import pages
from node.protocols.mqtt.session.publishing.routing import Router
from node.protocols.mqtt.session.retained import store_command
from node.session.access_control import publish_error, reserved_error
from node.session.interfaces import RequestRefused
from node.session.moving_queues import QueueMoving
from node.session.token_scopes import Identity

if TYPE_CHECKING:
    from node.broker.queues.mqtt.wills import DueWill
    from node.protocols.mqtt.message import Header
    from node.protocols.mqtt.session.service import MqttService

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
    header: "Header"
    payload: bytes


class _Batch:
    """Some wills on their way, and the waiter for all their replies. Each step waits for the replies of the last."""

    session = None

    def __init__(self, service: "MqttService", shard: int, due: "list[DueWill]") -> None:
        self._service = service
        self._shard = shard
        self._awaited = 0
        self._has_failed = False
        self._steps = self._send(due)
        self.retry_ms: int | None = None  # set when the batch has ended
        self._step()

    def _send(self, due: "list[DueWill]") -> Iterator[None]:
        service, node = self._service, self._service.node
        node.barrier(self._request(METADATA_GROUP))
        yield
        wills = list(self._decoded(due))
        if not all(service.is_ready(service.shard_of(will.vhost)) for will in wills):
            self._has_failed = True
            yield
        for will in wills:
            if will.header.retain:
                shard, source = service.shard_of(will.vhost), (self._shard, will.number)
                node.submit(
                    shard, store_command(service, self._request(shard), will.vhost, [will[2:]], source)
                )
        yield
        for will in wills:
            self._route(will, due[0].number)
        yield
        service.counters.wills += len(wills)
        node.submit(
            self._shard,
            mqtt_commands.wills_done(due[-1].number) + commands.sync_point(self._request(self._shard)),
        )
        yield

    def _decoded(self, due: "list[DueWill]") -> Iterator[_Will]:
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
                yield _Will(number, vhost, header._replace(published_ms=published_ms), payload)

    def _route(self, will: _Will, low: int) -> None:
        header, router = will.header, Router(self._service.context, will.vhost, is_local=True)
        try:
            plan = router.plan(header)
        except QueueMoving:
            self._has_failed = True
            return
        router.count(header, plan, 1)
        options = commands.MessageOptions(
            ttl_ms=max(header.expiry_s * 1000, -1),
            source_uid=SHARD_SOURCE | self._shard,
            source_low=low,
            source_seq=will.number,
        )
        packed = [pack_records(header, [will.payload])]
        for group, targets in zip(plan.groups, plan.targets, strict=True):
            self._service.node.submit(
                group, commands.enqueue_with(self._request(group), targets, 1, packed, options)
            )

    def _request(self, group: int) -> int:
        self._awaited += 1
        return self._service.context.requests.issue(self, group, has_deadline=False)

    def _step(self) -> None:
        while not self._awaited and self.retry_ms is None:
            if self._has_failed:
                self.abandoned()
            elif next(self._steps, StopIteration) is StopIteration:
                self.retry_ms = 0

    def answered(self, value: object) -> None:
        """A full queue has refused the will as it would any message. One that has moved gets it again."""
        self._has_failed = self._has_failed or value is Rejection.MOVED
        self._awaited -= 1
        self._step()

    def expired(self) -> None:
        raise AssertionError  # there is no deadline

    def abandoned(self) -> None:
        self.retry_ms = self._service.node.now_ms() + RETRY_MS
        self._steps = iter(())  # they refer to this batch, and would keep its wills in memory


def _size_of(will: "DueWill") -> int:
    return len(will.record)


class WillSender:
    """Has one batch in flight for each shard."""

    def __init__(self, service: "MqttService") -> None:
        self._service = service
        self._batches: dict[int, _Batch] = {}

    def send(self, shard: int, due: "Iterable[DueWill]") -> None:
        last = self._batches.get(shard)
        if last is not None and (last.retry_ms is None or self._service.node.now_ms() < last.retry_ms):
            return
        if wills := next(pages(due, _size_of, BATCH_WILLS_MAX, BATCH_BYTES_MAX), None):
            self._batches[shard] = _Batch(self._service, shard, wills)
