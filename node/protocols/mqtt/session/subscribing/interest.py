"""Nodes tell each other which filters their clean sessions have, so that a message goes only where it is wanted.

A node sends its whole table to each peer that comes into reach, and from then on the changes. A SUBACK waits until all
peers in reach have the change. The table is only an optimization: a node that the metadata lists as having clients gets
every message from a peer that lacks its table. So a peer that has just started loses nothing.

A table belongs to one join of its node in the metadata. If a peer that has the table is out of reach at a SUBACK, the
node joins anew. That is a change of the metadata, which the peer cannot miss, and it makes the old table void.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from cluster.types import METADATA_GROUP, transient_group_of
from node.broker.effects import PeerAnnouncement
from node.broker.metadata.mqtt.changes import join_mqtt
from node.broker.queues.commands.internal import announce
from node.broker.topics.filter_trie import FilterTrie
from node.protocols.mqtt.session.pages import pages
from node.session.context import SessionContext
from node.session.pending_requests import Script, Signal, Task
from node.session.worker import Worker

PAGE_FILTERS_MAX: Final = 2_000
PAGE_SIZE_MAX: Final = 256 << 10
"""Filters in one announcement, and their characters. A peer gets one such page of the table in a tick."""

Change = tuple[str, str, bool]
"""A vhost, a filter, and whether the node wants it now."""


class Announcement(NamedTuple):
    """It travels as a JSON array.

    Args:
        join_uid: the sender's; see `Interest.join`.
        is_first, is_last: of the pages of a whole table.
    """

    join_uid: int
    changes: list[Change]
    is_first: bool = False
    is_last: bool = False


def _size_of(change: Change) -> int:
    return len(change[0]) + len(change[1])


def _split_into_pages(changes: list[Change]) -> Iterator[list[Change]]:
    return pages(changes, _size_of, PAGE_FILTERS_MAX, PAGE_SIZE_MAX)


class _ChangeBatch:
    """The changes of one turn, and the SUBACKs that wait for them."""

    __slots__ = ("arrived", "awaited", "changes")

    def __init__(self) -> None:
        self.changes: dict[tuple[str, str], bool] = {}
        self.arrived = Signal()
        self.awaited: dict[int, None] = {}


class Interest:
    """Both ends of the exchange.

    Attributes:
        join_uid: of this node in the metadata; 0: it has not joined.
        has_changes: `send` is due.
    """

    def __init__(self, context: SessionContext) -> None:
        self._node = context.node
        self._requests = context.requests
        self._topics = context.topics
        self.join_uid = 0
        self.has_changes = False
        self._unsent_batch = _ChangeBatch()
        self._in_flight: dict[_ChangeBatch, None] = {}
        self._peer_boot_epochs: dict[int, int] = {}  # the boot epochs of the peers that get the changes
        # What each of them still lacks of the table.
        self._unsent_pages: dict[int, Iterator[list[Change]]] = {}
        self._join_uid_by_peer: dict[int, int] = {}  # by peer, the join to which its table here belongs
        self._partial_table_peers: dict[int, None] = {}
        self._outdated_peers: dict[int, int] = {}  # the boot epochs of those that have it, and miss changes
        self._join_worker, self._page_worker = Worker(context.requests), Worker(context.requests)
        self._joined_signal = Signal()

    # Sending

    def join(self) -> Signal:
        """Have the metadata list this node, or list it anew, as one with MQTT clients. The signal fires then."""
        self._join_worker.run(self._join)
        return self._joined_signal

    def _join(self, task: Task) -> Script:
        uid = yield from task.ask(METADATA_GROUP, join_mqtt, self._node.shard_count)
        assert isinstance(uid, int), uid
        self.begin(uid)

    def begin(self, join_uid: int) -> None:
        """All earlier tables are void, so nobody waits for their changes."""
        self.join_uid, self._peer_boot_epochs, self._unsent_pages, self._outdated_peers = join_uid, {}, {}, {}
        ended, self._in_flight = self._in_flight, {}
        self.follow_peers()
        for sent in ended:
            sent.arrived.fire()
        self._joined_signal.fire()

    def change(self, vhost: str, topic_filter: str, *, is_wanted: bool) -> None:
        """The first clean session of this node has subscribed to a filter, or the last has left it."""
        self._topics.changed(vhost, topic_filter)
        self._unsent_batch.changes[vhost, topic_filter] = is_wanted
        self.has_changes = True

    def await_metadata(self, script: Task) -> Script:
        """Wait until the peers route by the filters that the metadata has here: by their leases, as for a binding."""
        self._node.await_peers(script.request(METADATA_GROUP), self._node.metadata.revision)
        yield

    def await_peers(self, script: Task) -> Script:
        """Wait until the peers route by all changes so far."""
        self.has_changes = True
        yield from script.wait(self._unsent_batch.arrived)
        while self._outdated_peers:
            yield from script.wait(self.join())
        self._node.await_peers(script.request(METADATA_GROUP), self.join_uid)
        yield

    def send(self) -> None:
        sent, self._unsent_batch, self.has_changes = self._unsent_batch, _ChangeBatch(), False
        self.follow_peers()
        changes = [(*key, is_wanted) for key, is_wanted in sent.changes.items()]
        if changes or self._in_flight:  # a filter of an earlier round may be what is awaited
            sent.awaited = dict.fromkeys(self._peer_boot_epochs)
        *earlier, last = list(_split_into_pages(changes)) or [[]]
        self._in_flight[sent] = None
        for peer in list(sent.awaited):
            for page in earlier:
                self._announce(peer, Announcement(self.join_uid, page))
            self._requests.run(self._await_arrival, sent, peer, Announcement(self.join_uid, last))
        self._on_peer_ack(sent, 0)

    def forget(self, peer: int) -> None:
        """Wait no longer for a peer. It gets the whole table when it is in reach again."""
        if peer in self._peer_boot_epochs:
            self._outdated_peers[peer] = self._peer_boot_epochs.pop(peer)
        self._unsent_pages.pop(peer, None)
        for sent in list(self._in_flight):
            self._on_peer_ack(sent, peer)

    def _on_peer_ack(self, sent: _ChangeBatch, peer: int) -> None:
        sent.awaited.pop(peer, None)
        if not sent.awaited and sent in self._in_flight:
            del self._in_flight[sent]
            sent.arrived.fire()

    def follow_peers(self) -> None:
        reachable = self._node.reachable_peers() if self.join_uid else {}
        if reachable == self._peer_boot_epochs:
            return
        for peer in [peer for peer, boot in self._peer_boot_epochs.items() if reachable.get(peer) != boot]:
            self.forget(peer)
        for peer, boot in reachable.items():
            if peer not in self._peer_boot_epochs:
                self._peer_boot_epochs[peer] = boot
                if self._outdated_peers.get(peer, boot) != boot:
                    del self._outdated_peers[peer]  # that process has ended
                table = [
                    (vhost, each, True)
                    for vhost, trie in self._topics.local.items()
                    for each in trie.filters()
                ]
                self._unsent_pages[peer] = _split_into_pages(table)
                with self._forget_peer_on_error(peer):
                    self._send_page(peer, is_first=True)
        self._page_worker.run(self._send_pages)

    def _send_pages(self, task: Task) -> Script:
        while self._unsent_pages:
            yield from task.next_tick()
            for peer in list(self._unsent_pages):
                with self._forget_peer_on_error(peer):
                    self._send_page(peer)

    def _send_page(self, peer: int, *, is_first: bool = False) -> None:
        page, local = next(self._unsent_pages[peer], []), self._topics.local
        is_last = len(page) < PAGE_FILTERS_MAX and sum(map(_size_of, page)) < PAGE_SIZE_MAX
        if is_last:
            del self._unsent_pages[peer]
        changes = [
            (vhost, each, True) for vhost, each, _ in page if vhost in local and local[vhost].get(each)
        ]
        self._announce(peer, Announcement(self.join_uid, changes, is_first, is_last))

    def _await_arrival(self, task: Task, sent: _ChangeBatch, peer: int, announcement: Announcement) -> Script:
        with self._forget_peer_on_error(peer):
            self._announce(peer, announcement, task.request(transient_group_of(peer)))
            yield
        self._on_peer_ack(sent, peer)

    @contextmanager
    def _forget_peer_on_error(self, peer: int) -> Iterator[None]:
        """A peer that may have missed an announcement must not trust its table."""
        try:
            yield
        except Exception:
            self.forget(peer)
            raise

    def _announce(self, peer: int, announcement: Announcement, request_id: int = 0) -> None:
        self._node.submit(transient_group_of(peer), announce(request_id, json.dumps(announcement).encode()))

    # Receiving

    def receive(self, effect: PeerAnnouncement) -> None:
        announcement = Announcement(*json.loads(effect.payload))
        peer, topics = effect.origin, self._topics
        if announcement.is_first:
            self._join_uid_by_peer[peer], self._partial_table_peers[peer], topics.remote[peer] = (
                announcement.join_uid,
                None,
                {},
            )
            topics.evict_all()
        if self._join_uid_by_peer.get(peer) != announcement.join_uid:
            return  # it was meant for an earlier process of this node
        filters = topics.remote[peer]
        for vhost, topic_filter, is_wanted in announcement.changes:
            if vhost not in filters:
                filters[vhost] = FilterTrie()
            if is_wanted:
                filters[vhost].add(topic_filter, 0, None)
            else:
                filters[vhost].remove(topic_filter, 0)
            if not filters[vhost]:
                del filters[vhost]
            topics.changed(vhost, topic_filter)
        if announcement.is_last:
            self._partial_table_peers.pop(peer, None)
        self.follow_metadata()

    def follow_metadata(self) -> None:
        """Drop the tables of joins that have ended, and flood the nodes whose tables are missing."""
        metadata, topics = self._node.metadata, self._topics
        joined = metadata.subscribers.nodes
        for peer, uid in list(self._join_uid_by_peer.items()):
            if uid <= metadata.revision and joined.get(peer) != uid:
                del self._join_uid_by_peer[peer], topics.remote[peer]
                self._partial_table_peers.pop(peer, None)
                topics.evict_all()
        missing = {
            peer for peer in joined if peer not in self._join_uid_by_peer and peer != self._node.node_id
        }
        topics.flood(tuple(sorted(missing.union(self._partial_table_peers))))
