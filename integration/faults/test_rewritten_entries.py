"""Merging and hollowing replace stored messages. On real stores, none may suffer from a kill or a lost disk."""

import random
import shutil
from queue import SimpleQueue

import pika
import pytest

from integration.harness import ANSWER_S_MAX, READY_S_MAX, Cluster, wait_for

ROUNDS, PER_ROUND = 3, 400
QUEUES = {
    "stream": {"x-queue-type": "stream"},
    "ordered": {"x-order-by": "header:key"},
    "retaining": {"x-retain-acked": "1h"},
}


def body(queue, number):
    rng = random.Random(f"{queue} {number}")
    return b"%d " % number + rng.randbytes(rng.randrange(2000))


def publish(node, numbers):
    """Each entry has a message for each queue, and 100 kB that die at once."""
    with pika.BlockingConnection(pika.URLParameters(node.url)) as connection:
        channel = connection.channel()
        for queue, arguments in {**QUEUES, "busy": {"x-message-ttl": 0}}.items():
            channel.queue_declare(queue, durable=True, arguments=arguments)
        channel.tx_select()
        for number in numbers:
            channel.basic_publish("", "busy", bytes(100_000))
            for queue in QUEUES:
                channel.basic_publish(
                    "", queue, body(queue, number), pika.BasicProperties(headers={"key": number})
                )
            channel.tx_commit()


def expect(node, queue, numbers):
    with pika.Connection(pika.URLParameters(node.url)) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=100)
        deliveries = SimpleQueue()
        arguments = {"x-stream-offset": "first"} if queue == "stream" else {}
        channel.basic_consume(queue, lambda *each: deliveries.put(each), arguments=arguments)
        for number in numbers:
            _, method, _, got = deliveries.get(timeout=ANSWER_S_MAX)
            assert got == body(queue, number), (queue, number)
            channel.basic_ack(method.delivery_tag)


@pytest.mark.long
@pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")  # only it has transactions
def test_messages_outlive_kills_and_a_lost_disk(tmp_path):
    everything = range(ROUNDS * PER_ROUND)
    with Cluster(tmp_path, settings={"shards": 1}) as cluster:
        for start in everything[::PER_ROUND]:
            leader, numbers = cluster.wait_leader(1), range(start, start + PER_ROUND)
            publish(leader, numbers)
            expect(leader, "retaining", numbers)
            assert wait_for(
                lambda node=leader: node.metric("warren_hollowing_freed_bytes_total"), READY_S_MAX
            )
            leader.kill()
            leader.start()
            cluster.wait_ready()
        emptied = cluster.nodes[0]
        emptied.kill()
        shutil.rmtree(emptied.home / "data")
        emptied.start()
        cluster.wait_ready()
        cluster.wait_recovered()
        for node in cluster.members:
            node.kill()
        for node in cluster.members:
            node.start()
        cluster.wait_ready()
        for node in cluster.nodes:
            expect(node, "stream", everything)
        expect(emptied, "ordered", everything)
        assert emptied.command("replay", "retaining", "--since", "1h").returncode == 0
        expect(emptied, "retaining", everything)
