"""Planted bugs of the relay, and of replicas that come and go. Each counts only if its own invariant finds it."""

from cluster.interfaces import LostEntry, RepairPending
from cluster.membership import planner
from cluster.multiraft import replica_set
from cluster.multiraft.replica_set import ReplicaSet
from cluster.replication import relay
from cluster.replication.gateway import Gateway
from cluster.replication.group import Group
from cluster.replication.outbox import RelayBuffer, RelayBuffers
from cluster.roster import Placement
from node.relay.endpoint import RelayEndpoint
from node.relay.record_cache import RecordCache
from tests.sim.mutants.members import Patch, found_as


@found_as("wrong effects")
def a_gateway_passes_over_a_lost_frame(patch: Patch) -> None:
    original = Gateway.receive_frame

    def receive_frame(self, frame, *rest):
        original(self, frame if frame.is_over else frame._replace(after=0), *rest)

    patch.setattr(Gateway, "receive_frame", receive_frame)


@found_as("wrong effects")
def a_gateway_takes_a_late_frame_again(patch: Patch) -> None:
    original = Gateway.receive_frame

    def receive_frame(self, frame, unpack, now_ms, output):
        if frame.payload and frame.epoch == self.pipeline.epoch and frame.upto <= self.cursor:
            output.effects += unpack(self.id, frame.payload, frame.after, now_ms)
        original(self, frame, unpack, now_ms, output)

    patch.setattr(Gateway, "receive_frame", receive_frame)


@found_as("wrong effects")
def a_replica_takes_over_before_it_has_caught_up_with_its_gateway(patch: Patch) -> None:
    original = Group.collect

    def collect(self, *rest):
        if self.gateway is not None and 0 < self.applied < self.gateway.cursor:
            self.gateway.cursor = self.applied
        original(self, *rest)

    patch.setattr(Group, "collect", collect)


@found_as("effects differ")
def an_outbox_that_begins_late_claims_the_whole_epoch(patch: Patch) -> None:
    original = RelayBuffers.set_origins
    patch.setattr(RelayBuffers, "set_origins", lambda self, origins, _: original(self, origins, 0))


@found_as("lost")
def a_message_that_a_gateway_lacks_is_settled(patch: Patch) -> None:
    original = RelayEndpoint.locate

    def locate(self, group, piece):
        try:
            return original(self, group, piece)
        except RepairPending:
            raise LostEntry from None

    patch.setattr(RelayEndpoint, "locate", locate)


@found_as("staying node disturbed")
def the_relay_does_not_go_on_where_a_replica_stopped(patch: Patch) -> None:
    original = ReplicaSet.delete

    def delete(self, group, turn):
        write = original(self, group, turn)
        self.gateways[group.id].cursor = 0
        return write

    patch.setattr(ReplicaSet, "delete", delete)


@found_as("voter deletes its replica")
def a_replica_is_deleted_once_the_roster_does_not_want_it(patch: Patch) -> None:
    patch.setattr(relay, "is_voter", lambda configuration, node: False)
    patch.setattr(replica_set, "members", lambda _: ())


@found_as("whole too early")
def a_replica_that_is_created_again_counts_at_once(patch: Patch) -> None:
    original = ReplicaSet.delete

    def delete(self, group, turn):
        write = original(self, group, turn)
        write.hard_state = write.hard_state._replace(recovering=False)
        return write

    patch.setattr(ReplicaSet, "delete", delete)


@found_as("two voters on one node")
def the_planner_takes_processes_for_nodes(patch: Patch) -> None:
    original = planner.plan

    def plan(roster, available, *rest):
        def crowded(placement):
            node = roster.members[placement.leader].profile.node_name
            siblings = [each.id for each in roster.processes_of(node) if each.id in available]
            voters = list(dict.fromkeys([placement.leader, *siblings, *placement.voters]))
            return Placement(tuple(sorted(voters[: len(placement.voters)])), placement.leader)

        return tuple(map(crowded, original(roster, available, *rest)))

    patch.setattr(planner, "plan", plan)


@found_as("unbounded outbox")
def an_outbox_takes_any_number_of_entries(patch: Patch) -> None:
    patch.setattr(RelayBuffer, "add", lambda self, index, effects: self.items.append((index, effects)))


@found_as("relay keeps garbage")
def outboxes_do_not_age(patch: Patch) -> None:
    patch.setattr(RelayBuffers, "age", lambda self, applied: None)


@found_as("unbounded cache")
def the_record_cache_counts_only_its_newest_payload(patch: Patch) -> None:
    original = RecordCache.add

    def add(self, *rest):
        self.size_bytes = 0
        original(self, *rest)

    patch.setattr(RecordCache, "add", add)


@found_as("no convergence")
def surplus_copies_stay(patch: Patch) -> None:
    patch.setattr(ReplicaSet, "is_surplus", lambda self, group, status: False)


MUTANTS = [
    (a_message_that_a_gateway_lacks_is_settled, 2),
    (a_gateway_passes_over_a_lost_frame, 2),
    (a_gateway_takes_a_late_frame_again, 3),
    (an_outbox_that_begins_late_claims_the_whole_epoch, 2),
    (an_outbox_takes_any_number_of_entries, 3),
    (outboxes_do_not_age, 1),
    (the_record_cache_counts_only_its_newest_payload, 2),
]
MOVE_MUTANTS = [
    (a_replica_takes_over_before_it_has_caught_up_with_its_gateway, 7),
    (the_relay_does_not_go_on_where_a_replica_stopped, 7),
    (a_replica_is_deleted_once_the_roster_does_not_want_it, 2),
    (a_replica_that_is_created_again_counts_at_once, 7),
    (the_planner_takes_processes_for_nodes, 22),
    (surplus_copies_stay, 2),
]
