"""Planted bugs of nodes that are alive and do not all reach each other."""

from cluster.membership.failure_detector import FailureDetector
from cluster.membership.invalidations import Invalidations
from cluster.membership.leader_balancer import LeaderBalancer
from cluster.membership.leases import Leases
from cluster.membership.metadata_lease import MetadataLease
from cluster.replication.transient_group import TransientProxy
from node.session.frontend import Frontend
from tests.sim.mutants.members import Patch, found_as


@found_as("duplicate without redelivered")
def a_lease_never_lapses(patch: Patch) -> None:
    """A node that comes back delivers what it was assigned before it went away."""
    patch.setattr(Leases, "update", lambda leases: leases.lapsed.clear())
    patch.setattr(Frontend, "withhold_deliveries", lambda frontend, outputs: outputs)


def a_refusal_stays_with_the_owner(patch: Patch) -> None:
    """A publisher on another node is not told that an exclusive queue is full."""
    original = TransientProxy.receive_expect
    patch.setattr(
        TransientProxy, "receive_expect", lambda proxy, expect, now_ms: original(proxy, expect, now_ms)[:0]
    )


@found_as("stale metadata")
def a_change_waits_for_no_peer(patch: Patch) -> None:
    """It is answered when its own node has applied it."""
    patch.setattr(Invalidations, "is_settled", lambda invalidations, index: True)


@found_as("stale metadata")
def a_promise_binds_nobody(patch: Patch) -> None:
    """A peer that is out of reach is passed over at once, although its lease still runs."""
    patch.setattr(MetadataLease, "has_open_promise_to", lambda lease, node: False)


def a_leader_stays_at_a_broken_link(patch: Patch) -> None:
    """The node at the other end has no leader."""
    patch.setattr(LeaderBalancer, "yield_to_fitter_voters", lambda balance, now_ms: None)


def a_node_that_is_cut_off_keeps_its_clients(patch: Patch) -> None:
    """They wait for ever."""
    patch.setattr(Frontend, "set_cut_off", lambda frontend, is_cut_off: None)


def a_resource_alarm_is_not_broadcast(patch: Patch) -> None:
    """Publishers of other nodes fill the disk of a node that is low on it."""
    patch.setattr(FailureDetector, "shortages", lambda proxies: {})


MUTANTS = [
    (a_refusal_stays_with_the_owner, 45),
    (a_change_waits_for_no_peer, 1),
]
LIVENESS_MUTANTS = [
    (a_node_that_is_cut_off_keeps_its_clients, 3),
    (a_leader_stays_at_a_broken_link, 4),
    (a_resource_alarm_is_not_broadcast, 1),
]
CUT_OFF_HOLDER_MUTANTS = [(a_promise_binds_nobody, 8)]
STALE_NODE_MUTANTS = [(a_lease_never_lapses, 3)]
