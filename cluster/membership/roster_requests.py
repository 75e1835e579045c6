"""Roster requests: any node changes the roster by compare-and-swap.

A node applies its change to the newest roster that it has, and sends the result to the metadata leader. The leader
proposes it only if it directly follows the leader's own. The node repeats this until the change changes nothing any
more, so a lost message, a new leader or a concurrent change need no handling of their own.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

from cluster.membership.roster_changes import ChangeRefused
from cluster.replication.envelope import RosterProposal
from cluster.replication.group import Group
from cluster.replication.messenger import Messenger
from cluster.roster import Roster

RESEND_MS = 500

Change = Callable[[Roster], Roster]
"""See roster_changes.py. It may raise ChangeRefused."""
Outcome = Roster | ChangeRefused
"""A committed roster that has the change, or why there is none."""


@dataclass(slots=True, eq=False)
class RosterRequest:
    change: Change
    on_done: Callable[[Outcome], None]
    # The revision that it was last based on, to which leader, and when.
    sent: tuple[int, int, int] = (
        -1,
        0,
        0,
    )
    reached: Roster | None = None  # the first roster that had the change

    def follow(self, roster: Roster) -> None:
        with suppress(ChangeRefused):
            if self.reached is None and self.change(roster) == roster:
                self.reached = roster


class RosterRequests:
    """The requests of this node and, if it leads the metadata, the proposals of all."""

    def __init__(self, metadata: Group, messenger: Messenger) -> None:
        self._metadata = metadata
        self._messenger = messenger
        self.pending: list[RosterRequest] = []
        messenger.on(RosterProposal, self._receive)
        metadata.register.on_applied = self._on_roster_applied

    def submit(self, change: Change, on_done: Callable[[Outcome], None]) -> RosterRequest:
        """`on_done` is called once, from a later tick, unless the request is cancelled."""
        request = RosterRequest(change, on_done)
        self.pending.append(request)
        return request

    def cancel(self, request: RosterRequest) -> None:
        """Stop repeating a request. It may still take effect."""
        if request in self.pending:
            self.pending.remove(request)

    def follow(self, roster: Roster) -> None:
        """Note the requests that a new roster fulfils. Otherwise two contrary ones would undo each other for ever."""
        for request in self.pending:
            request.follow(roster)

    def _on_roster_applied(self, roster: Roster) -> None:
        """The node adopts only the last roster of a turn. A replica that lags also applies those before a request."""
        for request in self.pending:
            if 0 <= request.sent[0] < roster.revision:
                request.follow(roster)

    def tick(self, roster: Roster, now_ms: int) -> None:
        for request in list(self.pending):
            outcome = request.reached or self._try_request(request, roster, now_ms)
            if outcome is not None:
                self.pending.remove(request)
                request.on_done(outcome)

    def _try_request(self, request: RosterRequest, roster: Roster, now_ms: int) -> Outcome | None:
        try:
            changed = request.change(roster)
        except ChangeRefused as refusal:
            return refusal
        if changed == roster:
            return roster
        leader = self._metadata.raft.leader
        is_due = request.sent[:2] != (roster.revision, leader) or now_ms - request.sent[2] >= RESEND_MS
        if leader and is_due:
            request.sent = (roster.revision, leader, now_ms)
            proposal = replace(changed, revision=roster.revision + 1)
            if leader == self._metadata.node:
                self.propose(proposal)
            else:
                self._messenger.send(leader, RosterProposal(proposal.encode()))
        return None

    def _receive(self, _node: int, proposal: RosterProposal) -> None:
        self.propose(Roster.decode(proposal.roster))

    def propose(self, roster: Roster) -> None:
        """As the metadata leader, propose a roster if it is the next one."""
        if roster.revision == self._metadata.register.revision + 1:
            self._metadata.propose_roster(roster)
