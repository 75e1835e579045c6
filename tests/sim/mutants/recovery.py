"""Planted bugs of the recovery from a lost majority, for the stories of tests/sim/recovery.py."""

import pytest

from cluster.multiraft.gateways import Gateways
from cluster.raft import forced, membership
from cluster.recovery import plan
from cluster.recovery.survey import Loss
from node.broker.metadata import changes
from node.broker.metadata.state.uid_gaps import UidGaps
from node.broker.queues import commands

Patch = pytest.MonkeyPatch


def any_survivor_is_the_source(patch: Patch) -> None:
    patch.setattr(plan, "choose_source", lambda replicas: replicas[0])


def a_plan_conceals_losses(patch: Patch) -> None:
    restart = plan.GroupRestart
    patch.setattr(plan, "GroupRestart", lambda *fields: restart(*fields)._replace(loss=Loss.NONE))


def gateways_keep_their_cursors(patch: Patch) -> None:
    patch.setattr(Gateways, "reset", lambda gateways, gids: None)


def a_forced_configuration_is_not_in_the_log(patch: Patch) -> None:
    """A restart or a new member goes back to the lost voters."""
    force, encode = forced.force, membership.encode_change

    def in_memory(raft, term, members, entries=()):
        force(raft, term, members, entries)
        raft.configuration = membership.Configuration((raft.id,), tuple(sorted(set(members) - {raft.id})))

    patch.setattr(forced, "force", in_memory)
    patch.setattr(forced, "encode_change", lambda change: encode(membership.LEAVE_JOINT))


def a_recovered_roster_has_only_the_next_revision(patch: Patch) -> None:
    patch.setattr(plan, "GENERATION_SHIFT", 0)


def uids_are_given_out_again(patch: Patch) -> None:
    patch.setattr(changes, "skip_uids", lambda: ())


def unknown_queues_are_orphans(patch: Patch) -> None:
    patch.setattr(UidGaps, "__contains__", lambda gaps, uid: False)


def targets_remember_the_numbers_of_lost_dead_letters(patch: Patch) -> None:
    patch.setattr(commands, "drop_all_sources", commands.tick)


MUTANTS = [
    (any_survivor_is_the_source, 6),
    (a_plan_conceals_losses, 1),
    (a_forced_configuration_is_not_in_the_log, 1),
    (a_recovered_roster_has_only_the_next_revision, 1),
    (gateways_keep_their_cursors, 5),
    (uids_are_given_out_again, 16),
    (unknown_queues_are_orphans, 16),
    (targets_remember_the_numbers_of_lost_dead_letters, 11),
]
