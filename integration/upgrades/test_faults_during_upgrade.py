"""Random faults meet an upgrade from the newest release, rolling or held open, under traffic of all five protocols.

A seed decides the order of the nodes, a rollback, and each fault's kind, victim and length. It does not decide how the
processes are scheduled. TEST_UPGRADE_SEEDS="7 8" runs each story with these seeds. `pytest -s` prints the faults.
"""

import asyncio
import contextlib
import logging
import os
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import product
from pathlib import Path

import pytest

from integration import nothing_lost
from integration.harness import HOST, PROGRAM, READY_S_MAX, Node, wait_for
from integration.helpers.disk_damage import lose_disk
from integration.helpers.raw_stream import open_stream_ports
from integration.helpers.relayed_mode import not_relayed
from integration.mqtt.cluster import CuttableMqttCluster
from integration.mqtt.device import V3, V5
from integration.mqtt.fleet import Roamer
from integration.nothing_lost import STILL_S, connected
from integration.upgrades.rolling import check_upgraded, set_program, store
from integration.upgrades.round_trips import Amqp10RoundTrips, StompRoundTrips, StreamRoundTrips, stomp_port
from node.broker.version import Behaviour
from tests.compatibility.releases import NEWEST, program_or_skip

SEEDS = [int(each) for each in os.environ.get("TEST_UPGRADE_SEEDS", "").split()]
PROGRESS = 10
"""Confirms that each publisher gets between two faults."""
BACKLOGS = {
    "plain": {},
    "priorities": {"x-max-priority": 3},
    "quorum": {"x-queue-type": "quorum", "x-delivery-limit": 5},
}
"""Queues that get a copy of each number, and are read only after the upgrade."""


class OtherProtocols:
    """The clients beside those of AMQP 0-9-1."""

    def __init__(self, nodes: list[Node], stack: contextlib.ExitStack) -> None:
        def starting_at(index: int) -> list[Node]:
            return nodes[index:] + nodes[:index]

        self._node = nodes[0]
        self._stream = StreamRoundTrips("stream", nodes)
        self._queued = [Amqp10RoundTrips("amqp10", starting_at(1)), StompRoundTrips("stomp", starting_at(2))]
        self._round_trips = [self._stream, *self._queued]
        self._publishers = [Roamer(starting_at(1), "p1", V3, 1), Roamer(starting_at(2), "p2", V5, 2)]
        self._subscribers = [
            Roamer(nodes, "s1", V5, 1, "load/1/#"),
            Roamer(starting_at(1), "s2", V3, 2, "load/2/#"),
        ]
        self._declare()
        for client in [*self._round_trips, *self._publishers, *self._subscribers]:
            client.start()
            stack.callback(client.stop)
        assert wait_for(lambda: all(each.is_ready for each in self._subscribers), READY_S_MAX)
        for publisher in self._publishers:
            publisher.burst = 1

    def _declare(self) -> None:
        with connected(self._node) as channel:
            channel.queue_declare(self._stream.name, durable=True, arguments={"x-queue-type": "stream"})
            for name in [each.name for each in self._queued]:
                expiring = {
                    "x-message-ttl": 1000,
                    "x-dead-letter-exchange": "",
                    "x-dead-letter-routing-key": f"{name}.dead",
                }
                queues = {f"{name}.{kind}": arguments for kind, arguments in BACKLOGS.items()}
                channel.exchange_declare(name, "fanout", durable=True)
                channel.queue_declare(f"{name}.dead", durable=True)
                for queue, arguments in {name: {}, f"{name}.expiring": expiring, **queues}.items():
                    channel.queue_declare(queue, durable=True, arguments=arguments)
                    channel.queue_bind(queue, name)

    def confirmed(self) -> dict[str, int]:
        by_mqtt = {f"mqtt_qos{each.qos}": each.acknowledged for each in self._publishers}
        return by_mqtt | {each.name: each.confirmed for each in self._round_trips}

    def reasons(self) -> dict[str, str]:
        return {each.name: each.reason for each in self._round_trips}

    def check(self) -> None:
        """All that was confirmed has arrived, and only once at QoS 2 and in the stream."""
        for publisher, subscriber in zip(self._publishers, self._subscribers, strict=True):
            _check_mqtt(publisher, subscriber)
        confirmed = {each: set(range(each.confirmed)) for each in self._round_trips}
        for client, numbers in confirmed.items():
            wait_for(lambda client=client, numbers=numbers: numbers <= set(client.received), READY_S_MAX)
            client.stop()
            assert numbers - set(client.received) == set(), client.name
        assert self._stream.received == list(range(len(self._stream.received)))
        for client in self._queued:
            for kind in (*BACKLOGS, "dead"):
                self._check_backlog(f"{client.name}.{kind}", confirmed[client])

    def _check_backlog(self, queue: str, missing: set[int]) -> None:
        with connected(self._node) as channel:
            while missing and (bodies := channel.take(queue, len(missing), READY_S_MAX)):
                missing = missing - set(map(int, bodies))
        assert missing == set(), queue


