"""Finds the consumers of all queues in a group, by their key or their session."""

from collections.abc import Iterable

from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.queue import Queue


class ConsumerRegistry:
    """Invariant: it has exactly the consumers of the queues' `ConsumerSet`s, and no session without a consumer.

    Attributes:
        by_session: the keys of its consumers. Most sessions have one, and a tuple takes a fifth of a dict.
        local_session_count: sessions that belong to this node.
        unsaved_removals: consumers that have left since the last checkpoint. Their keys stay in memory until the next.
    """

    __slots__ = ("_local_node", "by_key", "by_session", "local_session_count", "unsaved_removals")

    def __init__(self, local_node: int, queues: Iterable[Queue]) -> None:
        self._local_node = local_node
        self.by_key: dict[ConsumerKey, tuple[Consumer, Queue]] = {}
        self.by_session: dict[ConsumerKey, tuple[ConsumerKey] | dict[ConsumerKey, None]] = {}
        self.local_session_count = self.unsaved_removals = 0
        for queue in queues:
            for consumer in queue.consumers.by_key.values():
                self.add(consumer, queue)

    def add(self, consumer: Consumer, queue: Queue) -> None:
        self.by_key[consumer.key] = (consumer, queue)
        consumer.queue_uid = queue.uid
        session = self.by_session.get(consumer.session)
        if session is None:
            self.by_session[consumer.session] = (consumer.key,)
            self.local_session_count += consumer.session[0] == self._local_node
        elif isinstance(session, tuple):
            self.by_session[consumer.session] = {session[0]: None, consumer.key: None}
        else:
            session[consumer.key] = None

    def remove(self, consumer: Consumer, queue: Queue) -> None:
        """Remove a consumer here and from its queue."""
        queue.consumers.remove(consumer)
        self.unsaved_removals += 1
        self.forget(consumer)

    def forget(self, consumer: Consumer) -> None:
        del self.by_key[consumer.key]
        session = self.by_session[consumer.session]
        if isinstance(session, dict) and len(session) > 1:
            del session[consumer.key]
        else:
            del self.by_session[consumer.session]
            self.local_session_count -= consumer.session[0] == self._local_node
