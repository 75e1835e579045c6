"""Two queues with the same backlog, so that the one that moves can be compared with the other."""

import random

from node.message.properties import BasicProperties
from tests.node.parts import snapshot_senders_of
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, step, wait

TWINS = ("q", "twin")
COUNT = 300
DELAY_MS = 4_000
KINDS = {
    "plain": {},
    "priorities": {"x-max-priority": 3},
    "limit of bytes": {"x-max-length-bytes": 1 << 30, "x-delivery-limit": 9},
    "by key": {"x-order-by": "routing-key"},
    "stream": {"x-queue-type": "stream"},
}


def filled(arguments: dict, *, has_delays: bool = False) -> SimCluster:
    cluster, chance = formed(3, 2), random.Random(1)
    client = client_of(cluster, 1)
    for name in TWINS:
        declare(cluster, client, name, arguments, durable=True)
        client.amqp.bind(1, name, "amq.fanout", "")
    for number in range(COUNT):
        headers = (
            {"x-delay": DELAY_MS + 400 * chance.randrange(3)} if has_delays and number % 5 == 0 else None
        )
        properties = BasicProperties(priority=number // 9 % 3, headers=headers)
        body = b"%d" % number + b" " * chance.randrange(200)
        client.amqp.publish(1, "amq.fanout", f"k{number % 7}", body, properties=properties)
        if number % 20 == 19:
            step(cluster, client, 10)
    wait(cluster, 100)
    for core in cluster.cores.values():
        snapshot_senders_of(core).limit.per_s = 100_000
    return cluster