def _check_mqtt(publisher: Roamer, subscriber: Roamer) -> None:
    publisher.burst = 0
    wait_for(lambda: publisher.sent == publisher.acknowledged == len(subscriber.received), READY_S_MAX)
    sent = Counter((publisher.topic, number) for number in range(publisher.sent))
    assert subscriber.received.keys() == sent.keys()
    assert publisher.qos == 1 or subscriber.received == sent
    assert all(publisher.sessions_present[1:] + subscriber.sessions_present[1:])


class FaultyUpgrade(nothing_lost.Run):
    """One fault lasts while a node changes its program, and another one follows in the new mix of programs.

    The first may cost the majority for a while. A disk is lost only when all other nodes have their data.
    """

    cluster: CuttableMqttCluster

    def __init__(self, cluster: CuttableMqttCluster, others: OtherProtocols, seed: int) -> None:
        options = nothing_lost.Options(
            messages=0, kills_min=1, queues=2, publishers=3, consumers=3, rate=90, seed=seed
        )
        super().__init__(cluster, options)
        self._others = others
        self._faults: list[Callable[[Node], contextlib.AbstractContextManager[None]]] = []

    async def _disturb(self) -> None:
        await asyncio.to_thread(self._wait_well)
        self.result.kills = await asyncio.to_thread(self._upgrade)

    def _upgrade(self) -> int:
        """Returns the count of the faults."""
        nodes = self._random.sample(self.cluster.nodes, len(self.cluster.nodes))
        steps = [(node, PROGRAM) for node in nodes]
        if self._random.random() < 0.5:
            steps.insert(2, (nodes[0], nodes[0].program))
            steps.append((nodes[0], PROGRAM))
        for node, wanted in steps:
            with self._fault([each for each in nodes if each is not node]):
                self._change_program(node, wanted, holds=False)
            with self._fault(nodes):
                pass
        return 2 * len(steps)

    def _change_program(self, node: Node, wanted: tuple[str, ...], *, holds: bool) -> None:
        """Either program may be killed too: the former one in place of its stop, and the next one as it starts."""
        killed = self._random.choice(("neither", "former", "next"))
        print(f"  {node.name} gets {_name(wanted)}; killed: {killed}")
        if killed == "former":
            node.kill()
        else:
            assert node.stop() == 0, node.log()
        set_program(node, wanted, holds=holds)
        node.start()
        if killed == "next":
            time.sleep(self._random.uniform(0.1, 3.0))
            assert node.is_running, node.last_words()
            node.kill()
            node.start()

    @contextlib.contextmanager
    def _fault(self, candidates: list[Node]) -> Iterator[None]:
        """Each kind comes once before any comes again."""
        kinds = [self._killed, self._frozen, self._cut_off, self._disk_lost]
        self._faults = self._faults or self._random.sample(kinds, len(kinds))
        fault, victim, seconds = (
            self._faults.pop(),
            self._random.choice(candidates),
            self._random.choice(STILL_S),
        )
        print(
            f"{time.strftime('%X')} {victim.name} on {_name(victim.program)}: {fault.__name__[1:]}, {seconds} s"
        )
        with fault(victim):
            yield
            time.sleep(seconds)
        self._wait_well()

    @contextlib.contextmanager
    def _killed(self, node: Node) -> Iterator[None]:
        node.kill()
        yield
        node.start()

    @contextlib.contextmanager
    def _disk_lost(self, node: Node) -> Iterator[None]:
        with self._killed(node):
            lose_disk(node, self._random)
            yield

    @contextlib.contextmanager
    def _frozen(self, node: Node) -> Iterator[None]:
        started = time.monotonic()
        node.pause()
        yield
        node.resume()
        self.history.pause(node.name, started, time.monotonic())

    @contextlib.contextmanager
    def _cut_off(self, node: Node) -> Iterator[None]:
        self.cluster.cut_off(node)
        yield
        self.cluster.reconnect(node)

    def _wait_well(self) -> None:
        """Until all nodes have their data, and each protocol goes on."""

        def confirmed() -> dict[str, int]:
            return self._others.confirmed() | {"amqp091": self.history.confirmed}

        def stuck() -> list[str]:
            return [name for name, count in confirmed().items() if count < before[name] + PROGRESS]

        self.cluster.wait_ready()
        self.cluster.wait_recovered()
        before = confirmed()
        assert wait_for(lambda: not stuck(), READY_S_MAX), (stuck(), self._others.reasons())


