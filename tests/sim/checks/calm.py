"""In a run without faults, the clients of a node that stays notice nothing of the changes around them."""

from typing import TYPE_CHECKING

from cluster.membership.availability import Readiness
from cluster.replication.turn import Turn
from cluster.roster import State
from node.message.field_types import Table
from tests.amqp_client import Received
from tests.node.parts import health_of
from tests.sim.checks.history import Message, Violation
from tests.sim.clients.actors import Actor, Consumer, Publisher
from tests.sim.part import Part
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.run import Run

QUEUE = "calm"
"""Its consumers ack all that they get, so nothing else explains a redelivery."""


class CalmChecks(Part):
    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self._serving: set[int] = set()
        self._holders: dict[Message, int] = {}  # the node that has delivered each last
        self._is_stopped = False

    def queues(self) -> dict[str, Table]:
        return {QUEUE: {}}

    def cast(self) -> list[Actor]:
        self.run.world.on_turn.append(self._check_turn)
        self.run.watchers[QUEUE] = self._delivered
        consumers = [Consumer(self.run, f"calm{number}", QUEUE, mode="drain") for number in range(2)]
        return [Publisher(self.run, "calm", [("", QUEUE, (QUEUE,))]), *consumers]

    def stop(self) -> None:
        """The clients go away by themselves."""
        self._is_stopped = True

    def _stays(self, node: int) -> bool:
        """Whether it serves, and nobody has ever asked it to leave."""
        members = [roster.members.get(node) for roster in self.run.model.rosters.values()]
        return node in self._serving and not any(each and each.state is State.LEAVING for each in members)

    def _check_turn(self, sim: SimNode, turn: Turn) -> None:
        readiness = health_of(self.run.cluster.cores[sim.id]).availability.readiness
        if readiness is Readiness.SERVING:
            self._serving.add(sim.id)
        if (turn.reset_groups or readiness.is_cut_off) and self._stays(sim.id):
            raise Violation(
                "staying node disturbed",
                f"n{sim.id} is {readiness.value}, its sessions end in {turn.reset_groups}",
            )

    def closed(self, node: int, text: str) -> None:
        """The broker has closed a connection."""
        if self._stays(node):
            raise Violation("staying node disturbed", f"n{node} closes a connection: {text}")

    def _delivered(self, consumer: Consumer, message: Message, _: Received) -> None:
        assert consumer.client is not None
        node = self._holders.get(message)
        if node is not None and self._stays(node) and not self._is_stopped:
            raise Violation("staying node disturbed", f"{message}, which n{node} has delivered, comes again")
        self.run.changes["deliveries without faults"] += 1
        self._holders[message] = consumer.client.node
