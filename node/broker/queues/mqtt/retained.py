"""The retained messages of the vhosts whose home is this shard. They are state, and keep no log entry alive."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple

import xxhash

from node.broker.queues.state.timer_heap import TimerHeap
from node.broker.topics.topic_tree import TopicTree
from node.sizes import CountedByOwner, Holder, SelfSizing, Sizes, shallow_bytes

TopicKey = tuple[int, str]
"""The uid of a vhost, and a topic name."""
MESSAGE_OVERHEAD_BYTES: Final = 640
"""The memory of a message beside its record and its topic name, with its place in the tree."""


class Date(NamedTuple):
    """When a message was written, by the cluster's time, and a hash of the client id. A will is as old as the last sign
    of life of its client.
    """

    ts: int = 0
    writer: int = 0

    def is_newer_than(self, will: Date) -> bool:
        """What a client has written itself is older than its will, whatever the clocks say."""
        return self.ts > will.ts and self.writer != will.writer


UNDATED: Final = Date()
"""Of all messages before `Behaviour.RELEASE_1_3`."""


def date_of(client_id: str, ts: int) -> Date:
    return Date(ts, xxhash.xxh3_64_intdigest(encode_topic(client_id))) if ts else UNDATED


class RetainedMessage(NamedTuple):
    record: bytes
    expires_ms: int  # 0: never
    date: Date = UNDATED


@dataclass(slots=True, eq=False)
class RetainedTopics(CountedByOwner):
    """The retained messages of one vhost. `size_bytes` counts their records and topic names."""

    tree: TopicTree[RetainedMessage] = field(default_factory=TopicTree)
    size_bytes: int = 0


class RetainedStore(SelfSizing):
    """Invariant: each vhost in `by_vhost` has a message.

    Attributes:
        digest: the XOR of the hashes of all messages.
        sources: by shard, the number of its last will that was applied here.
        dirty: what has changed since the last checkpoint.
    """

    def __init__(self) -> None:
        self.by_vhost: dict[int, RetainedTopics] = {}
        self.count = self.size_bytes = self.digest = 0
        self.sources: dict[int, int] = {}
        self.timers: TimerHeap[TopicKey] = TimerHeap(partial(_due_of, self.by_vhost))
        self.dirty: dict[TopicKey, None] = {}

    def get(self, vhost: int, topic: str) -> RetainedMessage | None:
        topics = self.by_vhost.get(vhost)
        return topics.tree.get(topic) if topics is not None else None

    def has_room(self, vhost: int, topic: str, record: bytes, *, count_max: int, bytes_max: int) -> bool:
        """A message that is no larger than the one it replaces always has room, also if a limit was lowered."""
        topics = self.by_vhost.get(vhost) or RetainedTopics()
        old = topics.tree.get(topic)
        if old is not None:
            growth = len(record) - len(old.record)
            return growth <= 0 or topics.size_bytes + growth <= bytes_max
        growth = len(record) + len(encode_topic(topic))
        return len(topics.tree) < count_max and topics.size_bytes + growth <= bytes_max

    def put(self, vhost: int, topic: str, message: RetainedMessage) -> None:
        topics = self.by_vhost.get(vhost)
        if topics is None:
            topics = self.by_vhost[vhost] = RetainedTopics()
        if (old := topics.tree.get(topic)) is not None:
            self._update_totals(vhost, topic, old, -1)
        topics.tree.put(topic, message)
        self._count_new(vhost, topic, message)

    def load(self, vhost: int, topic: str, message: RetainedMessage) -> None:
        """Add a message of a checkpoint. Use the store only after `finish_load`."""
        if vhost not in self.by_vhost:
            self.by_vhost[vhost] = RetainedTopics()
        self.by_vhost[vhost].tree.load(topic, message)
        self._count_new(vhost, topic, message)
        self.dirty.clear()

    def finish_load(self) -> Iterator[None]:
        for topics in self.by_vhost.values():
            yield from topics.tree.finish_load()

    def _count_new(self, vhost: int, topic: str, message: RetainedMessage) -> None:
        self._update_totals(vhost, topic, message, 1)
        if message.expires_ms:
            self.timers.add(message.expires_ms, (vhost, topic), len(topic))

    def delete(self, vhost: int, topic: str) -> None:
        topics = self.by_vhost.get(vhost)
        if topics is not None and (old := topics.tree.pop(topic)) is not None:
            self._update_totals(vhost, topic, old, -1)
            if not len(topics.tree):
                del self.by_vhost[vhost]

    def delete_first(self, vhost: int, count: int) -> int:
        """Delete the first messages of a vhost that has some. Returns their number."""
        tree = self.by_vhost[vhost].tree
        first = tree.pop_first(count)
        for topic, message in first:
            self._update_totals(vhost, topic, message, -1)
        if not len(tree):
            del self.by_vhost[vhost]
        return len(first)

    def count_memory(self, sizes: Sizes) -> None:
        objects_bytes = MESSAGE_OVERHEAD_BYTES * (self.count + len(self.by_vhost))
        sizes.add(Holder.RETAINED_MESSAGES, shallow_bytes(self) + objects_bytes + self.size_bytes)
        sizes.measure(Holder.RETAINED_MESSAGES, self.timers, self.dirty)

    def _update_totals(self, vhost: int, topic: str, message: RetainedMessage, sign: int) -> None:
        name = encode_topic(topic)
        size_bytes = sign * (len(name) + len(message.record))
        self.by_vhost[vhost].size_bytes += size_bytes
        self.size_bytes += size_bytes
        self.count += sign
        seed = xxhash.xxh3_64_intdigest(
            name, vhost ^ message.expires_ms ^ message.date.ts ^ message.date.writer
        )
        self.digest ^= xxhash.xxh3_64_intdigest(message.record, seed)
        self.dirty[vhost, topic] = None


def _due_of(by_vhost: dict[int, RetainedTopics], key: TopicKey) -> int:
    """As a method it would make a cycle, which would keep all messages after a snapshot has replaced them."""
    vhost, topic = key
    message = by_vhost[vhost].tree.get(topic) if vhost in by_vhost else None
    return message.expires_ms if message is not None else 0


def encode_topic(topic: str) -> bytes:
    return topic.encode("utf-8", "surrogateescape")
