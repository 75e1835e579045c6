"""Finds the members of a shared subscription that may read a topic.

Only its own node knows a connected member and its token, so each node that serves MQTT is asked. The persistent members
that no node has named are away. The metadata lists them, and their home shards know their users.

A search that lacks any answer has no result. So no message is taken for unreadable because of a failure.
"""

import json
from collections.abc import Generator, Hashable, Sequence
from dataclasses import dataclass, field
from itertools import batched
from typing import Any, Final, NamedTuple, Protocol

from cluster.types import METADATA_GROUP, transient_group_of
from node.broker.effects import PeerAnnouncement
from node.broker.queues.commands.internal import announce
from node.broker.queues.mqtt.commands import find_session
from node.broker.queues.mqtt.pages import SessionInfo, decode_sessions
from node.broker.version import Capability
from node.limits import NEVER_MS
from node.session.access.access_control import DetachedPrincipal, ReadableTopics
from node.session.context import SessionContext
from node.session.pending_requests import Script, Signal, Task

PAYLOAD_PREFIX: Final = b"?"
"""Tells its announcements from those of interest.py and routing_barrier.py."""
SEARCH_MS_MAX: Final = 3_000
"""A member waits no longer for a search."""
TURN_CHECKS_MAX: Final = 2_000
"""After so many checks of a topic, a search lets other clients go first."""
SESSION_QUERIES_MAX: Final = 256
"""That one search has in flight."""


class Member(Protocol):
    """A connected member of a shared subscription, whose queue has the uid `uid`."""

    id: int
    uid: int

    @property
    def readable(self) -> ReadableTopics: ...

    @property
    def own_queue_uid(self) -> int:
        """That of its session's queue. 0: the session is clean."""

    def check_stall(self) -> bool:
        """Note that messages wait for it. Returns whether it has long taken none."""

    def dismiss(self) -> None:
        """Disconnect it, if it is still stalled."""


class Reader(NamedTuple):
    """A member, and what it may read.

    Args:
        topics: bit n is set if it may read the topic n of the search.
        is_taking: it is connected, and not stalled.
        queue_uid: of its session; 0: that is clean.
        node, consumer: where it is connected; 0: it is away.
    """

    topics: int
    is_taking: bool
    queue_uid: int
    node: int = 0
    consumer: int = 0


@dataclass(slots=True)
class _Search:
    """`awaited` are the nodes that have not answered yet."""

    uid: int
    topics: Sequence[str]
    readers: list[Reader] = field(default_factory=list)
    awaited: set[int] = field(default_factory=set)
    answered: Signal = field(default_factory=Signal)
    is_complete: bool = False


