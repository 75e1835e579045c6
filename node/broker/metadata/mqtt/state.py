"""`metadata.subscribers`: the nodes that serve MQTT, and the filters of persistent sessions and shared subscriptions.

Filters are no bindings. They match by MQTT's levels, and changing them leaves the cached routes of AMQP alone.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.compact import TUPLE_SIZE_MAX, intern_text
from node.broker.metadata.records import QueueRecord
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.context import MetadataContext, MetadataPart
from node.broker.metadata.state.topology import Topology
from node.broker.metadata.stepping import slices_of
from node.broker.topics.filter_trie import FilterTrie
from node.broker.topics.names import split_share
from node.broker.topics.subscriptions import SubscriberQueue, Subscription, SubscriptionsChanged

_FILTER_ROW = RowKind.SUBSCRIPTION


class Subscribers(MetadataPart):
    """`MqttCommands` validates changes.

    Attributes:
        shard_count: over how many shards the sessions are spread. 0 until the first node joins, then fixed.
        nodes: the uid of each node's join, until its epoch ends.
        subscription_count: the filters of all queues.
    """

    ROW_KINDS = (RowKind.HOME_SHARDS, RowKind.SUBSCRIBER_NODE, RowKind.SUBSCRIBER_QUEUE, RowKind.SUBSCRIPTION)

    def __init__(self, context: MetadataContext, topology: Topology) -> None:
        self._context = context
        self._topology = topology
        self.shard_count = self.subscription_count = 0
        self.nodes: dict[int, int] = {}
        self._queues: dict[int, SubscriberQueue] = {}
        self._filter_tries: dict[str, FilterTrie[int, Subscription]] = {}  # by vhost; none is empty
        self._members: dict[tuple[str, str], dict[int, None]] = {}  # queue uids, by vhost and shared filter
        self.on_put: list[
            Callable[[QueueRecord], None]
        ] = []  # each gets a queue that has become a subscriber
        topology.on_dropping.append(self._drop_filters)
        topology.on_drop.append(self._drop_queue)

    def queue(self, uid: int) -> SubscriberQueue | None:
        return self._queues.get(uid)

    def is_session_queue(self, uid: int) -> bool:
        queue = self._queues.get(uid)
        return queue is not None and queue.session != 0

    def queues(self) -> Iterator[SubscriberQueue]:
        return iter(list(self._queues.values()))

    def matching(self, vhost: str, topic: str) -> list[Mapping[int, Subscription]]:
        """For each filter that matches, its subscriptions by queue uid. They are valid until the next command."""
        trie = self._filter_tries.get(vhost)
        return trie.matching(topic) if trie is not None else []

    def share_member_count(self, vhost: str, share_filter: str) -> int:
        """How many persistent sessions have this `$share/...` filter."""
        return len(self._members.get((vhost, share_filter), ()))

    def share_members(self, vhost: str, share_filter: str) -> list[int]:
        """The uids of the queues of the persistent sessions that have this `$share/...` filter, in ascending order."""
        return sorted(self._members.get((vhost, share_filter), ()))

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
        self, uid: int, record: QueueRecord, client_id: str, session: int, generation: int
    ) -> SubscriberQueue:
        queue = SubscriberQueue(record.uid, record.vhost, client_id, session, {}, generation, uid)
        self._queues[record.uid] = queue
        self._context.rows.put(RowKind.SUBSCRIBER_QUEUE, uid, queue)
        for on_put in self.on_put:
            on_put(record)
        return queue

    def put_generation(self, queue: SubscriberQueue, generation: int) -> None:
        queue.generation = generation
        self._context.rows.put(RowKind.SUBSCRIBER_QUEUE, queue.row_uid, queue)

    def change_filters(
        self,
        meta: ApplyContext,
        queue: SubscriberQueue,
        added: Mapping[str, Subscription],
        removed: Iterable[str],
    ) -> None:
        """A filter that is both added and removed is added."""
        uids = _row_uid_by_filter(queue)
        changed = [
            self._drop_filter(uids.pop(topic_filter), queue, topic_filter)
            for topic_filter in removed
            if topic_filter in uids and topic_filter not in added
        ]
        for topic_filter, subscription in added.items():
            if queue.filters.get(topic_filter) != subscription:
                uid = uids[topic_filter] = uids.get(topic_filter) or self._context.new_uid(meta)
                changed.append(self._put_filter(uid, queue, topic_filter, subscription))
        _set_filter_uids(queue, uids)
        self._emit_filters_changed(queue, changed)

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        match kind:
            case RowKind.SUBSCRIPTION:
                queue_uid, topic_filter, bits = fields
                queue = self._queues[queue_uid]
                uids = _row_uid_by_filter(queue)
                uids[topic_filter] = uid
                _set_filter_uids(queue, uids)
                self._put_filter(uid, queue, topic_filter, Subscription.unpack(bits))
            case RowKind.SUBSCRIBER_QUEUE:
                record = self._topology.queue_by_uid(fields[0])
                assert record is not None, "the queue's own row comes first"
                self.put_queue(uid, record, *fields[1:])
            case RowKind.HOME_SHARDS:
                self.put_shard_count(uid, *fields)
            case RowKind.SUBSCRIBER_NODE:
                self.put_node(uid, *fields)

    def _drop_filters(self, uid: int) -> Steps[None]:
        if (queue := self._queues.get(uid)) is not None:
            for some in slices_of(_row_uid_by_filter(queue).items()):
                self._emit_filters_changed(
                    queue, [self._drop_filter(row_uid, queue, text) for text, row_uid in some]
                )
                if queue.filters:
                    yield

    def _drop_queue(self, uid: int) -> None:
        if (queue := self._queues.pop(uid, None)) is not None:
            self._context.rows.drop(RowKind.SUBSCRIBER_QUEUE, queue.row_uid)

    def _put_filter(
        self, uid: int, queue: SubscriberQueue, topic_filter: str, subscription: Subscription
    ) -> str:
        """Returns the filter as it is matched."""
        topic_filter = intern_text(topic_filter)
        if matched := _routing_filter(queue, topic_filter):
            if queue.vhost not in self._filter_tries:
                self._filter_tries[queue.vhost] = FilterTrie()
            self._filter_tries[queue.vhost].add(matched, queue.uid, subscription)
        else:
            self._members.setdefault((queue.vhost, topic_filter), {})[queue.uid] = None
        self.subscription_count += topic_filter not in queue.filters
        queue.filters[topic_filter] = subscription
        self._context.rows.put(_FILTER_ROW, uid, (queue.uid, topic_filter, subscription.pack()))
        return matched

    def _drop_filter(self, uid: int, queue: SubscriberQueue, topic_filter: str) -> str:
        """Returns the filter as it was matched."""
        if matched := _routing_filter(queue, topic_filter):
            trie = self._filter_tries[queue.vhost]
            trie.remove(matched, queue.uid)
            if not trie:
                del self._filter_tries[queue.vhost]
        else:
            members = self._members[queue.vhost, topic_filter]
            del members[queue.uid]
            if not members:
                del self._members[queue.vhost, topic_filter]
        del queue.filters[topic_filter]
        self.subscription_count -= 1
        self._context.rows.drop(_FILTER_ROW, uid)
        return matched

    def _emit_filters_changed(self, queue: SubscriberQueue, matched: Iterable[str]) -> None:
        if routing := tuple(filter(None, matched)):
            self._context.effects.append(SubscriptionsChanged(queue.vhost, routing))


def _row_uid_by_filter(queue: SubscriberQueue) -> dict[str, int]:
    uids = queue.filter_uids or {}
    return uids if isinstance(uids, dict) else dict(zip(queue.filters, uids, strict=True))


def _set_filter_uids(queue: SubscriberQueue, uids: dict[str, int]) -> None:
    queue.filter_uids = uids if len(uids) > TUPLE_SIZE_MAX else tuple(uids.values())


def _routing_filter(queue: SubscriberQueue, topic_filter: str) -> str:
    """The filter by which messages reach the queue. Empty for a session's share: that has a queue of its own."""
    share_name, matched = split_share(topic_filter)
    return "" if share_name and queue.session else matched
