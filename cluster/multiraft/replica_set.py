"""The replicas of one node: which groups it stores, and through what its sessions use each shard.

A shard's handle is the local replica, or a gateway while there is none or while it is still being copied. One takes
over at the very index where the other stops, so clients notice no move (replication/take_over.py).

A replica is created when the roster wants it here, or when a leader replicates to this node. It starts as recovering,
because an earlier one may have acknowledged entries. It is deleted only when a leader has shown a committed
configuration without this node that is newer than the whole local log. So any number of nodes may delete at once.
"""

from collections.abc import Callable, Mapping

from cluster.interfaces import MARK_MAX, GroupWrite, LogStore
from cluster.membership.placement import first_configuration_of
from cluster.raft.core import Raft
from cluster.raft.membership import is_voter, members
from cluster.replication.envelope import RelayStatus
from cluster.replication.gateway import Gateway
from cluster.replication.group import Group, Handle
from cluster.replication.origin import CommandPipeline
from cluster.replication.state_machine import StateMachine
from cluster.replication.take_over import MUTE, SERVING
from cluster.roster import Roster
from cluster.types import METADATA_GROUP, Configuration, HardState, SnapshotMeta


class ReplicaSet:
    """The dictionaries are changed in place, so others may keep them.

    Args:
        floor: the version that a group must have before it gets this node's commands.
        new_group: builds a replica from what the store has of it.
        on_handle: gets the first handle of each group, and each one that replaces it.

    Attributes:
        groups: the replicas, also those that are still being copied.
        gateways: for the shards whose sessions no local replica serves.
        handles: for every replicated group, ascending.
        touched, touched_gateways: the replicas and the gateways that have work in the next turn.
    """

    def __init__(
        self,
        node: int,
        epoch: int,
        store: LogStore,
        machines: Mapping[int, StateMachine],
        *,
        floor: int,
        new_group: Callable[[StateMachine, CommandPipeline, Gateway | None], Group],
        on_handle: Callable[[Handle], None],
    ) -> None:
        self.groups: dict[int, Group] = {}
        self.gateways: dict[int, Gateway] = {}
        self.handles: dict[int, Handle] = {}
        self.touched: dict[int, Group] = {}
        self.touched_gateways: dict[int, Gateway] = {}
        self._on_handle = on_handle
        self._node = node
        self._epoch = epoch
        self._floor = floor
        self._store = store
        self._unused_machines = dict(machines)  # those that no replica has taken yet
        # Not of one in use, which it would keep alive.
        self._new_blank_machine = machines[max(machines)].blank().blank
        self._new_group = new_group
        self.deleting: dict[int, int] = {}  # group -> the turn that deletes it
        self._deleted_replica_installs = 0
        # The store has every group in which this node ever took part, so it may found a new one.
        self._is_store_intact = not store.view(METADATA_GROUP).initial_state()[0].recovering

    @property
    def installs(self) -> int:
        """Snapshots installed since this process started."""
        return self._deleted_replica_installs + sum([group.installs for group in self.groups.values()])

    @property
    def is_recovering(self) -> bool:
        """Whether a majority lacks this node, because it lacks data. A copy for a planned move does not count."""
        return any(
            self._is_needed_as_voter(group)
            for group in self.groups.values()
            if group.raft.is_recovering_on_disk
        )

    def count_unrecovered(self) -> int:
        return len(self.leaders_of_unrecovered())

    def leaders_of_unrecovered(self) -> dict[int, int]:
        """By each group that may need entries which an earlier store of this node has. 0: no leader is known.

        The roster does not tell: a node keeps a vote that is to move until the shard's leader has moved it. Only a
        status shows that it has none.
        """
        recovering = {gid for gid, group in self.groups.items() if group.raft.is_recovering_on_disk}
        unheard = {gid for gid, gateway in self.gateways.items() if not gateway.term}
        leaders = {gid: self.handles[gid].leader for gid in sorted(recovering | unheard)}
        # The gateway of a voter gets no status, so only its replica knows the leader.
        return leaders | {gid: self.groups[gid].leader for gid in recovering if not leaders[gid]}

    def _is_needed_as_voter(self, group: Group) -> bool:
        if group.state is MUTE:
            # Voters get no status, so a gateway that has a leader is none.
            gateway = self.gateways[group.id]
            known = (gateway.configuration, group.configuration)
            return not gateway.leader and any(is_voter(each, self._node) for each in known)
        return not group.supports_gateways or is_voter(group.configuration, self._node)

    def count_busy(self) -> int:
        """The groups in which this node waits for a round: for its own commands, or as the leader."""
        count = 0
        for group in self.groups.values():
            raft = group.raft
            if not group.is_quiescent:
                count += group.pipeline.is_busy or (raft.is_leader and raft.log.commit < raft.log.last_index)
        return count

    def update_store_intact(self) -> None:
        """Call this after a turn of the metadata. A lost store knows all shards by the time that this has caught up."""
        self._is_store_intact = not self.groups[METADATA_GROUP].raft.recovering

    def follow(self, roster: Roster) -> range:
        """Have a handle for each group of the roster, and a replica of each that it wants here. Returns the new ids."""
        self._roster, known = roster, len(self.handles)
        for gid, placement in enumerate(roster.placements):
            if gid >= known:
                self._add(gid)
            if self._node in placement.voters:
                self.create(gid)
        return range(known, len(self.handles))

    def _add(self, gid: int) -> None:
        first = first_configuration_of(self._roster, gid)
        if self._node in first.voters and gid not in self._store.groups():
            self._store.add(gid, first, recovering=not self._is_store_intact)
        pipeline = CommandPipeline(self._node, gid, self._epoch, awaited_version=self._floor)
        is_stored = gid == METADATA_GROUP or self._is_stored(gid)
        if gid != METADATA_GROUP and (not is_stored or self._store.view(gid).initial_state()[0].recovering):
            self._use_gateway(pipeline, Configuration(self._roster.placements[gid].voters), cursor=0)
        if is_stored:
            self._open(pipeline)
        self.handles[gid].submit(())  # begins the epoch of this process, and so ends the earlier one

    def _is_stored(self, gid: int) -> bool:
        if gid not in self._store.groups():
            return False
        view = self._store.view(gid)
        is_empty = view.initial_state()[0].recovering and not view.last_index()
        return not is_empty or any(self._store.stored_below(gid, MARK_MAX))

    def _open(self, pipeline: CommandPipeline) -> None:
        """Load a replica from the store. It is mute if the shard has a gateway."""
        machine = self._unused_machines.pop(pipeline.group, None) or self._new_blank_machine()
        group = self.groups[pipeline.group] = self._new_group(
            machine, pipeline, self.gateways.get(pipeline.group)
        )
        if group.state is SERVING:
            self._install_handle(group)

    def _install_handle(self, handle: Handle) -> None:
        self.handles[handle.id] = handle
        self._on_handle(handle)

    def _use_gateway(self, pipeline: CommandPipeline, configuration: Configuration, *, cursor: int) -> None:
        gateway = self.gateways[pipeline.group] = Gateway(
            pipeline, configuration, self.touched_gateways, cursor
        )
        if pipeline.leader == self._node:
            pipeline.leader = 0
        self._install_handle(gateway)

    def create(self, gid: int) -> Group | None:
        """The replica of a group; an empty one if there was none. None: there can be none yet."""
        if gid not in self.groups and gid in self.gateways and gid not in self.deleting:
            if self._store.is_full and gid not in self._store.groups():
                return None  # the leader's next heartbeat tries again
            self._store.add(gid, first_configuration_of(self._roster, gid), recovering=True)
            self._open(self.gateways[gid].pipeline)
        return self.groups.get(gid)

    def on_replica_caught_up(self, group: Group) -> None:
        """A new replica has caught up with its gateway."""
        del self.gateways[group.id]
        self.touched_gateways.pop(group.id, None)
        self._install_handle(group)

    def is_surplus(self, group: Group, status: RelayStatus) -> bool:
        meta = status.meta
        is_wanted = self._node in (*members(meta.configuration), *self._roster.placements[group.id].voters)
        return not is_wanted and _is_behind(group.raft, meta)

    def delete(self, group: Group, turn: int) -> GroupWrite:
        """Give up a replica. Returns the write that empties it, and keeps its term and vote."""
        gid, raft = group.id, group.raft
        del self.groups[gid]
        self.touched.pop(gid, None)
        self._deleted_replica_installs += group.installs
        self.deleting[gid] = turn
        was_serving, barriers = group.state is SERVING, group.delete()
        if was_serving:
            self._use_gateway(group.pipeline, group.configuration, cursor=group.applied)
            gateway = self.gateways[gid]
            gateway.version = group.version
            gateway.touch()
            for request_id in barriers:
                gateway.barrier(request_id)
        empty = SnapshotMeta(0, 0, 0, first_configuration_of(self._roster, gid), 0)
        return GroupWrite(
            gid, install=empty, hard_state=HardState(raft.term, raft.voted_for, 0, recovering=True)
        )

    def persisted(self, turn: int) -> None:
        self.deleting = {gid: deleted for gid, deleted in self.deleting.items() if deleted > turn}


def _is_behind(raft: Raft, applied: SnapshotMeta) -> bool:
    """Whether a leader that has applied so much has all that this replica may have helped to commit."""
    return (raft.log.last_term, raft.last_index) <= (applied.term, applied.index)
