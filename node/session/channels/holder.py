"""What a channel records about its consumers, for acks and for stats."""

from typing import NamedTuple

from node.broker.metadata.records import BindingRecord
from node.message.field_types import Table
from node.session.channels.consumer_arguments import StreamReadOptions
from node.session.delivery.filtered_reader import RecordFilter
from node.session.delivery.getter import Getter
from node.session.delivery.progress import AckProgress
from node.session.monitoring.counters import Traffic


class ConsumerOptions(NamedTuple):
    """What a client asks of a consumer. `no_ack`: its messages are settled when they are sent.

    `link` is the key of the link that consumes, or 0. `filter` is for a stream, beside that of the arguments.
    `bound` is the binding that a protocol has made for a subscription to an exchange.
    `is_pinned`: the reader of a stream wants its incarnations, and ends before another one begins.
    With `reading`, the queue must be a stream, and the arguments are only shown.
    `node_timeout_ms` is the consumer timeout of the node, if that counts. `consume` sets it.
    """

    arguments: Table
    no_ack: bool = False
    exclusive: bool = False
    link: int = 0
    filter: RecordFilter | None = None
    bound: BindingRecord | None = None
    is_pinned: bool = False
    reading: StreamReadOptions | None = None
    node_timeout_ms: int = 0


class Holder(NamedTuple):
    """A consumer, or the `getter` of one queue: unacked messages are held under its id.

    `traffic` has the counters of the channel, the queue and the vhost. `progress` outlives a cancelled consumer.
    """

    group: int
    uid: int
    queue: str
    traffic: tuple[Traffic, Traffic, Traffic]
    options: ConsumerOptions
    progress: AckProgress
    getter: Getter | None = None
    is_single_active: bool = False


class ReplyConsumer(NamedTuple):
    """A channel's consumer of direct replies. `address` is their routing key."""

    tag: str
    address: str
