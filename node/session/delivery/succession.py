"""Succession: a consumer that reconnects through another node goes on in the order of its queue.

Its former node may still hold older messages for it: that node is dead and not given up yet, or its requeue is on the
way. Nothing tells a successor from a second consumer. So if all consumers of a queue belong to one session of another
node, the group refuses a newcomer for now, and challenges that node. The node vouches through the log, behind all that
it has submitted before. The newcomer attaches when the node has vouched, when the session has ended, or at a deadline.

The group keeps no state for this. The newcomer's node repeats its attach, and so learns of the session's end.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from cluster.backoff import Backoff
from node.broker.effects import LivenessChallenge, LivenessConfirmed
from node.broker.queues import commands
from node.session.delivery.consumer import Consumers
from node.session.pending_requests import Script, Signal, Task

ATTACH_BACKOFF = Backoff(20, 500)


@dataclass(slots=True)
class Newcomer:
    """A consumer that is about to attach."""

    since_ms: int
    is_predecessor_alive: bool = False
    liveness_confirmed: Signal = field(default_factory=Signal)


class Successions:
    """Both sides, on one node. `wait_ms_max` bounds the wait for a node that lives, and gets nothing committed."""

    def __init__(self, consumers: Consumers, wait_ms_max: int) -> None:
        self._consumers = consumers
        self._node = consumers.node
        self._wait_ms_max = wait_ms_max
        self._newcomers: dict[int, Newcomer] = {}  # by consumer id

    def receive(self, group: int, effect: LivenessChallenge | LivenessConfirmed) -> None:
        if isinstance(effect, LivenessChallenge):
            self.challenged(group, effect)
        else:
            self._on_liveness_confirmed(effect)

    # The newcomer's node

    @contextmanager
    def register_newcomer(self, consumer_id: int) -> Iterator[Newcomer]:
        newcomer = self._newcomers[consumer_id] = Newcomer(self._node.now_ms())
        try:
            yield newcomer
        finally:
            del self._newcomers[consumer_id]

    def must_wait(self, newcomer: Newcomer) -> bool:
        """Whether its next attach is to be refused while it has a predecessor."""
        is_overdue = self._node.now_ms() - newcomer.since_ms >= self._wait_ms_max
        return not (newcomer.is_predecessor_alive or is_overdue)

    def pause(self, script: Task, newcomer: Newcomer) -> Script:
        """Wait until the next attach is due. Each pause is about as long as all before it."""
        if not newcomer.is_predecessor_alive:
            yield from script.wait(
                newcomer.liveness_confirmed, ATTACH_BACKOFF.bound(self._node.now_ms() - newcomer.since_ms)
            )

    def _on_liveness_confirmed(self, effect: LivenessConfirmed) -> None:
        if (newcomer := self._newcomers.get(effect.newcomer)) is not None:
            newcomer.is_predecessor_alive = True
            newcomer.liveness_confirmed.fire()

    # The predecessor's node

    def challenged(self, group: int, effect: LivenessChallenge) -> None:
        """Vouch, unless the client has gone and its session has yet to submit its end."""
        consumer = self._consumers.by_id.get(effect.consumer)
        if consumer is None or consumer.writer is not None:
            self._node.submit(group, commands.confirm_liveness(effect.origin, effect.newcomer))
