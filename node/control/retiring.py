"""What a node does when its cluster is retired. A retirement has two steps, and each is a change of the metadata.

In the first, the node takes no new clients and delivers nothing more. It lets its consumers ack what they hold and its
links hand over, and then closes all clients as it does when it stops.

The final step ends whatever is left at once. Its reply waits for the metadata lease, and a node confirms nothing
without that lease. So from then on no node confirms, delivers or takes an ack, even if it has missed both steps.
It also stops the clocks of the shards, so that nothing expires (node/broker/queues/clock.py).
"""

from collections.abc import Callable, Mapping
from typing import Final

from cluster.replication.group import Handle
from cluster.types import METADATA_GROUP
from node.broker.metadata.sites import Retirement
from node.broker.queues.clock import note_retirement
from node.session.control_loop import ControlLoop
from node.session.frontend import Frontend
from node.session.interfaces import LINK
from node.session.pending_requests import Script, Task
from node.session.worker import Worker

ACK_WAIT_MS_MIN: Final = 200
"""Clients stay for so long even if no consumer holds a message: other answers, such as PUBREL, may be on their way."""
ACK_WAIT_MS_MAX: Final = 2_000
"""A consumer that needs longer gets its messages again from the successor."""
CHECK_MS: Final = 50
"""Between two looks at the clients. A signal would cost every ack a call, for something that happens once."""


class RetirementController(ControlLoop):
    """Attributes: on_change: is called when a retirement has begun or is cleared."""

    is_critical = True  # a node that misses the final step must not go on

    def __init__(self, frontend: Frontend, handles: Mapping[int, Handle]) -> None:
        self._frontend = frontend
        self._context = frontend.context
        self._handles = handles
        self._current_retirement: Retirement | None = None
        # The shards: the id of a retirement, and whether it is cleared.
        self._announced_retirement = (0, True)
        self.on_change: Callable[[], None] = lambda: None
        self.on_metadata()

    @property
    def is_quiet(self) -> bool:
        """Whether this node is retired, has closed its clients, and the groups have applied all that these sent."""
        return (
            self._current_retirement is not None
            and all(session.ended for session in self._frontend.sessions())
            and not self._context.consumers.ack_batcher.by_group
            and all(each.pipeline.applied == each.pipeline.submitted for each in self._handles.values())
        )

    def on_metadata(self) -> None:
        """No effect of the same turn has reached a client yet."""
        self._tell_shards()
        retirement = self._context.node.metadata.standbys.retirement
        if retirement == self._current_retirement:
            return
        self._current_retirement = retirement
        self._frontend.set_retired(is_retired=retirement is not None)
        if retirement is not None:
            text = f"the cluster {retirement.text}; connect to that"
            if retirement.is_final:
                self._frontend.fail_all(text)
            else:
                Worker(self._context.requests).run(self._close_clients, retirement, text)
        self.on_change()

    def _tell_shards(self) -> None:
        """Each process repeats it, because the last one may have ended too early."""
        standbys = self._context.node.metadata.standbys
        fence = standbys.retirement if standbys.is_fenced else None
        news = (standbys.cleared_retirement_id, True) if fence is None else (fence.id, False)
        if news != self._announced_retirement:
            self._announced_retirement = news
            for shard in [group for group in self._handles if group != METADATA_GROUP]:
                Worker(self._context.requests).run(self._tell_shard, shard)

    def _tell_shard(self, task: Task, shard: int) -> Script:
        retirement_id, is_cleared = self._announced_retirement
        yield from task.ask(shard, note_retirement, retirement_id, is_cleared=is_cleared)

    def _close_clients(self, task: Task, retirement: Retirement, text: str) -> Script:
        node = self._context.node
        ends_ms = node.now_ms() + ACK_WAIT_MS_MAX
        yield from task.sleep(ACK_WAIT_MS_MIN)
        while node.now_ms() < ends_ms and self._awaits_clients():
            yield from task.sleep(CHECK_MS)
        if self._current_retirement is retirement:
            self._frontend.close_all(text)

    def _awaits_clients(self) -> bool:
        consumers = self._context.consumers.by_id.values()
        throttled_bytes = self._context.input_budget.budget.held_by  # other held input waits for the lease
        return any(each.limits.unacked and each.writer is not None for each in consumers) or any(
            not each.ended and (each.kind is LINK or len(each.held_input) > throttled_bytes(each.conn))
            for each in self._frontend.sessions()
        )
