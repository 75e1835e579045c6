"""Invalidations: the node that has changed the metadata waits until no node can act on the older state.

It sends each peer an `Invalidate` with the index of the change, once for all changes of a turn. A peer replies when it
has applied that entry. One that lags replies from memory, and is without its lease until it has (metadata_lease.py).

A node that has asked is likely to make more changes. So for a while, its peers reply unasked whenever they have applied
a batch of it. That saves a hop, and the leader's reply mostly shares the envelope of the commit.

A peer that this node does not reach is named to the others. Each of them asks it in turn, and clears it when it has
replied, or when their last promise to it has run out. The change is settled once the voters that have not cleared
that peer are too few for a lease. So a broken link costs a detour, and a dead node delays changes once.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from cluster.cluster_time import Clock
from cluster.membership.failure_detector import FailureDetector
from cluster.membership.metadata_lease import MetadataLease
from cluster.replication.envelope import HealthReport, Invalidate, InvalidateReply
from cluster.replication.group import Group
from cluster.replication.messenger import Messenger

LAGGING_PEER_WAIT_TICKS = 5
"""For so long a peer that has clients lets a change wait. If it lags more, its own clients wait instead."""
RESEND_TICKS = 2
PUSH_REPLIES_TICKS = 10
"""For so long after a request, its node gets replies unasked."""


class _PeerRequest(NamedTuple):
    node: int
    request: Invalidate
    due_at: int


@dataclass(slots=True)
class _RecentRequester:
    """A peer that has asked recently.

    Args:
        position: of its pipeline, when this node last looked.
        told: the index of the last unasked reply, until a request has crossed it.
    """

    position: tuple[int, int]
    until: int = 0
    told: int = 0


class Invalidations:
    """Both ends of the exchange. It calls `on_update` when `settled` rises.

    Attributes:
        settled: no node can act on a state of the metadata that is older than this entry.
        is_busy: `tick` and `advance` have something to do.
    """

    def __init__(  # noqa: PLR0917 - its collaborators
        self,
        group: Group,
        lease: MetadataLease,
        detector: FailureDetector,
        clock: Clock,
        messenger: Messenger,
        on_update: Callable[[], None],
    ) -> None:
        self._group = group
        self._lease = lease
        self._node, self._peers = detector.node, detector.peers
        self._clock = clock
        self._messenger = messenger
        self._on_update = on_update
        self.settled = 0
        self.is_busy = False
        self._unsettled_indexes: list[int] = []  # the indexes that are not settled yet, ascending
        self._sent_at_tick = 0
        self._indexes: dict[int, int] = {}  # by peer: its `MetadataLease.index`
        self._replies: dict[int, InvalidateReply] = {}  # by peer: its newest
        self._peer_requests: list[_PeerRequest] = []
        self._recent_requesters: dict[int, _RecentRequester] = {}
        messenger.on(Invalidate, self._receive_request)
        messenger.on(InvalidateReply, self._receive_reply)

    # -- the node that has made a change ---------------------------------------------------------------

    def is_settled(self, index: int) -> bool:
        """Not before all of the entry is applied here."""
        if self.settled < index <= self._group.applied and self._is_known_everywhere(index):
            self._advance_settled(index)
        return index <= self.settled

    def request(self, index: int) -> None:
        """Settle an entry that is applied here, and all before it."""
        if not self._unsettled_indexes or index > self._unsettled_indexes[-1]:
            self._unsettled_indexes.append(index)
            self.is_busy = True
            self._send()

    def _send(self) -> None:
        index, self._sent_at_tick = self._unsettled_indexes[-1], self._clock.ticks
        lacking = [node for node in self._peers if self._indexes.get(node, 0) < index]
        unreached = tuple([node for node in lacking if not self._lease.grants_lease_to(node)])
        for node in self._peers if unreached else lacking:
            if self._peers[node].up:
                self._messenger.send(node, Invalidate(index, unreached))

    def _receive_reply(self, node: int, reply: InvalidateReply) -> None:
        self._indexes[node] = max(self._indexes.get(node, 0), reply.index)
        if reply.cleared:
            self._replies[node] = reply
        self.advance()

    def receive_report(self, node: int, report: HealthReport) -> None:
        """So a node without changes of its own also learns what is known everywhere.

        An older claim holds only for what is applied here: a recovery may give later indexes to other entries.
        """
        self._indexes[node] = max(report.index, min(self._indexes.get(node, 0), self._group.applied))

    def _is_known_everywhere(self, index: int) -> bool:
        return all(
            self._indexes.get(node, 0) >= index or self._is_lease_ruled_out(node, index)
            for node in self._peers
        )

    def _is_lease_ruled_out(self, node: int, index: int) -> bool:
        if self._lease.has_open_promise_to(node):
            return False
        cleared = {self._node}
        cleared.update(
            other for other, reply in self._replies.items() if reply.index >= index and node in reply.cleared
        )
        configuration = self._group.configuration
        return all(
            2 * len(set(voters) - cleared) <= len(voters)
            for voters in (configuration.voters, configuration.outgoing)
        )

    def _advance_settled(self, index: int) -> None:
        self.settled = index
        if self._unsettled_indexes:
            self._unsettled_indexes = [each for each in self._unsettled_indexes if each > index]
            self._on_update()

    # -- its peers -------------------------------------------------------------------------------------

    def _receive_request(self, node: int, request: Invalidate) -> None:
        changer = self._recent_requesters.setdefault(node, _RecentRequester(self._group.origins.get(node)))
        told, changer.told, changer.until = changer.told, 0, self._clock.ticks + PUSH_REPLIES_TICKS
        if told and request.index <= told and not request.unreached:
            return  # if that reply is lost, the request comes again
        for other in self._peers_to_await(request):
            self._messenger.send(other, Invalidate(request.index, ()))
        self._peer_requests.append(_PeerRequest(node, request, self._clock.ticks + LAGGING_PEER_WAIT_TICKS))
        self.advance()

    def _peers_to_await(self, request: Invalidate) -> list[int]:
        """Those that the sender does not reach, and that will soon reply to this node."""
        return [
            node
            for node in request.unreached
            if self._indexes.get(node, 0) < request.index and self._lease.grants_lease_to(node)
        ]

    def _send_due_replies(self) -> None:
        group, ticks = self._group, self._clock.ticks
        asked, self._peer_requests = self._peer_requests, []
        due: dict[int, Invalidate] = {}
        for each in asked:
            # A node without clients gets entries only with the next heartbeat, and nobody there waits for its lease.
            is_ready = each.request.index <= self._lease.index or not group.machine.serves()
            if each.due_at > ticks and (not is_ready or self._peers_to_await(each.request)):
                self._peer_requests.append(each)
            elif each.node in self._peers:
                due[each.node] = max(each.request, due.get(each.node, each.request))
        for node, (index, unreached) in due.items():
            self._lease.expect(index)
            cleared = [
                other
                for other in unreached
                if other in self._peers
                if self._indexes.get(other, 0) >= index or not self._lease.has_open_promise_to(other)
            ]
            self._messenger.send(node, InvalidateReply(index, tuple(cleared)))
            if node in self._recent_requesters and index >= group.applied:
                self._recent_requesters[node].position = group.origins.get(node)

    def _push_replies(self) -> None:
        group = self._group
        for node, changer in list(self._recent_requesters.items()):
            if changer.until <= self._clock.ticks or node not in self._peers or not group.machine.serves():
                del self._recent_requesters[node]
            elif (position := group.origins.get(node)) != changer.position and self._peers[node].up:
                changer.position, changer.told = position, group.applied
                self._messenger.send(node, InvalidateReply(group.applied, ()))

    # -- both ------------------------------------------------------------------------------------------

    def advance(self) -> None:
        """Settle and reply as far as possible, because a message has come, entries are applied, or time has passed."""
        while self._unsettled_indexes and self._is_known_everywhere(self._unsettled_indexes[0]):
            self._advance_settled(self._unsettled_indexes[0])
        if self._peer_requests:
            self._send_due_replies()
        if self._recent_requesters:
            self._push_replies()
        self.is_busy = bool(self._unsettled_indexes or self._peer_requests or self._recent_requesters)

    def tick(self) -> None:
        self.advance()
        if self._unsettled_indexes and self._clock.ticks - self._sent_at_tick >= RESEND_TICKS:
            self._send()
