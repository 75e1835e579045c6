"""A followed message stays with its session when the process of its consumer ends."""

from node.broker.effects import Followed
from node.broker.queues import commands
from node.broker.queues.commands.tracing import Mark, trace
from node.broker.queues.witness import Sightings
from node.message.ids import MessageIds
from tests.broker.queues.driver import CONFIG, enqueue
from tests.broker.queues.mqtt.shard import QUEUE, Shard

MARK = Mark(1, 0, 0, False, MessageIds._make("" for _ in MessageIds._fields))


def test_next_process_hears_nothing_of_an_earlier_holder():
    shard = Shard()
    shard._other.report_to(Sightings(), 1)
    shard.submit(commands.create_queue(0, QUEUE, CONFIG) + trace({0: MARK}) + enqueue([QUEUE], 1))
    for _ in range(2):
        client = shard.open(node=2)
        shard.attach(client)
        told = [(each.consumer, each.event) for _, each in shard.effects if isinstance(each, Followed)]
        assert told == [(client.connection, "assigned")]
        shard.end(2)
