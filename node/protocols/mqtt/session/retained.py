"""Writes and reads the retained messages of a vhost, which are rows of one shard.

A retained message is stored before it is routed, and a subscription is known everywhere before its retained messages
are read. So a new subscriber gets the newest value of each topic in one of these two ways. routing_barrier.py
keeps older values from following it.
"""

from collections.abc import Generator, Iterator, Sequence
from typing import Any

from cluster.types import transient_owner_of
from node.broker.queues.commands import Parts
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.pages import decode_retained_page
from node.broker.queues.mqtt.retained import UNDATED, Date
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import pack_records, unpack_stored
from node.protocols.mqtt.session.delivery.options import MESSAGE_OVERHEAD_BYTES, Options
from node.protocols.mqtt.session.service import MqttService
from node.session.pending_requests import Task


def store_command(
    service: MqttService,
    request_id: int,
    vhost: str,
    messages: Sequence[tuple[Header, bytes]],
    will: tuple[int, int] = (0, 0),
    *,
    date: Date = UNDATED,
) -> Parts:
    """An empty payload deletes. `will` is the shard and the number of a will, which is stored once."""
    items = [
        mqtt_commands.Retained(
            header.topic,
            pack_records(header, [payload]) if payload else b"",
            header.published_ms + header.expiry_s * 1000 if header.expiry_s >= 0 else 0,
        )
        for header, payload in messages
    ]
    options = service.options
    return mqtt_commands.store_retained(
        request_id,
        service.node.metadata.vhosts.uid_of(vhost),
        items,
        count_max=options.retained_count_max,
        bytes_max=options.retained_bytes_max,
        source=will[0],
        number=will[1],
        date=date,
    )


class RetainedScan:
    """A cursor over the retained messages for the filters of one SUBSCRIBE.

    Attributes:
        is_waiting: for its SUBACK, or for a page.
        size_bytes: what it counts for in a backlog.
    """

    __slots__ = (
        "_filters", "_options", "_position", "_service", "_vhost_uid", "is_waiting", "shard", "size_bytes",
    )  # fmt: skip

    def __init__(self, service: MqttService, vhost: str, wanted: Sequence[tuple[str, Subscription]]) -> None:
        self._service = service
        self._vhost_uid = service.node.metadata.vhosts.uid_of(vhost)
        self._filters = [topic_filter for topic_filter, _ in wanted]
        self._options = [
            Options(each.qos, retain_as_published=True, identifier=each.identifier) for _, each in wanted
        ]
        self._position: tuple[int, str] | None = (0, "")
        self.shard = service.shard_of(vhost)
        self.is_waiting = True
        self.size_bytes = sum([len(topic_filter) + MESSAGE_OVERHEAD_BYTES for topic_filter in self._filters])

    @property
    def is_done(self) -> bool:
        return self._position is None

    def read_page(
        self, script: Task, *, live_group: int | None = None
    ) -> Generator[None, Any, Iterator[tuple[Header, list[bytes], Options]]]:
        """`live_group` gets the subscriber's live messages. On return it has those that are older than the page."""
        position = self._position
        assert position is not None, "it is not done"
        page = yield from self._service.retained_reads.read(
            script,
            self.shard,
            lambda request_id: mqtt_commands.read_retained(
                request_id, self._vhost_uid, self._filters, position
            ),
        )
        assert isinstance(page, bytes), page
        runs, following = decode_retained_page(page)
        service = self._service
        vhost = service.node.metadata.vhosts.name_of(self._vhost_uid)
        if runs and live_group is not None and vhost is not None:
            yield from service.routing_barrier.await_arrival(script, vhost, live_group)
            if transient_owner_of(live_group):
                yield from service.fan_out.await_pending(script)
        self._position = following
        return (
            (header, payloads, self._options[index])
            for index, count, records in runs
            for header, payloads in unpack_stored(records, 0, count)
        )
