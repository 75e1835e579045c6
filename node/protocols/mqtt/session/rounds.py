"""Lets the clients of a crowd share their rounds of consensus, although their sessions are in different shards.

A pipeline gathers commands only while its own batch is in flight (cluster/replication/origin.py). Sessions are spread
over all shards, so most would find their pipeline idle, and each would cost an entry, envelopes and a flush of its own.
Here the same rule holds across the shards: while several have requests in flight, scripts wait, and go on together.

Only connecting and subscribing wait here. Messages and acknowledgements never do.
"""

from collections.abc import Callable, Generator
from typing import Any, Concatenate, Final, ParamSpec

from node.broker.queues.commands import Parts
from node.limits import NEVER_MS
from node.session.pending_requests import PendingRequests, Script, Signal, Task

CROWDED_SHARDS: Final = 4
"""Nobody waits while fewer have requests in flight. So neither a few clients nor a shard without a leader delay any."""
WAIT_MS_MAX: Final = 500
COHORT_MAX: Final = 256
"""So many scripts are worth a round of their own, and no more go on in one turn."""

Fields = ParamSpec("Fields")


class SharedRounds:
    """Attributes: in_flight: by shard, the id of its last request, until `step` finds it answered."""

    def __init__(self, requests: PendingRequests) -> None:
        self._requests = requests
        self.in_flight: dict[int, int] = {}
        self.timer_due_ms = NEVER_MS
        self.next_round = Signal()
        self._is_starting = False

    @property
    def is_crowded(self) -> bool:
        return not self._is_starting and (
            len(self.in_flight) >= CROWDED_SHARDS or bool(self.next_round.waits)
        )

    @property
    def is_due(self) -> bool:
        """Whether `step` would start a round."""
        count = len(self.next_round.waits)
        return count >= COHORT_MAX or (count > 0 and len(self.in_flight) < CROWDED_SHARDS)

    def join(self, script: Task) -> Script:
        """Call this before `ask`. In a crowd, it waits for the next round."""
        if self.is_crowded:
            if self.timer_due_ms == NEVER_MS:
                self._requests.timers.after(WAIT_MS_MAX, self)
            yield from script.wait(self.next_round)

    def ask(
        self,
        script: Task,
        shard: int,
        command: Callable[Concatenate[int, Fields], Parts],
        /,
        *args: Fields.args,
        **kwargs: Fields.kwargs,
    ) -> Generator[None, Any, Any]:
        """Like `Task.ask`."""
        request_id = self.in_flight[shard] = script.request(shard)
        self._requests.node.submit(shard, command(request_id, *args, **kwargs))
        return (yield)

    def step(self) -> None:
        """Call this once in a turn, while requests are in flight or scripts wait."""
        waiter = self._requests.waiter
        self.in_flight = {shard: last for shard, last in self.in_flight.items() if waiter(last) is not None}
        if not self.is_due:
            return
        self._is_starting = True
        for _ in range(min(len(self.next_round.waits), COHORT_MAX)):
            self.next_round.fire_first()
        self._is_starting = False
        self._requests.timers.drop(self)
        if self.next_round.waits:
            self._requests.timers.after(WAIT_MS_MAX, self)

    def on_timer(self, _now_ms: int) -> None:
        self.in_flight.clear()
