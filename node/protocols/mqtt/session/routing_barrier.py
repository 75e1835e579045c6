"""Holds retained values back from a new subscriber until their predecessors have reached it.

A publisher stores the last value of a batch, and then routes them all. It also stores the next batch before this one
has arrived. So the store is ahead of the live messages. After a read, the subscriber's node therefore asks each node to
answer once what it has stored has arrived at the subscriber's group. Then the backlog or the session's queue has the
older values in front of the stored one. Publishers never wait for this.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from cluster.types import transient_group_of
from node.broker.effects import PeerAnnouncement
from node.broker.queues import commands
from node.broker.queues.commands.internal import announce
from node.session.context import SessionContext
from node.session.pending_requests import Script, Signal, Task

WAIT_MS_MAX: Final = 2_000
"""A node that stalls must not keep all retained messages from all subscribers."""
PAYLOAD_PREFIX: Final = b"{"
"""Tells its announcements from those of interest.py."""


@dataclass(slots=True)
class _BarrierRequest:
    """All subscribers of one turn, vhost and group share it."""

    awaited: set[int] = field(default_factory=set)
    answered: Signal = field(default_factory=Signal)


class RoutingBarrier:
    """Both ends of the exchange."""

    def __init__(self, context: SessionContext, next_turn: Signal) -> None:
        self._node = context.node
        self._requests = context.requests
        self._next_turn = next_turn
        self._unsent_requests: dict[tuple[str, int], _BarrierRequest] = {}
        self._sent_requests: dict[int, _BarrierRequest] = {}  # by number
        self._batches_in_routing: dict[Signal, str] = {}  # the batches that repeat a topic, with their vhosts
        self._routed_count = 0
        self._synced: dict[int, int] = {}  # by shard, the `_routed_count` up to which it has the messages

    # The subscriber's node

    def await_arrival(self, script: Task, vhost: str, group: int) -> Script:
        """Wait until `group`, a shard or this node's own, has the predecessors of all values that are stored by now."""
        if (question := self._unsent_requests.get((vhost, group))) is None:
            question = self._unsent_requests[vhost, group] = _BarrierRequest()
            self._requests.run(self._ask, vhost, group)
        yield from script.wait(question.answered, WAIT_MS_MAX)

    def _ask(self, task: Task, vhost: str, group: int) -> Script:
        try:
            yield from task.wait(self._next_turn)
        finally:
            question = self._unsent_requests.pop((vhost, group))
        number = self._node.next_id()
        question.awaited, self._sent_requests[number] = self._nodes_in_reach(), question
        try:
            for node in sorted(question.awaited):
                self._send(node, number=number, vhost=vhost, group=group)
            yield from task.wait(question.answered, WAIT_MS_MAX)
        finally:
            del self._sent_requests[number]

    def follow_peers(self) -> None:
        """Wait no longer for those that are out of reach."""
        for question in list(self._sent_requests.values()):
            self._stop_awaiting(question, question.awaited - self._nodes_in_reach())

    def _nodes_in_reach(self) -> set[int]:
        return {self._node.node_id, *self._node.reachable_peers()}

    def _stop_awaiting(self, question: _BarrierRequest, nodes: set[int]) -> None:
        question.awaited -= nodes
        if not question.awaited:
            question.answered.fire()

    # The publisher's node

    @contextmanager
    def routing(self, vhost: str, *, repeats_topic: bool) -> Iterator[None]:
        """Encloses a batch with retained messages, from before it is stored until it is submitted to its groups."""
        routed = Signal()
        if repeats_topic:
            self._batches_in_routing[routed] = vhost
        try:
            yield
        finally:
            self._routed_count += 1
            self._batches_in_routing.pop(routed, None)
            routed.fire()

    def _answer(self, task: Task, asker: int, number: int, vhost: str, group: int) -> Script:
        """A group applies a node's commands in order. So in the asker's own, the answer itself follows the messages."""
        node = self._node
        for routed in [each for each, its_vhost in self._batches_in_routing.items() if its_vhost == vhost]:
            if routed in self._batches_in_routing:
                yield from task.wait(routed, WAIT_MS_MAX)
            if routed in self._batches_in_routing:
                return  # nobody waits any more
        count = self._routed_count
        if (
            group != transient_group_of(asker)
            and node.has_group(group)
            and self._synced.get(group, 0) < count
        ):
            node.submit(group, commands.sync_point(task.request(group, has_deadline=True)))
            yield
            self._synced[group] = count
        self._send(asker, number=number)

    # Between the nodes

    def receive(self, effect: PeerAnnouncement) -> None:
        fields = json.loads(effect.payload)
        if "group" in fields:
            self._requests.run(
                self._answer, effect.origin, fields["number"], fields["vhost"], fields["group"]
            )
        elif (question := self._sent_requests.get(fields["number"])) is not None:
            self._stop_awaiting(question, {effect.origin})

    def _send(self, node: int, **fields: object) -> None:
        if self._node.has_group(group := transient_group_of(node)):
            self._node.submit(group, announce(0, json.dumps(fields).encode()))
