"""Planted bugs of a node that answers its peers, but makes no progress."""

from cluster.membership.leader_balancer import LeaderBalancer
from node.session.frontend import Frontend
from tests.sim.mutants.members import Patch, found_as


@found_as("no progress")
def a_leader_stays_with_a_stalled_disk(patch: Patch) -> None:
    """Its heartbeats keep the others from electing another."""
    patch.setattr(LeaderBalancer, "step_down_if_degraded", lambda balancer: None)


@found_as("no progress")
def a_stalled_node_keeps_its_clients(patch: Patch) -> None:
    patch.setattr(Frontend, "set_cut_off", lambda frontend, is_cut_off: None)


MUTANTS = [(a_leader_stays_with_a_stalled_disk, 1), (a_stalled_node_keeps_its_clients, 1)]
