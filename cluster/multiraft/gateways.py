"""The gateways of one node: it gives them their ticks, turns and messages, and sends what they ask for."""

from collections.abc import Callable, Container

from cluster.cluster_time import Clock
from cluster.multiraft.replica_set import ReplicaSet
from cluster.replication.envelope import RelayFrame, RelayRequest, RelayStatus
from cluster.replication.gateway import Gateway
from cluster.replication.group import Group
from cluster.replication.messenger import Messenger
from cluster.replication.relay import EffectCodec
from cluster.replication.take_over import SERVING
from cluster.replication.turn import GroupOutput


class Gateways:
    """Args:
    dispatch: puts the batches, effects, passed barriers and the reset of a group's output into the turn.
    delete: gives up a replica.
    """

    def __init__(
        self,
        replicas: ReplicaSet,
        frames: EffectCodec,
        clock: Clock,
        *,
        messenger: Messenger,
        dispatch: Callable[[int, GroupOutput], None],
        delete: Callable[[Group], None],
    ) -> None:
        self._replicas = replicas
        self._gateways = replicas.gateways
        self._frame_codec = frames
        self._clock = clock
        self._messenger = messenger
        self._dispatch = dispatch
        self._delete_replica = delete
        # By group: the sender and its status.
        self.postponed_statuses: dict[int, tuple[int, RelayStatus]] = {}
        messenger.on(RelayStatus, self._receive_status)
        messenger.on(RelayFrame, self._receive_frame)

    def collect(self, turn: int) -> None:
        touched = self._replicas.touched_gateways
        for gateway in touched.values():
            output = GroupOutput()
            gateway.collect(turn, self._clock.now_ms, output)
            self._carry_out(gateway, output)
        touched.clear()

    def peer_down(self, node: int) -> None:
        for gateway in self._gateways.values():
            if gateway.leader == node:
                gateway.leader = 0

    def reset(self, gids: Container[int]) -> None:
        """A recovery may have taken back entries, and terms, that these gateways have seen."""
        for gateway in [each for each in self._gateways.values() if each.id in gids]:
            output = GroupOutput()
            gateway.forget(self._clock.now_ms, output)
            self._carry_out(gateway, output)

    def _receive_status(self, node: int, status: RelayStatus) -> None:
        """A surplus replica first applies what is committed: the relay may not reach back so far."""
        group = self._replicas.groups.get(status.group)
        if group is not None and group.state is SERVING and group.applied < group.raft.log.commit:
            self.postponed_statuses[group.id] = (node, status)
            group.touch()
        else:
            self._apply_status(node, status)

    def apply_postponed_statuses(self) -> None:
        """Call this between two turns."""
        postponed, self.postponed_statuses = self.postponed_statuses, {}
        for node, status in postponed.values():
            group = self._replicas.groups.get(status.group)
            if group is not None and group.id in self._replicas.touched and group.is_applying:
                self.postponed_statuses[group.id] = (node, status)
            else:
                self._apply_status(node, status)

    def _apply_status(self, node: int, status: RelayStatus) -> None:
        group = self._replicas.groups.get(status.group)
        if group is not None and self._replicas.is_surplus(group, status):
            self._delete_replica(group)
        if (gateway := self._gateways.get(status.group)) is not None:
            output = GroupOutput()
            gateway.receive_status(node, status, self._clock.now_ms, output)
            self._carry_out(gateway, output)

    def _receive_frame(self, node: int, frame: RelayFrame) -> None:
        if (gateway := self._gateways.get(frame.group)) is None:
            self._messenger.send(node, RelayRequest(frame.group, 0, 0))
            return
        output = GroupOutput()
        gateway.receive_frame(frame, self._frame_codec.unpack, self._clock.now_ms, output)
        self._carry_out(gateway, output)

    def _carry_out(self, gateway: Gateway, output: GroupOutput) -> None:
        for node, request in output.requests:
            self._messenger.send(node, request)
        self._dispatch(gateway.id, output)
