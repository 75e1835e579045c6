"""Names what holds most of a node's memory, by counting things and multiplying with their usual sizes."""

from collections.abc import Iterator
from heapq import nlargest
from typing import Final

from node.broker.queues.mqtt.state import MqttState
from node.core import NodeCore
from node.session.flow_control import charges

NAMED_MAX: Final = 3
NAME_SIZE_MAX: Final = 100

Holder = tuple[int, str]
"""Bytes, and what has them."""


def holding_most(core: NodeCore, links_bytes: int) -> str:
    """`links_bytes`: of the messages that links hold."""
    holders = [*_queues(core), *_counted(core), *_buffers(core), (2 * links_bytes, "the messages of links")]
    return (
        ", ".join(
            [
                f"{what} (about {max(size >> 20, 1)} MiB)"
                for size, what in nlargest(NAMED_MAX, holders)
                if size
            ]
        )
        or "nothing that clients have made"
    )


def _queues(core: NodeCore) -> Iterator[Holder]:
    sizes = [each for machine in core.queues.values() for each in machine.memory_of_queues()]
    held = [(runs * _usual(charges.ASSIGNED_RUN), uid) for uid, runs, _ in sizes]
    waiting = [(packed_bytes, uid) for uid, _, packed_bytes in sizes]
    for what, by_queue in (("unacknowledged messages", held), ("the index of messages", waiting)):
        total_bytes, (most_bytes, uid) = sum([size for size, _ in by_queue]), max(by_queue, default=(0, 0))
        if (record := core.metadata.topology.queue_by_uid(uid)) is not None:
            where = f"queue {record.name[:NAME_SIZE_MAX]!r} of vhost {record.vhost[:NAME_SIZE_MAX]!r}"
            yield total_bytes, f"{what} of {where}" + " and others" * (most_bytes < total_bytes)


def _counted(core: NodeCore) -> Iterator[Holder]:
    topology, frontend = core.metadata.topology, core.frontend
    exchanges = [each for vhost in core.metadata.vhosts.names() for each in topology.exchanges(vhost)]
    mqtt = [machine.state_of(MqttState).counts() for machine in core.shards.values()]
    for count, charge in (
        (topology.queue_count, charges.QUEUE),
        (sum([len(topology.bindings_from(each.vhost, each.name)) for each in exchanges]), charges.BINDING),
        (len(exchanges), charges.EXCHANGE),
        (frontend.connection_count, charges.CONNECTION),
        (frontend.channel_count, charges.CHANNEL),
        (frontend.consumer_count, charges.CONSUMER),
    ):
        yield count * _usual(charge), f"{count} {charge.what}s"
    sessions, retained = sum([each.sessions for each in mqtt]), sum([each.retained for each in mqtt])
    yield sessions * _usual(charges.SESSION), f"{sessions} MQTT sessions"
    retained_bytes = retained * _usual(charges.RETAINED) + sum([each.retained_bytes for each in mqtt])
    yield retained_bytes, f"{retained} retained MQTT messages"


def _buffers(core: NodeCore) -> Iterator[Holder]:
    frontend = core.frontend
    yield frontend.unread_bytes, "output that clients have not read"
    yield frontend.partial_bytes + frontend.pending_bytes, "messages that are being published"


def _usual(charge: charges.Charge) -> int:
    return charge.size_bytes // 2
