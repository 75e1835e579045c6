"""What is deleted leaves nothing behind in a node, however it was used."""

import gc
from collections import Counter, deque
from collections.abc import Iterable
from types import FunctionType, ModuleType

from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.monitoring.counters import SAMPLE_MS
from node.session.tracing.tracer import DELETED_QUEUE_TTL_MS
from tests.contract.drivers import main_dialects
from tests.multiplying.memory_scene import Scene, Speaker
from tests.session.client import Client

BOUNDED = {"AuditTrail", "MetadataRows", "NoteRing", "LossReportLimiter", "TimerHeap", "Accounts"}
"""They remember what is gone, within bounds: the audit trail, notes of losses, old timers, the last changed users."""
TENANTS = 5
CONTAINERS = (dict, list, set, deque)


def entries(core: object) -> Counter[str]:
    """How many entries the containers of a node have, by the class that holds them."""
    found: Counter[str] = Counter()
    seen, todo = set[int](), [(core, "")]
    while todo:
        each, holder = todo.pop()
        kind = type(each)
        if id(each) in seen or isinstance(each, type | ModuleType) or kind.__module__.startswith("tests."):
            continue
        seen.add(id(each))
        if isinstance(each, CONTAINERS):
            found[holder] += len(each)
        elif kind.__module__.startswith(("node.", "cluster.")):
            holder = kind.__name__
        if holder not in BOUNDED:
            todo += [(other, holder) for other in _referents(each)]
    return found


def _referents(each: object) -> Iterable[object]:
    return each.__closure__ or () if isinstance(each, FunctionType) else gc.get_referents(each)


def _submit(scene: Scene, *commands: tuple[bytes, ...]) -> None:
    for command in commands:
        scene.core.submit(0, command)
    scene.settle()


def _hang_up(scene: Scene) -> None:
    for session in scene.core.frontend.sessions():
        scene.core.frontend.disconnect(session.conn)


def _use(scene: Scene, user: str, vhost: str, name: str) -> None:
    """Publish and consume in each protocol, through an exchange and a queue of this name, and through a topic."""
    client = Client(0, lambda each, data: scene.here.receive(each.conn, data))
    client.conn = scene.here.accept(client)
    client.login(user=user, vhost=vhost).open()
    scene.call(
        client, m.ExchangeDeclare(exchange=name, type="topic"), m.QueueDeclare(queue=name, durable=True)
    )
    scene.call(client, m.QueueBind(queue=name, exchange=name, routing_key="#"), m.BasicConsume(queue=name))
    client.publish("key", b"m", exchange=name, properties=BasicProperties(headers={"x-dedup-id": "1"}))
    client.send(1, m.BasicAck(1))
    for dialect in main_dialects():
        if dialect.has_topics and (
            dialect.variant != "persistent" or vhost != "/"
        ):  # it would outlive its user
            speaker = Speaker(scene, dialect, f"{dialect.variant}-{user == vhost}", user, vhost)
            speaker.driver.subscribe("t")
            speaker.finish()
    client.publish("t", b"m", exchange="amq.topic")
    scene.call(client, m.QueueDelete(queue=name), m.ExchangeDelete(exchange=name))


def _create_use_and_delete(scene: Scene, names: Iterable[str]) -> Counter[str]:
    for name in names:
        _submit(scene, changes.add_vhost(0, name), changes.add_user(0, name, b"", b""))
        for user, vhost in ((name, name), (name, "/"), ("guest", name)):
            _submit(
                scene,
                changes.set_permissions(0, user, vhost, ".*", ".*", ".*"),
                changes.set_topic_permission(0, user, vhost, "amq.topic", ".*", ".*"),
                changes.set_limits(0, Scope.USER, name, {"max-publish-rate": 1_000, "max-connections": 99}),
                changes.set_limits(0, Scope.VHOST, name, {"max-publish-rate": 1_000}),
            )
            _use(scene, user, vhost, name)
        _submit(scene, changes.delete_user(0, name), changes.delete_vhost(0, name))
        _hang_up(scene)
    for record in list(scene.core.metadata.topology.queues()):
        scene.call(scene.here.client(), m.QueueDelete(queue=record.name))
    _hang_up(scene)
    scene.wait((DELETED_QUEUE_TTL_MS + 2 * SAMPLE_MS) / 1000)
    for machine in (scene.core.metadata, *scene.core.queues.values()):
        machine.checkpoint(full=False)
    return entries(scene.core)


def test_deleted_users_vhosts_exchanges_and_queues_leave_no_entry_behind() -> None:
    scene = Scene()
    before = _create_use_and_delete(scene, ["first", "second"])
    after = _create_use_and_delete(scene, [f"tenant{number}" for number in range(TENANTS)])
    assert [(holder, count) for holder, count in (after - before).items() if count >= TENANTS] == []


def test_counters_of_the_node_keep_what_a_deleted_vhost_has_counted() -> None:
    scene = Scene()
    _submit(scene, changes.add_vhost(0, "v"), changes.set_permissions(0, "guest", "v", ".*", ".*", ".*"))
    _use(scene, "guest", "v", "q")
    scene.wait(3 * SAMPLE_MS / 1000)

    def sums() -> tuple[object, ...]:
        counters, now_ms = scene.core.frontend.counters, scene.core.now_ms()
        published = [each.counted(now_ms).get("publish", (0, 0)) for each in counters.vhosts.values()]
        latencies = [each.numbers for each in counters.vhost_latencies.values()]
        return *map(sum, zip(*published, strict=True)), sum(map(sum, latencies))

    before = sums()
    assert before[0] == 2 and before[2]
    _submit(scene, changes.delete_vhost(0, "v"))
    _hang_up(scene)
    for _ in range(4):
        scene.wait(SAMPLE_MS / 1000)
        assert sums() == before
    assert "v" not in scene.core.frontend.counters.vhosts