class FaultyHeldUpgrade(FaultyUpgrade):
    """All nodes are upgraded and held, go back, and are held again. A fault meets each change, and the end."""

    def _upgrade(self) -> int:
        old, count = self.cluster.nodes[0].program, 0
        for wanted in (PROGRAM, old, PROGRAM):
            nodes = self._random.sample(self.cluster.nodes, len(self.cluster.nodes))
            for node in nodes:
                with self._fault([each for each in nodes if each is not node]):
                    self._change_program(node, wanted, holds=wanted == PROGRAM)
            count += len(nodes)
            if wanted == PROGRAM:
                assert {node.status()["upgrade"]["state"] for node in nodes} == {"held"}
        done = self._random.choice(nodes).command("upgrade", "finish", "--yes")
        assert done.returncode == 0, done.stderr
        with self._fault(nodes):
            pass
        return count + 1


def _name(running: tuple[str, ...]) -> str:
    return "the present program" if running == PROGRAM else NEWEST


@pytest.mark.long
@pytest.mark.timeout(1800)
@not_relayed("the release does not keep its shards on storage nodes")
@pytest.mark.parametrize(
    ("story", "seed"),
    [*product((FaultyUpgrade, FaultyHeldUpgrade), SEEDS)] or [(FaultyUpgrade, 2), (FaultyHeldUpgrade, 1)],
)
def test_nothing_is_lost_and_the_upgrade_ends(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, story: type[FaultyUpgrade], seed: int
) -> None:
    """An even seed has more nodes than replicas, so that the two programs also relay for each other."""
    caplog.set_level(logging.CRITICAL, "pika")  # it logs seven lines for each refused connection
    old = program_or_skip(NEWEST)
    cluster = CuttableMqttCluster(tmp_path, nodes=3 if seed % 2 else 4)
    open_stream_ports(cluster)
    for node in cluster.nodes:
        node.program = old
        node.file.write_text(f'{node.file.read_text()}stomp = "{HOST}:{stomp_port(node)}"\nshards = 4\n')
    with cluster, contextlib.ExitStack() as stack:
        assert {node.status()["version"] for node in cluster.nodes} == {NEWEST}
        store(cluster.nodes[0])
        others = OtherProtocols(cluster.nodes, stack)
        result = asyncio.run(story(cluster, others, seed).main())
        print(result.line(), others.confirmed())
        assert result.errors == []
        others.check()
        check_upgraded(cluster)
        ended = f"the cluster has reached version {max(Behaviour):d}"
        assert wait_for(lambda: any(ended in node.log() for node in cluster.nodes), READY_S_MAX)
        # A replica that differs is rebuilt, so its alarm may be over.
        assert (
            re.findall(r".*replicas of group \d+ differ.*", "".join(node.log() for node in cluster.nodes))
            == []
        )
