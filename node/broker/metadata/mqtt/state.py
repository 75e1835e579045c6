"""`metadata.subscribers`: the nodes that serve MQTT, and the filters of kept sessions and shared subscriptions.

Filters are no bindings. They match by MQTT's levels, and changing them leaves the cached routes of AMQP alone.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from cluster.replication.state_machine import Meta
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.context import MetadataContext, MetadataPart
from node.broker.metadata.state.topology import Topology
from node.broker.topics.filter_trie import FilterTrie
from node.broker.topics.names import split_share
from node.broker.topics.subscriptions import SubscriberQueue, Subscription, SubscriptionsChanged


class Subscribers(MetadataPart):
    """`MqttCommands` validates changes.

    Attributes:
        shard_count: over how many shards the sessions are spread. 0 until the first node joins, then fixed.
        nodes: the uid of each node's join, until its epoch ends.
    """

    ROW_KINDS = (RowKind.HOME_SHARDS, RowKind.SUBSCRIBER_NODE, RowKind.SUBSCRIBER_QUEUE, RowKind.SUBSCRIPTION)

    def __init__(self, context: MetadataContext, topology: Topology) -> None:
        self._context = context
        self._topology = topology
        self.shard_count = 0
        self.nodes: dict[int, int] = {}
        self._queues: dict[int, SubscriberQueue] = {}
        self._queue_rows: dict[int, int] = {}  # the uid of the row, by that of the queue
        self._filter_rows: dict[tuple[int, str], int] = {}  # the same, by queue and filter
        self._tries: dict[str, FilterTrie[int, Subscription]] = {}  # by vhost; none is empty
        self._members: dict[tuple[str, str], int] = {}  # by vhost and shared filter
        topology.on_drop.append(self._drop_queue)

    def queue(self, uid: int) -> SubscriberQueue | None:
        return self._queues.get(uid)

    def is_session_queue(self, uid: int) -> bool:
        queue = self._queues.get(uid)
        return queue is not None and queue.session != 0

    def queues(self) -> Iterator[SubscriberQueue]:
        return iter(list(self._queues.values()))

    @property
    def subscription_count(self) -> int:
        """The filters of all queues."""
        return len(self._filter_rows)

    def matching(self, vhost: str, topic: str) -> list[Mapping[int, Subscription]]:
        """For each filter that matches, its subscriptions by queue uid. They are valid until the next command."""
        trie = self._tries.get(vhost)
        return trie.matching(topic) if trie is not None else []

    def kept_members(self, vhost: str, share_filter: str) -> int:
        """How many kept sessions have this `$share/...` filter."""
        return self._members.get((vhost, share_filter), 0)

    # -- for the machine

    def put_shard_count(self, uid: int, shard_count: int) -> None:
        self.shard_count = shard_count
        self._context.rows.put(RowKind.HOME_SHARDS, uid, (shard_count,))

    def put_node(self, uid: int, node: int) -> None:
        self.nodes[node] = uid
        self._context.rows.put(RowKind.SUBSCRIBER_NODE, uid, (node,))

    def drop_node(self, node: int) -> None:
        if node in self.nodes:
            self._context.rows.drop(RowKind.SUBSCRIBER_NODE, self.nodes.pop(node))

    def put_queue(
        self, uid: int, queue_uid: int, client_id: str, session: int, generation: int = 0
    ) -> SubscriberQueue:
        record = self._topology.queue_by_uid(queue_uid)
        assert record is not None, "the queue's own row comes first"
        queue = self._queues[record.uid] = SubscriberQueue(record.uid, record.vhost, client_id, session)
        self._queue_rows[record.uid] = uid
        self.put_generation(queue, generation)
        return queue

    def put_generation(self, queue: SubscriberQueue, generation: int) -> None:
        queue.generation = generation
        row = (queue.uid, queue.client_id, queue.session, generation)
        self._context.rows.put(RowKind.SUBSCRIBER_QUEUE, self._queue_rows[queue.uid], row)

    def change_filters(
        self, meta: Meta, queue: SubscriberQueue, added: Mapping[str, Subscription], removed: Iterable[str]
    ) -> None:
        """A filter that is both added and removed is added."""
        changed = [
            self._drop_filter(queue, topic_filter)
            for topic_filter in removed
            if topic_filter in queue.filters and topic_filter not in added
        ]
        for topic_filter, subscription in added.items():
            if queue.filters.get(topic_filter) != subscription:
                uid = self._filter_rows.get((queue.uid, topic_filter)) or self._context.new_uid(meta)
                self._put_filter(uid, queue, topic_filter, subscription)
                changed.append(_as_matched(queue, topic_filter))
        self._announce(queue, changed)

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        match kind:
            case RowKind.HOME_SHARDS:
                self.put_shard_count(uid, *fields)
            case RowKind.SUBSCRIBER_NODE:
                self.put_node(uid, *fields)
            case RowKind.SUBSCRIBER_QUEUE:
                self.put_queue(uid, *fields)
            case RowKind.SUBSCRIPTION:
                queue_uid, topic_filter, bits = fields
                self._put_filter(uid, self._queues[queue_uid], topic_filter, Subscription.unpack(bits))

    def clear(self) -> None:
        self.shard_count = 0
        self.nodes.clear()
        self._queues.clear()
        self._queue_rows.clear()
        self._filter_rows.clear()
        self._tries.clear()
        self._members.clear()

    def _drop_queue(self, uid: int) -> None:
        queue = self._queues.pop(uid, None)
        if queue is not None:
            routing = [self._drop_filter(queue, topic_filter) for topic_filter in list(queue.filters)]
            self._context.rows.drop(RowKind.SUBSCRIBER_QUEUE, self._queue_rows.pop(uid))
            self._announce(queue, routing)

    def _put_filter(
        self, uid: int, queue: SubscriberQueue, topic_filter: str, subscription: Subscription
    ) -> None:
        if matched := _as_matched(queue, topic_filter):
            if queue.vhost not in self._tries:
                self._tries[queue.vhost] = FilterTrie()
            self._tries[queue.vhost].add(matched, queue.uid, subscription)
        elif topic_filter not in queue.filters:
            self._count_member(queue.vhost, topic_filter, 1)
        queue.filters[topic_filter] = subscription
        self._filter_rows[queue.uid, topic_filter] = uid
        self._context.rows.put(RowKind.SUBSCRIPTION, uid, (queue.uid, topic_filter, subscription.pack()))

    def _drop_filter(self, queue: SubscriberQueue, topic_filter: str) -> str:
        """Returns the filter as it was matched."""
        if matched := _as_matched(queue, topic_filter):
            trie = self._tries[queue.vhost]
            trie.remove(matched, queue.uid)
            if not trie:
                del self._tries[queue.vhost]
        else:
            self._count_member(queue.vhost, topic_filter, -1)
        del queue.filters[topic_filter]
        self._context.rows.drop(RowKind.SUBSCRIPTION, self._filter_rows.pop((queue.uid, topic_filter)))
        return matched

    def _count_member(self, vhost: str, share_filter: str, change: int) -> None:
        count = self._members.pop((vhost, share_filter), 0) + change
        if count:
            self._members[vhost, share_filter] = count

    def _announce(self, queue: SubscriberQueue, matched: Iterable[str]) -> None:
        if routing := tuple(filter(None, matched)):
            self._context.effects.append(SubscriptionsChanged(queue.vhost, routing))


def _as_matched(queue: SubscriberQueue, topic_filter: str) -> str:
    """The filter by which messages reach the queue. Empty for a session's share: that has a queue of its own."""
    share_name, matched = split_share(topic_filter)
    return "" if share_name and queue.session else matched
