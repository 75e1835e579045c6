"""The turn that a node is filling: all parts of the host put their output here (replication/turn.py).

A turn joins the writes of all groups to one transaction, and all messages for a peer to one envelope. Some messages may
leave only when a write is durable. They wait here under the number of the turn that has this write.
"""

from collections import deque
from collections.abc import Mapping
from typing import Final, NamedTuple

from cluster.interfaces import NO_LATE_TURNS, GroupWrite
from cluster.membership.peer import Peer
from cluster.raft.rpc import HeartbeatReply, RaftMessage
from cluster.replication.envelope import Envelope
from cluster.replication.group import Group
from cluster.replication.steps import TurnBudget
from cluster.replication.turn import GroupOutput, Turn

_new_tuple: Final = tuple.__new__  # makes a named tuple without a call


class AwaitingPersist(NamedTuple):
    """What a group finishes when a turn is durable."""

    turn: int
    group: Group
    ready_number: int
    messages: list[RaftMessage]
    write: GroupWrite | None


class OpenTurn:
    """Attributes:
    turn: is replaced by `close`, so nobody may keep it.
    active: the groups that had something to do in it. This one is changed in place.
    written, durable: the last turn that had a write, and the last that is durable.
    reached, late_turns: as in the last `Host.persisted`.
    overtaken: what was in `waiting`, and waits for a late turn.
    """

    def __init__(self, node: int, boot: int, peers: Mapping[int, Peer], budget: TurnBudget) -> None:
        self.budget = budget
        self.turn = Turn(1)
        self.active: dict[int, object] = {}
        self.written = self.durable = self.reached = 0
        self.late_turns = NO_LATE_TURNS
        self.waiting: deque[AwaitingPersist] = deque()
        self.overtaken: list[AwaitingPersist] = []
        self._node = node
        self._boot = boot
        self._peers = peers
        self._deferred_replies: dict[int, list[tuple[int, RaftMessage]]] = {}  # by peer
        self._answered_tokens: dict[tuple[int, int], int] = {}  # (group, leader) -> last token

    def envelope(self, node: int) -> Envelope:
        """This turn's envelope to a peer. That to a node outside the roster is never sent."""
        envelope = self.turn.envelopes.get(node)
        if envelope is None:
            if node not in self._peers:
                return Envelope(self._node, self._boot, 0)
            messages = self._deferred_replies.pop(node, [])
            envelope = Envelope(self._node, self._boot, self._peers[node].boot, messages, [], [], [])
            self.turn.envelopes[node] = envelope
        return envelope

    def reply(self, group: int, reply: HeartbeatReply) -> None:
        """Answer a heartbeat. Unless a read waits for it, that is deferred until the next envelope or heartbeat."""
        key = (group, reply.target)
        previous, self._answered_tokens[key] = self._answered_tokens.get(key), reply.token
        if previous == reply.token:
            self._deferred_replies.setdefault(reply.target, []).append((group, reply))
        else:
            self.envelope(reply.target).messages.append((group, reply))

    def send_deferred_replies(self) -> None:
        for node in list(self._deferred_replies):
            self.envelope(node)

    def drop_replies(self, node: int) -> None:
        self._deferred_replies.pop(node, None)

    def write(self, group: Group, output: GroupOutput) -> None:
        """Take a group's write, and what must wait until this and all earlier ones are durable."""
        turn, write = self.turn, output.write
        if write is not None:
            turn.writes.append(write)
        number = turn.number if turn.writes else self.written
        self.waiting.append(
            _new_tuple(
                AwaitingPersist, (number, group, output.ready_number, output.messages_after_persist, write)
            )
        )

    def delete(self, group: Group, write: GroupWrite) -> None:
        """Take the write that empties a replica. Nothing that waits may touch the replica again."""
        self.turn.writes.append(write)
        self.waiting = deque([waiting for waiting in self.waiting if waiting.group is not group])
        self.overtaken = [waiting for waiting in self.overtaken if waiting.group is not group]
        self.active.pop(group.id, None)

    def note_late(self, reached: int, late_turns: Mapping[int, int]) -> None:
        self.reached, self.late_turns = reached, late_turns
        self.durable = min([reached, *[turn - 1 for turn in late_turns.values()]])
        self.waiting.extendleft(reversed(self.overtaken))
        self.overtaken = []

    def flag_lease_update(self) -> None:
        self.turn.has_lease_update = True

    def close(self) -> None:
        if self.turn.writes:
            self.written = self.turn.number
        self.turn = Turn(self.turn.number + 1)
        self.active.clear()
        self.budget.renew()
