"""Planted bugs that use a number again after a rollback. `tests/sim/rollbacks/` finds them."""

from typing import Any

from cluster.recovery import participant
from node.broker.queues import commands
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt import deliveries, lifecycle
from node.broker.queues.streams.stream import OFFSETS_PER_MS, Stream
from tests.sim import backups
from tests.sim.mutants.members import Patch, found_as


@found_as("lost: MqttSubscriber")
def a_publishers_packet_ids_stay_open(patch: Patch) -> None:
    def rolled_back(state: Any) -> None:
        for session in state.sessions.by_uid.values():
            deliveries.mark_ids_stale(state.engine, session)
            state.sessions.touch(session)

    patch.setattr(lifecycle, "rolled_back", rolled_back)


@found_as("lost: MqttSubscriber")
def a_subscribers_packet_ids_are_not_freed(patch: Patch) -> None:
    patch.setattr(deliveries, "mark_ids_stale", lambda engine, session: None)


@found_as("duplicate: MqttSubscriber")
def each_connection_frees_the_same_packet_ids(patch: Patch) -> None:
    patch.setattr(mqtt_commands, "free_stale_ids", lambda request_id, *_: commands.sync_point(request_id))
    patch.setattr(deliveries, "clear_stale_ids_on_pubrec", lambda *_: None)


@found_as(("lost: StreamReader", "lost: OffsetReader"))
def a_stream_gives_out_lost_offsets(patch: Patch) -> None:
    patch.setattr(Stream, "skip_lost_offsets", lambda stream, now, initial: None)


@found_as(("lost: StreamReader", "lost: OffsetReader"))
def each_restore_of_a_backup_skips_the_same_offsets(patch: Patch) -> None:
    skip = Stream.skip_lost_offsets
    patch.setattr(
        Stream,
        "skip_lost_offsets",
        lambda stream, now, initial: skip(stream, stream.next_offset // OFFSETS_PER_MS + 10**6, initial),
    )


@found_as("lost")
def a_recovery_tells_no_shard(patch: Patch) -> None:
    patch.setattr(participant, "DATA_LOSS_FLAG", 0)


@found_as("lost")
def queues_remember_the_numbers_of_a_shard_that_went_back(patch: Patch) -> None:
    patch.setattr(commands, "drop_all_sources", commands.tick)


@found_as("duplicate: MqttSubscriber")
def a_planned_switch_counts_as_a_rollback(patch: Patch) -> None:
    restored_rows = backups.restored_rows
    patch.setattr(backups, "restored_rows", lambda rows, is_rollback: restored_rows(rows))


MUTANTS = [
    (a_publishers_packet_ids_stay_open, 1),
    (a_subscribers_packet_ids_are_not_freed, 1),
    (each_connection_frees_the_same_packet_ids, 3),
    (a_stream_gives_out_lost_offsets, 1),
    (each_restore_of_a_backup_skips_the_same_offsets, 5),
    (a_recovery_tells_no_shard, 6),
    (a_planned_switch_counts_as_a_rollback, 3),
]
SOURCE_MUTANTS = [(queues_remember_the_numbers_of_a_shard_that_went_back, 1)]
