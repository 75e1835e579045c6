"""What a shard knows of evictions (node/control/eviction/): whose turn it is, and which sessions were ended."""

from dataclasses import dataclass
from typing import Final

from node.broker.queues.commands.special_ids import SHORT_QUEUE_MESSAGES_MAX
from node.broker.queues.state.queue import Queue

TURN_MS: Final = 60_000
"""For so long after one node has evicted from a shard, no other may. By then the space is free on all replicas."""
RECENT_MS: Final = 3_600_000
"""Evictions belong together until there was none for so long."""
NAMED_CLIENTS_MAX: Final = 3
CLIENT_ID_SIZE_MAX: Final = 100
RECORD_OVERHEAD_BYTES: Final = 64
"""About what a message takes beside its body."""


def is_far_behind(queue: Queue) -> bool:
    """Such a session may end although its client is connected, even if the command does not say that it has stalled."""
    return queue.ready_count + queue.unacked_count > SHORT_QUEUE_MESSAGES_MAX


@dataclass(slots=True)
class Evictions:
    """Attributes:
    turn_node, turn_ends_ts: who may evict. Only one shard is asked for that.
    last_ts: of the latest eviction; 0: there was none.
    recent_count, recent_clients: the sessions that were ended lately, and the vhosts and ids of the latest few.
    """

    turn_node: int = 0
    turn_ends_ts: int = 0
    last_ts: int = 0
    recent_count: int = 0
    recent_clients: tuple[tuple[int, str], ...] = ()

    def take_turn(self, node: int, now: int) -> bool:
        if node != self.turn_node and now < self.turn_ends_ts:
            return False
        self.turn_node, self.turn_ends_ts = node, now + TURN_MS
        return True

    def note_queue(self, now: int) -> None:
        if not self.is_recent(now):
            self.recent_count, self.recent_clients = 0, ()
        self.last_ts = now

    def note_session(self, vhost: int, client_id: str, now: int) -> None:
        self.note_queue(now)
        self.recent_count += 1
        self.recent_clients = ((vhost, client_id[:CLIENT_ID_SIZE_MAX]), *self.recent_clients)[
            :NAMED_CLIENTS_MAX
        ]

    def is_recent(self, now: int) -> bool:
        return self.last_ts > 0 and now - self.last_ts < RECENT_MS
