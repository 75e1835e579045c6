"""What frameworks repeat all day takes the fewest log entries and reads, and still gets the right answer."""

from collections.abc import Callable
from typing import Any

import pytest

from cluster.raft.rpc import ReadIndex
from cluster.types import METADATA_GROUP
from node.protocols.amqp091.wire import methods as m
from tests.amqp_client import AmqpClient, ChannelGone, Received, Replied
from tests.protocols.mqtt.session.fleet import GRACE_MS, Fleet
from tests.sim.cluster import SimClient
from tests.sim.scenarios.latency import answer_ms, took_ms
from tests.sweeps import sweep


class Scene:
    """Queue `q` is bound to exchange `x`, and all nodes know that. A client of its leader has declared them."""

    def __init__(self, **arguments: Any) -> None:
        self.fleet = fleet = Fleet()
        self.arguments = arguments
        self.owner = fleet.amqp(1)
        self.declare(self.owner.amqp)
        fleet.finish(self.owner)
        self.shard = fleet.cores[1].metadata.topology.queue("/", "q").group
        assert fleet.cores[1].leads(self.shard)
        self.others = [fleet.amqp(node) for node in (2, 3)]  # their nodes need the metadata from now on
        for core in fleet.cores.values():
            core.submit(self.shard, ())  # so that each has a position in `_counts`
        fleet.wait(3 * GRACE_MS // 2)

    def declare(self, client: AmqpClient) -> None:
        client.declare_exchange(1, "x", durable=True)
        client.declare(1, "q", self.arguments, durable=True)
        client.bind(1, "q", "x", "k")

    def cost(self, action: Callable[[], object]) -> dict[str, int]:
        before = self._counts()
        action()
        return {name: count - before[name] for name, count in self._counts().items() if count != before[name]}

    def ask(
        self, client: SimClient, request: Callable[[AmqpClient], object]
    ) -> tuple[list[Any], dict[str, int]]:
        """The answers, and what they have cost."""
        events: list[Any] = []
        request(client.amqp)
        cost = self.cost(lambda: events.extend(self.fleet.finish(client)))
        return [each.method if isinstance(each, Replied) else each for each in events], cost

    def _counts(self) -> dict[str, int]:
        counts = {}
        for name, gid in (("metadata", METADATA_GROUP), ("shard", self.shard)):
            groups = self.fleet.cluster.replicas(gid).values()
            (leader,) = [group for group in groups if group.leads]
            counts[f"{name} entries"] = sum(seq for _, seq in leader.origins.positions().values())
            counts[f"{name} rounds of heartbeats"] = leader.raft.leadership.reads.number
            counts[f"{name} reads"] = sum(group._barriers._next_token for group in groups)
        return counts


def one_read(node: int) -> dict[str, int]:
    return {"shard reads": 1} | ({"shard rounds of heartbeats": 1} if node == 1 else {})


@pytest.mark.parametrize("node", sweep([1, 2], sample=[2]))
def test_each_habit_takes_what_it_must(node: int) -> None:
    """A redeclared queue needs its read, because the answer has the count of its messages."""
    scene = Scene()
    fleet = scene.fleet

    def web_request() -> None:
        client = fleet.amqp(node)
        scene.declare(client.amqp)
        client.amqp.publish(1, "x", "k", b"1")
        client.amqp.close()
        assert not any(isinstance(each, ChannelGone) for each in fleet.finish(client))
        assert client.amqp.closed

    def poll_once() -> None:
        client = fleet.amqp(node)
        client.amqp.get(1, "q")
        assert [type(each.method) for each in fleet.finish(client)] == [m.BasicGetEmpty]
        client.amqp.close()
        fleet.finish(client)
        assert client.amqp.closed

    assert scene.cost(poll_once) == one_read(node)
    assert scene.cost(web_request) == one_read(node) | {"shard entries": 1}
    client = fleet.amqp(node)
    assert scene.ask(client, lambda amqp: amqp.declare(1, "q", passive=True)) == (
        [m.QueueDeclareOk("q", 1, 0)],
        one_read(node),
    )
    client.amqp.open_channel(2)
    client.amqp.send(2, m.TxSelect())
    client.amqp.publish(2, "x", "k", b"2")
    assert scene.cost(lambda: fleet.finish(client)) == {}
    assert scene.ask(client, lambda amqp: amqp.send(2, m.TxCommit())) == (
        [m.TxCommitOk()],
        {"shard entries": 1},
    )
    (got,), cost = scene.ask(client, lambda amqp: amqp.get(1, "q"))
    assert isinstance(got, Received) and cost == {"shard entries": 1}
    (gone,), cost = scene.ask(client, lambda amqp: amqp.declare(2, "missing", passive=True))
    assert (gone.reply_code, cost) == (404, {})


def test_a_get_finds_a_confirmed_message_that_its_node_lacks() -> None:
    scene = Scene()
    fleet, core, poller = scene.fleet, scene.fleet.cores[2], scene.others[0]
    has_asked = []

    def withhold(sim: Any, envelope: Any) -> None:
        has_asked.extend(each for _, each in envelope.messages if isinstance(each, ReadIndex))
        if sim.id == 2 and not has_asked:
            envelope.messages = [each for each in envelope.messages if not getattr(each[1], "entries", ())]

    fleet.world.on_receive.append(withhold)
    scene.owner.amqp.publish(1, "x", "k", b"1")
    assert fleet.finish(scene.owner)
    assert core.is_empty(scene.shard, core.metadata.topology.queue("/", "q").uid)
    poller.amqp.get(1, "q")
    answer_ms(fleet, poller, Received)


def test_gets_keep_an_empty_queue_from_expiring() -> None:
    scene = Scene(**{"x-expires": 3 * GRACE_MS})
    for _ in range(4):
        answers, _ = scene.ask(scene.owner, lambda amqp: amqp.get(1, "q"))
        assert answers == [m.BasicGetEmpty()]
        scene.fleet.wait(GRACE_MS)


def test_a_consumer_that_declares_as_soon_as_it_is_cancelled_gets_a_new_queue() -> None:
    scene = Scene()
    fleet, consumer = scene.fleet, scene.others[0]
    first = fleet.cores[2].metadata.topology.queue("/", "q")
    consumer.amqp.consume(1, "q", "c")
    fleet.finish(consumer)
    scene.owner.amqp.delete(1, "q")
    scene.owner.flush()
    took_ms(fleet, lambda: consumer.events)
    assert fleet.cores[2].metadata.topology.queue("/", "q") == first
    consumer.amqp.declare(1, "q", durable=True)
    fleet.finish(consumer)
    assert fleet.cores[2].metadata.topology.queue("/", "q") not in (None, first)


@pytest.mark.parametrize(
    ("request_of", "code"),
    [
        (lambda amqp: amqp.declare_exchange(1, "x", "topic", durable=True), 406),
        (lambda amqp: amqp.declare(1, "q", {"x-max-length": 1}, durable=True), 406),
        (lambda amqp: amqp.declare(1, "own", exclusive=True), 405),
        (lambda amqp: amqp.bind(1, "own", "x", "k"), 405),
    ],
)
def test_a_repeat_that_differs_or_is_of_another_session_is_refused(request_of: Any, code: int) -> None:
    scene = Scene()
    scene.owner.amqp.declare(1, "own", exclusive=True)
    scene.owner.amqp.bind(1, "own", "x", "k")
    scene.fleet.finish(scene.owner)
    (gone,), _ = scene.ask(scene.fleet.amqp(1), request_of)
    assert gone.reply_code == code
