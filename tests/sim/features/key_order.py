"""Order by key: no client gets a message before the earlier ones of its key are settled, or while another has one."""

import random
from typing import TYPE_CHECKING

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.queues.handlers import reconfigure
from node.broker.queues.ordering import key_order
from node.broker.queues.state import key_index, parked
from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.session.topology.queue_creation import arguments_command
from tests.amqp_client import Received
from tests.sim.checks.history import Message
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain
from tests.sim.features.retries import RequeueingConsumer

if TYPE_CHECKING:
    from tests.sim.run import Run

HEADERS = ("one", "other")
"""Their values differ, but group the messages alike. So the order must hold through each change between them."""
CHANGES_MAX = 3


class KeyOrder(Plain):
    """x-order-by, in some runs with delayed retries."""

    name = "ordered"

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self.key_count = rng.choice((4, 8, 30))
        self.has_retries = rng.random() < 0.5
        self.keys: dict[Message, int] = {}
        self.consumers: list[Consumer] = []
        run.history.unordered[self.name] = None
        run.limits.constants += [
            (parked, "BLOCK_POSITIONS", rng.choice((2, 5, 256))),
            (key_index, "SEGMENT_POSITIONS", 7),
            (key_order, "LOOK_AHEAD_RUNS", rng.choice((1, 1024))),
            (reconfigure, "BACKFILL_RUNS_MAX", rng.choice((20, 8192))),
        ]

    def arguments(self) -> Table:
        retries: Table = {"x-delayed-retry-type": "all", "x-delayed-retry-min": 40}
        return {"x-order-by": f"header:{HEADERS[0]}", **(retries if self.has_retries else {})}

    def clients(self) -> list[Actor]:
        self.consumers = [
            Consumer(self.run, "consumer1-ordered", self.name),
            Consumer(self.run, "consumer2-ordered", self.name, mode=self.rng.choice(("ack", "get"))),
            RequeueingConsumer(self.run, "consumer3-ordered", self.name),
        ]
        return [FeaturePublisher(self), Rekeyer(self.run, "rekeyer"), *self.consumers]

    def properties(self, message: Message) -> BasicProperties:
        key = self.keys[message] = self.run.rng.randrange(self.key_count)
        return BasicProperties(delivery_mode=2, headers={name: f"{name}{key}" for name in HEADERS})

    def delivered(self, consumer: Consumer, message: Message, event: Received) -> None:
        run, key = self.run, self.keys[message]
        run.changes["deliveries by key"] += 1
        run.changes["redeliveries by key"] += event.method.redelivered
        queues = [
            each.machine._queues.get(run.uids[self.name])
            for each in run.cluster.replicas(consumer.group).values()
        ]
        run.changes["deliveries by key during a backfill"] += any(
            each and each.kind.is_rekeying for each in queues
        )
        of_key = [each for each in self.model.arrivals if self.keys.get(each) == key]
        at = of_key.index(message)
        if unsettled := [each for each in of_key[:at] if (self.name, each) not in run.history.acked]:
            run.violate("key out of order", f"{message} comes before {unsettled[0]} is settled")
        if not self._keeps_its_messages(consumer):
            run.changes["deliveries by key to a consumer that has ended"] += 1
            return
        if later := [each for each in of_key[at + 1 :] if (self.name, each) in run.history.delivered]:
            run.violate("key out of order", f"{message} comes after {later[0]}")
        for other in self.consumers:
            if (
                other is not consumer
                and self._keeps_its_messages(other)
                and key in map(self.keys.get, other.held.values())
            ):
                run.violate("key at two consumers", f"{other.name} and {consumer.name}: {message}")

    def _keeps_its_messages(self, consumer: Consumer) -> bool:
        """Whether the broker cannot have taken them back."""
        client = consumer.client
        return (
            client is not None
            and consumer.is_open
            and not consumer.is_recovering
            and client.is_writable
            and not client.is_ending
            and self.run.is_current(client, consumer.group)
        )


class Rekeyer(Actor):
    """Changes the header of the key, at moments when messages are parked."""

    def act(self) -> None:
        assert self.client is not None
        run, node = self.run, self.run.world.nodes[self.client.node]
        core, count = run.cluster.cores[node.id], run.changes["changes of a key"]
        record = core.metadata.topology.queue("/", KeyOrder.name)
        if node.paused or record is None or record.group not in core.shards:
            return
        queue = core.shards[record.group]._queues.get(record.uid)
        if queue is None or not queue.kind.parked or not core.has_version(METADATA_GROUP, KeyOrder.since):
            return
        if queue.settings.order_by != record.settings.order_by:
            core.submit(record.group, arguments_command(core.metadata, record.uid, 0))
        elif count < CHANGES_MAX and queue.kind.order.parked.count and self.rng.random() < 0.3:
            run.changes["changes of a key"] += 1
            arguments = {"x-order-by": f"header:{HEADERS[(count + 1) % 2]}"}
            core.submit(METADATA_GROUP, changes.change_queue(0, "/", KeyOrder.name, arguments))
        run.world.wake(node)
