"""`python -m tests.sim.growth`: what a message costs a simulated cluster, over the number of its nodes.

Each node has one queue, one publisher and one consumer. The figures are counts, and the same on any machine. Those for
a message are what the load adds to the idle cluster.
"""

import argparse
import random
from collections import Counter
from collections.abc import Iterator

from cluster.replication.envelope import Envelope
from cluster.replication.turn import Turn
from cluster.transport import codec
from tests.amqp_client import ClientEvent, Received
from tests.node.parts import groups_of, handles_of
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.limits import Limits
from tests.sim.world import SimNode

NODES = (3, 5, 9, 17, 33, 50)
SHARDS = 16
ELECTION_TICKS = 20
BODY = bytes(1_024)
PREFETCH = 100
SETTLE_MS_MAX = 120_000
WARM_UP_MS = 300
COSTS = ("applies", "envelopes", "sent bytes", "written bytes")


class Meter:
    """A cluster at rest with the product's own times, and counters of all that its nodes do."""

    def __init__(self, nodes: int, shards: int = SHARDS) -> None:
        self.cluster = cluster = SimCluster(1, nodes, shards, Limits(election_ticks=ELECTION_TICKS))
        self._world = cluster.world
        self._chance = random.Random(1)
        self._counts: Counter[str] = Counter()
        self._is_publishing = False
        self._settle()
        cluster.world.on_send.append(self._count_envelope)
        cluster.world.on_turn.append(self._count_writes)

    def _settle(self) -> None:
        cluster, revision = self.cluster, -1
        for _ in range(SETTLE_MS_MAX // 1_000):
            self._wait(1_000)
            roster = cluster.roster
            if roster.revision == revision and cluster.is_placed():
                placements = enumerate(roster.placements)
                if all(handles_of(cluster.cores[each.leader])[gid].leads for gid, each in placements):
                    return
            revision = roster.revision
        raise AssertionError("the cluster has not come to rest")

    def _wait(self, ms: int) -> None:
        self._world.run(until_ms=self._world.now_ms + ms)

    def _count_envelope(self, _: SimNode, envelope: Envelope) -> None:
        self._counts["envelopes"] += 1
        self._counts["sent bytes"] += len(codec.to_bytes(envelope))

    def _count_writes(self, _: SimNode, turn: Turn) -> None:
        for write in turn.writes:
            self._counts["written bytes"] += sum(len(entry.data) for entry in write.entries)

    def _applied(self) -> int:
        return sum(
            group.applied for core in self.cluster.cores.values() for group in groups_of(core).values()
        )

    def measure(self, ms: int) -> Counter[str]:
        self._counts, applied = Counter(), self._applied()
        self._wait(ms)
        self._counts["applies"] = self._applied() - applied
        return self._counts.copy()

    def measure_load(self, ms: int, per_s: int, *, is_local: bool) -> Counter[str]:
        """`is_local`: clients use the queue that was declared at their node. Otherwise they use any."""
        nodes = list(self.cluster.cores)
        queues = [f"{'local' if is_local else 'random'}{node}" for node in nodes]
        clients = [SimClient(self.cluster, node) for node in nodes]
        self._wait(100)
        for client, queue in zip(clients, queues, strict=True):
            client.amqp.open_channel(1)
            client.amqp.confirm_select(1)
            client.amqp.qos(1, PREFETCH)
            client.amqp.declare(1, queue, durable=True)
            client.flush()
        self._wait(WARM_UP_MS)
        consumed = queues if is_local else self._chance.sample(queues, len(queues))
        self._is_publishing = True
        for client, queue in zip(clients, consumed, strict=True):
            self._consume(client, queue)
            self._publish(client, [queue] if is_local else queues, per_s)
        self._wait(WARM_UP_MS)
        counts = self.measure(ms)
        self._is_publishing = False
        self._wait(WARM_UP_MS)
        for client, queue in zip(clients, queues, strict=True):
            assert client.is_open and not client.amqp.unconfirmed(1)
            client.amqp.delete(1, queue)
            client.flush()
            self._world.after(WARM_UP_MS, client.drop)
        self._wait(1_100)  # until the placement of queues has recounted them
        return counts

    def _consume(self, client: SimClient, queue: str) -> None:
        def on_event(event: ClientEvent) -> None:
            if isinstance(event, Received):
                self._counts["messages"] += 1
                client.amqp.ack(1, event.method.delivery_tag)

        client.on_event = on_event
        client.amqp.consume(1, queue)

    def _publish(self, client: SimClient, queues: list[str], per_s: int) -> None:
        if self._is_publishing:
            client.amqp.publish(1, "", self._chance.choice(queues), BODY)
            client.flush()
            delay_ms = round(self._chance.expovariate(per_s / 1_000))
            self._world.after(delay_ms, lambda: self._publish(client, queues, per_s))


def per_message(loaded: Counter[str], idle: Counter[str]) -> dict[str, float]:
    return {name: (loaded[name] - idle[name]) / loaded["messages"] for name in COSTS}


def rows(nodes: int, ms: int, per_s: int) -> Iterator[str]:
    meter = Meter(nodes)
    idle = meter.measure(ms)
    figures = {"idle, a node and second": {name: idle[name] * 1_000 / ms / nodes for name in COSTS}}
    figures["local, a message"] = per_message(meter.measure_load(ms, per_s, is_local=True), idle)
    figures["random, a message"] = per_message(meter.measure_load(ms, per_s, is_local=False), idle)
    for what, costs in figures.items():
        columns = "".join(f"{costs[name]:>15,.1f}" for name in COSTS)
        yield f"{nodes:>5} {meter.cluster.roster.shard_count:>6}  {what:<24}{columns}"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.growth", description=__doc__)
    parser.add_argument("nodes", nargs="*", type=int, default=NODES)
    parser.add_argument("--rate", type=int, default=200, help="messages a second from each node")
    parser.add_argument("--ms", type=int, default=1_000, help="simulated time of each measurement")
    args = parser.parse_args()
    print(f"nodes shards  {'':<24}" + "".join(f"{name:>15}" for name in COSTS), flush=True)
    for nodes in args.nodes:
        print(*rows(nodes, args.ms, args.rate), sep="\n", flush=True)


if __name__ == "__main__":
    main()
