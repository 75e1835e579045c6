"""Faults that release 0.5.0 had, planted again. The workload `swarm` must find each, or else a scripted run."""

import pytest

from node.broker.effects import PendingSupply
from node.broker.queues.handlers import internal
from node.links.amqp.stream_cursor import StreamCursor
from node.protocols.mqtt.session.publishing.low_watermark import LowWatermark
from node.session.topology.queue_creation import QueueCreator
from tests.sim.mutants import partitions, queues, rollbacks
from tests.sim.mutants.members import found_as
from tests.sim.mutants.queues import needs

Patch = pytest.MonkeyPatch


@found_as("stale metadata")
@needs({"declarations"})
def a_change_is_answered_before_it_holds_everywhere(patch: Patch) -> None:
    partitions.a_change_waits_for_no_peer(patch)


@found_as("lost dead letter")
@needs({"ending queues"})
def a_queue_ends_with_its_dead_letters(patch: Patch) -> None:
    queues.an_outbox_ends_with_its_queue(patch)


@found_as("queue expired early")
def a_passive_declaration_renews_nothing(patch: Patch) -> None:
    patch.setattr(QueueCreator, "renew", QueueCreator.ensure)


@found_as("lost: a new message of a restored stream")
def a_link_names_a_message_by_its_offset_alone(patch: Patch) -> None:
    """A restored stream now skips the lost offsets, which would hide this fault. So that is taken out too."""
    rollbacks.a_stream_gives_out_lost_offsets(patch)
    found = StreamCursor.on_incarnations
    patch.setattr(StreamCursor, "on_incarnations", lambda cursor, _: found(cursor, ()))


@found_as("drained too early")
def a_drain_ends_after_its_first_round(patch: Patch) -> None:
    patch.setattr(internal, "pending_supply_of", lambda *_: PendingSupply.NOTHING)


@found_as("out of order")
def a_repeat_at_qos_2_follows_a_newer_message(patch: Patch) -> None:
    route = LowWatermark.route
    patch.setattr(LowWatermark, "route", lambda *arguments, **flags: min(route(*arguments, **flags), 0))
    patch.setattr(LowWatermark, "must_wait", lambda *_: False)


@found_as("out of order")
def a_repeat_at_qos_2_follows_a_newer_retained_value(patch: Patch) -> None:
    patch.setattr(LowWatermark, "stages", lambda _watermark, runs: iter([runs]))


MUTANTS = [
    (a_change_is_answered_before_it_holds_everywhere, 18),
    (a_queue_ends_with_its_dead_letters, 29),
]
"""Each with a seed that notices it."""

EXPIRY_MUTANTS = [(a_passive_declaration_renews_nothing, 22)]

RESTORED_LINK_MUTANTS = [(a_link_names_a_message_by_its_offset_alone, 3)]

PULL_MUTANTS = [(a_drain_ends_after_its_first_round, 1)]

REPEAT_MUTANTS = [
    (a_repeat_at_qos_2_follows_a_newer_message, 1),
    (a_repeat_at_qos_2_follows_a_newer_retained_value, 2),
]
