"""The consumers of a queue are paused again and again. When they go on, they get every message."""

from cluster.types import GroupId
from node.broker.queues.commands import pause_queue
from node.core import NodeCore
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain

POLL_MS = 100


class Pausing(Plain):
    """A queue that is often paused."""

    name = "paused"
    is_open = True

    def clients(self) -> list[Actor]:
        # Nobody takes messages without acks: what is on its way to a client that dies would be lost.
        modes = ("ack", "ack", "ack", "get")
        consumers = [
            Consumer(self.run, f"consumer{number}-paused", self.name, mode=mode)
            for number, mode in enumerate(modes)
        ]
        return [FeaturePublisher(self), Pauser(self), *consumers]


class Pauser(Actor):
    """Pauses the consumers, or lets them go on, through the node that it is connected to."""

    def __init__(self, feature: Pausing) -> None:
        super().__init__(feature.run, "pauser")
        self.feature = feature

    def act(self) -> None:
        assert self.client is not None
        if not self.run.world.nodes[self.client.node].paused and self.rng.random() < 0.3:
            self.ask(self.run.cluster.cores[self.client.node], is_paused=self.rng.random() < 0.5)

    def ask(self, core: NodeCore, *, is_paused: bool) -> None:
        """Have the group carry it out."""
        record = core.metadata.topology.queue("/", self.feature.name)
        if record is None:
            return
        self.run.world.note(f"n{core.node_id}", "pauses" if is_paused else "continues", record.name)
        machine = core.shards.get(record.group)
        self.feature.count("seen paused", machine is not None and machine.pause(record.uid) is not None)
        request_id = core.next_id()  # nobody waits for the reply
        core.submit(record.group, pause_queue(request_id, record.uid, is_paused=is_paused, by="pauser"))
        self.run.world.wake(self.run.world.nodes[core.node_id])

    def stop(self) -> None:
        super().stop()
        self._end_pause()

    def _end_pause(self) -> None:
        """A pause that was asked for earlier may still come. So check again later."""
        for core in self.run.cluster.cores.values():
            record = core.metadata.topology.queue("/", self.feature.name)
            if record is None or record.group not in core.shards:
                continue
            if core.shards[GroupId(record.group)].pause(record.uid) is not None:
                self.ask(core, is_paused=False)
                break
        self.run.world.after(POLL_MS, self._end_pause)
