"""Drives the MQTT commands of a shard. After each entry, a replica that restarts must equal those that did not."""

from typing import Any, NamedTuple

from node.broker.effects import Deliver, Reply, SessionOpened
from node.broker.queues import commands
from node.broker.queues.commands import Parts
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt.state import MqttState
from tests.broker.queues.driver import CONFIG, enqueue, packed
from tests.broker.queues.replicas import Effects, Replicas

VHOST = 5
QUEUE = 7
WILL = packed(1, 4)


class Client(NamedTuple):
    node: int
    connection: int
    opened: SessionOpened

    @property
    def owner(self) -> tuple[int, int]:
        return self.connection, self.opened.session


def deliveries(effects: Effects) -> list[tuple[int, int, bool]]:
    """(delivery id, record number, redelivered) of each delivered message."""
    return [
        (piece.first_id + k, piece.first_record + k, bool(piece.redelivery))
        for _, effect in effects
        if isinstance(effect, Deliver)
        for piece in effect.slices
        for k in range(piece.count)
    ]


class Shard(Replicas):
    """Attributes: effects: of the last `ask`. A client's consumer has the id of its connection."""

    def __init__(self) -> None:
        super().__init__()
        self.effects: Effects = []
        self.connection = 0

    def ask(self, command: Parts, origin: int = 1) -> Any:
        self.effects = self.submit(command, origin)
        (value,) = [effect.value for _, effect in self.effects if isinstance(effect, Reply)]
        return value

    def open(
        self, client_id: str = "c", *, node: int = 1, user: str = "ann", vhost: int = VHOST, **options: Any
    ) -> Client:
        self.connection += 1
        options = {"clean_start": False, "expiry_s": 60, "will": b"", "will_delay_s": 0} | options
        command = mqtt.open_session(1, self.connection, vhost, client_id, user, **options)
        return Client(node, self.connection, self.ask(command, node))

    def attach(self, client: Client, *, uid: int = QUEUE, window: int = 3) -> Any:
        return self.ask(
            mqtt.attach_session(1, *client.owner, uid, client.connection, window=window), client.node
        )

    def close(self, client: Client, **options: Any) -> Any:
        options = {"has_will": True, "expiry_s": 60, "first_unsent": 0} | options
        return self.ask(mqtt.end_connection(1, *client.owner, **options), client.node)

    def subscriber(self, **options: Any) -> Client:
        """A client that holds the first three of five messages."""
        client = self.open(**options)
        self.submit(commands.create_queue(0, QUEUE, CONFIG) + enqueue([QUEUE], 5))
        assert self.attach(client) == 1
        return client

    def wills(self) -> list[tuple[int, str]]:
        return [(will.number, will.client_id) for will in self.machine.state_of(MqttState).due_wills()]
