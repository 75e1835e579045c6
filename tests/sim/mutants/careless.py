"""Planted bugs by which a careless client harms others, or is harmed itself. The first three are those of 1.3.0."""

from typing import Any

import pytest

from cluster.interfaces import LostEntry
from cluster.replication.spill import SpilledEntries
from cluster.types import transient_group_of
from node.broker.queues.engine import Engine
from node.broker.queues.state.queue import Queue
from node.core import NodeCore
from node.session.delivery.read_ahead import ReadAheadBuffer
from tests.sim.mutants.members import found_as

Patch = pytest.MonkeyPatch


@found_as("healthy flow stops: publisher")
def an_exclusive_queue_beyond_its_share_holds_up_its_publishers(patch: Patch) -> None:
    original = NodeCore.tick

    def tick(core: NodeCore, now_ms: int) -> bool:
        if core.loops.exclusive_backlogs.disk_bytes:
            queues = core.queues[transient_group_of(core.node_id)].stored_queues()
            core.frontend.context.router.hold_publishers(0, [uid for uid in queues if queues[uid].held_count])
        return original(core, now_ms)

    patch.setattr(NodeCore, "tick", tick)


@found_as("healthy flow stops: publisher")
def waiting_dead_letters_hold_up_publishers_by_default(patch: Patch) -> None:
    original = Engine.index_waiting_letters

    def index_waiting_letters(engine: Engine, queue: Queue) -> None:
        original(engine, queue)
        if queue.outbox.waiting is not None and queue.outbox.waiting.is_at_bound():
            engine.holding_publishers[queue.uid] = None

    patch.setattr(Engine, "index_waiting_letters", index_waiting_letters)


@found_as("delivered after its TTL")
def unsent_messages_escape_their_ttl(patch: Patch) -> None:
    patch.setattr(ReadAheadBuffer, "is_overdue", lambda *_: False)


@found_as("healthy flow stops: careful")
def unsent_messages_are_kept_from_other_consumers(patch: Patch) -> None:
    unsent_messages_escape_their_ttl(patch)


@found_as("backlog is lost")
def a_backlog_beyond_its_share_is_dropped(patch: Patch) -> None:
    def read(_entries: SpilledEntries, index: int) -> None:
        raise LostEntry(index)

    patch.setattr(SpilledEntries, "read", read)


MUTANTS: list[tuple[Any, int]] = [
    (an_exclusive_queue_beyond_its_share_holds_up_its_publishers, 25),
    (waiting_dead_letters_hold_up_publishers_by_default, 13),
    (unsent_messages_escape_their_ttl, 14),
    (unsent_messages_are_kept_from_other_consumers, 21),
    (a_backlog_beyond_its_share_is_dropped, 25),
]