class ShareReaders:
    """Both ends of the search, and the connected members of this node."""

    def __init__(self, context: SessionContext, next_turn: Signal) -> None:
        self._node = context.node
        self._requests = context.requests
        self._next_turn = next_turn
        self._members: dict[int, dict[int, Member]] = {}  # by the uid of their queue, and by id
        self._searches: dict[int, _Search] = {}  # by number

    def add(self, member: Member) -> None:
        self._members.setdefault(member.uid, {})[member.id] = member

    def remove(self, member: Member) -> None:
        members = self._members.get(member.uid, {})
        if members.pop(member.id, None) is not None and not members:
            del self._members[member.uid]

    # The node that asks

    def find(self, task: Task, uid: int, topics: Sequence[str]) -> Generator[None, Any, list[Reader] | None]:
        """All members of the queue `uid`. None: not all are known.

        Of the absent ones, those with known permissions come first, and among them the session that lasts longest.
        """
        if not self._node.has_version(METADATA_GROUP, Capability.SHARE_READERS):
            return None
        search, ended = _Search(uid, topics), Signal()
        if self._requests.run(self._search, search, ended).is_busy:
            yield from task.wait(ended, SEARCH_MS_MAX)
        return search.readers if search.is_complete else None

    def dismiss(self, uid: int, reader: Reader) -> None:
        """Have a stalled member of the queue `uid` disconnected."""
        self._send(reader.node, uid=uid, dismissed=reader.consumer)

    def _search(self, task: Task, search: _Search, ended: Signal) -> Script:
        """It runs apart from the member, whom a shard without a majority must not hold up.

        Under the lease, a member that had its SUBACK before the message came is in the local metadata.
        """
        node = self._node
        search.awaited = {node.node_id, *filter(node.keeps_sessions, node.metadata.subscribers.nodes)}
        if node.lease.is_valid and search.awaited <= {node.node_id, *node.reachable_peers()}:
            number = node.next_id()
            self._searches[number] = search
            try:
                for peer in sorted(search.awaited):
                    self._send(peer, number=number, uid=search.uid, topics=search.topics)
                yield from task.wait(search.answered, SEARCH_MS_MAX)
            finally:
                del self._searches[number]
        if not search.awaited:
            yield from self._add_absent_members(task, search)
        ended.fire()

    def _add_absent_members(self, task: Task, search: _Search) -> Script:
        """Nobody knows what the next token of a member will allow, so such a one counts as a reader of everything."""
        node, sessions = self._node, list[SessionInfo]()
        if (share := node.metadata.subscribers.queue(search.uid)) is None:
            return
        connected = {each.queue_uid for each in search.readers}
        absent = {
            uid: (record.group, queue.client_id)
            for share_filter in share.filters
            for uid in node.metadata.subscribers.share_members(share.vhost, share_filter)
            if uid not in connected
            and (record := node.metadata.topology.queue_by_uid(uid)) is not None
            and (queue := node.metadata.subscribers.queue(uid)) is not None
        }
        for some in batched(absent.values(), SESSION_QUERIES_MAX, strict=False):
            for home, client_id in some:
                request_id = task.request(home, has_deadline=True)
                node.submit(home, find_session(request_id, 0, client_id))
            for _ in some:
                sessions += [each for each in decode_sessions((yield)) if each.queue_uid in absent]
        sessions.sort(key=lambda each: (each.is_external, -(each.expires_ts or NEVER_MS)))
        stored = [
            ReadableTopics(DetachedPrincipal(node, each.user, None, share.vhost, each.client_id))
            for each in sessions
            if not each.is_external
        ]
        masks = yield from self._masks_of(task, stored, search.topics)
        masks += [(1 << len(search.topics)) - 1] * (len(sessions) - len(stored))
        for mask, session in zip(masks, sessions, strict=True):
            search.readers.append(Reader(mask, is_taking=False, queue_uid=session.queue_uid))
        search.is_complete = True

    # The node that answers

    def _answer(self, task: Task, asker: int, number: int, uid: int, topics: Sequence[str]) -> Script:
        members = list(self._members.get(uid, {}).values())
        masks = yield from self._masks_of(task, [each.readable for each in members], topics)
        readers = [
            Reader(mask, not (mask and each.check_stall()), each.own_queue_uid, self._node.node_id, each.id)
            for mask, each in zip(masks, members, strict=True)
        ]
        if self._node.lease.is_valid:  # else its permissions may be out of date
            self._send(asker, number=number, readers=readers)

    def _masks_of(
        self, task: Task, permissions: Sequence[ReadableTopics], topics: Sequence[str]
    ) -> Generator[None, Any, list[int]]:
        """`Reader.topics` for each. Members mostly have the same permissions, which are checked only once."""
        known: dict[Hashable, int] = {}
        masks, check_count = list[int](), 0
        for readable in permissions:
            if check_count >= TURN_CHECKS_MAX:
                check_count = 0
                yield from task.wait(self._next_turn)
            if (key := readable.key) not in known:
                known[key] = sum([readable.allows(topic) << at for at, topic in enumerate(topics)])
                check_count += len(topics)
            masks.append(known[key])
            check_count += 1
        return masks

    # Between the nodes

    def receive(self, effect: PeerAnnouncement) -> None:
        match json.loads(effect.payload.removeprefix(PAYLOAD_PREFIX)):
            case {"number": number, "uid": uid, "topics": topics}:
                self._requests.run(self._answer, effect.origin, number, uid, topics)
            case {"number": number, "readers": readers} if search := self._searches.get(number):
                search.readers += map(Reader._make, readers)
                search.awaited.discard(effect.origin)
                if not search.awaited:
                    search.answered.fire()
            case {"uid": uid, "dismissed": consumer} if member := self._members.get(uid, {}).get(consumer):
                member.dismiss()

    def _send(self, node: int, **fields: object) -> None:
        if self._node.has_group(group := transient_group_of(node)):
            self._node.submit(group, announce(0, PAYLOAD_PREFIX + json.dumps(fields).encode()))
