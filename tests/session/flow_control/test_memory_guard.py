"""What clients make nodes keep is paced by the measurements, and refused when a node is short of memory."""

from collections.abc import Callable

import pytest

from cluster.replication.envelope import Health
from node.broker.metadata.records import Scope
from node.broker.queues.commands.costs import RUN_BYTES
from node.broker.queues.mqtt.state import MqttState
from node.management.view.node import NodeView
from node.protocols.amqp091.wire import methods as m
from node.protocols.mqtt.session.publishing import wills
from node.protocols.mqtt.session.subscribing import interest
from node.session.flow_control import charges, memory_guard
from node.session.flow_control.memory_guard import CONNECTION_SHARE_DIVISOR, IDLE_MS, UNMEASURED_ROOM, Room
from node.session.publishing import route_cache
from tests.node.parts import context_of, health_of, memory_guard_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet, kinds
from tests.session.access.brokers import limited
from tests.session.loopback import Loopback
from tests.session.ready import ready

SERVER_BUSY = 0x89
RESERVE_BYTES = 256 << 10
LARGE = bytes(60_000)
MEASURED_MS = 1_500


def measure(fleet: Fleet, node: int, room: Room) -> None:
    """One node has this room, and the others plenty."""
    for _ in range(2):
        for each, core in fleet.cores.items():
            core.memory_reports.report(*(room if each == node else UNMEASURED_ROOM))
        fleet.wait(600)


def raise_alarm(fleet: Fleet, node: int) -> None:
    health_of(fleet.cores[node]).set_shortage(Health.LOW_ON_MEMORY)
    measure(fleet, node, Room(0, RESERVE_BYTES))


def under_alarm(broker: Loopback) -> Loopback:
    broker.frontend.set_headroom(Room(0, RESERVE_BYTES), [])
    broker.frontend.set_shortage("low on memory", is_low_on_memory=True)
    broker.frontend.set_alarms(disk=False, memory=True)
    return broker


def with_will(fleet: Fleet, payload: bytes = LARGE) -> Device:
    return fleet.connect(will=wire.Will("will", payload))


def subscribe(device: Device, count: int) -> list[tuple[str, int]]:
    return kinds(device.send(wire.subscribe(1, *[(f"f/{number}", 0) for number in range(count)])))


@pytest.mark.parametrize("node", [1, 2], ids=["own", "peer"])
def test_alarm_refuses_large_wills_and_many_filters_until_it_ends(node: int) -> None:
    fleet = Fleet()
    raise_alarm(fleet, node)
    assert with_will(fleet).connack is None
    assert not any(shard.state_of(MqttState).sessions.by_uid for shard in fleet.cores[1].shards.values())
    assert subscribe(fleet.connect(), 1_000) == [("DISCONNECT", SERVER_BUSY)]
    assert with_will(fleet, b"offline").subscribe(("one", 0)) == [0]
    health_of(fleet.cores[node]).set_shortage(Health(0))
    measure(fleet, node, UNMEASURED_ROOM)
    assert subscribe(with_will(fleet), 1_000)[0][0] == "SUBACK"


@pytest.mark.each_choice
@pytest.mark.parametrize("node", [1, 2], ids=["own", "peer"])
@pytest.mark.parametrize("stays", [False, True], ids=["ends", "stays"])
def test_request_waits_while_a_new_alarm_is_provisional(node: int, stays: bool) -> None:
    fleet = Fleet()
    device = fleet.connect()
    health_of(fleet.cores[node]).set_shortage(Health.LOW_ON_MEMORY | Health.RECLAIMING)
    measure(fleet, node, Room(0, RESERVE_BYTES))
    assert subscribe(device, 1_000) == []
    assert fleet.connect().subscribe(("one", 0)) == [0], "what fits into a reserve does not wait"

    room = Room(0, RESERVE_BYTES) if stays else UNMEASURED_ROOM
    fleet.cores[node].memory_reports.report(*room)
    health_of(fleet.cores[node]).set_shortage(Health.LOW_ON_MEMORY if stays else Health(0))
    fleet.wait(600)
    measure(fleet, node, room)
    assert kinds(device.take())[0][0] == ("DISCONNECT" if stays else "SUBACK")


def test_request_is_refused_at_once_if_another_alarm_is_confirmed() -> None:
    fleet = Fleet()
    health_of(fleet.cores[1]).set_shortage(Health.LOW_ON_MEMORY | Health.RECLAIMING)
    raise_alarm(fleet, 2)
    assert subscribe(fleet.connect(), 1_000) == [("DISCONNECT", SERVER_BUSY)]


@pytest.mark.parametrize("delay_s", [0, 600])
def test_persistent_session_with_a_large_will_reconnects_during_an_alarm(delay_s: int) -> None:
    """However often it does."""
    fleet = Fleet()
    will = wire.Will("will", bytes(10_000), properties={"will_delay": delay_s})
    fleet.persistent("device", will=will).drop()
    raise_alarm(fleet, 2)
    for _ in range(5):
        device = fleet.persistent("device", will=will)
        assert device.connack is not None
        device.drop()


def test_delayed_wills_stay_within_the_reserve_when_their_clients_have_gone() -> None:
    fleet = Fleet()
    will, names = wire.Will("will", bytes(10_000), properties={"will_delay": 600}), "abcde"
    for name in names:
        fleet.persistent(name).drop()
    raise_alarm(fleet, 2)
    admitted = []
    for name in names:
        device = fleet.persistent(name, will=will)
        admitted.append(device.connack is not None)
        device.drop()
    assert admitted == [True, True, False, False, False]


def test_wills_add_no_retained_topic_during_an_alarm() -> None:
    """A reserve returns when its connection ends, which is just when the will is stored."""
    fleet = Fleet()
    fleet.connect().publish("state/old", b"online", retain=True)
    raise_alarm(fleet, 2)
    for topic in ("state/new", "state/old"):
        fleet.connect(will=wire.Will(topic, b"offline", retain=True)).drop()
    assert fleet.subscriber("state/#").messages() == [("state/old", b"offline")]


def test_shared_subscription_can_be_joined_but_not_begun_during_an_alarm() -> None:
    fleet = Fleet(1)
    fleet.subscriber("$share/g/old", 1)
    raise_alarm(fleet, 1)
    assert fleet.connect().subscribe(("$share/g/old", 1)) == [1]
    assert kinds(fleet.connect().send(wire.subscribe(1, ("$share/g/new", 1)))) == [
        ("DISCONNECT", SERVER_BUSY)
    ]
    assert fleet.queue_names() == ["mqtt-share-g/old"]


def test_room_of_a_smaller_peer_paces_the_clients_of_this_node() -> None:
    """No alarm is on yet: it would come after the peer has ended."""
    fleet = Fleet()
    first, second, third = [fleet.connect() for _ in range(3)]
    measure(fleet, 2, Room(1 << 20, RESERVE_BYTES))
    assert subscribe(third, 2_000) == [("DISCONNECT", SERVER_BUSY)]
    assert subscribe(first, 500)[0][0] == "SUBACK"
    assert subscribe(second, 500) == []
    assert fleet.connect().connack is not None
    fleet.wait(MEASURED_MS)
    assert [each.kind for each in second.take()] == ["SUBACK"]


@pytest.mark.parametrize(
    "send",
    [
        lambda device: device.publish("t", LARGE, retain=True),
        lambda device: device.publish("t" * 60_000, properties={"topic_alias": 1}),
    ],
    ids=["retained", "alias"],
)
def test_publisher_that_uses_up_the_room_is_not_read_until_that_is_measured(
    send: Callable[[Device], object],
) -> None:
    fleet = Fleet(1)
    device, paused = fleet.connect(), context_of(fleet.cores[1]).gate.paused
    measure(fleet, 1, Room(100_000, RESERVE_BYTES))
    send(device)
    assert list(paused) == [device.socket.conn]
    fleet.wait(MEASURED_MS)
    assert not paused


def test_reserve_for_connections_is_bounded_and_goes_to_consumers() -> None:
    broker = Loopback()
    ready(broker).call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    frontend = under_alarm(broker).frontend
    consumer = broker.connect().login().open()
    consumer.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    idle = [broker.connect().login()]
    while frontend.is_connected((client := broker.connect()).conn):
        idle.append(client)
    assert 1 < len(idle) < RESERVE_BYTES // charges.CONNECTION.size_bytes
    broker.tick(IDLE_MS)
    broker.connect().login().open().call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    assert [frontend.is_connected(each.conn) for each in (consumer, idle[0], idle[-1])] == [True, False, True]
    assert idle[0].take_methods()[-1].reply_code == 506


def test_one_connection_cannot_take_the_reserve_by_its_channels() -> None:
    broker = under_alarm(Loopback())
    client = broker.connect().login()
    fitting = (
        RESERVE_BYTES // CONNECTION_SHARE_DIVISOR - charges.CONNECTION.size_bytes
    ) // charges.CHANNEL.size_bytes
    client.open()
    for _ in range(2 * fitting):
        client.send(2, m.ChannelOpen(), m.ChannelClose())
    assert not any(isinstance(each, m.ConnectionClose) for each in client.take_methods())
    for number in range(2, fitting + 2):
        client.send(number, m.ChannelOpen())
    close = client.take_methods()[-1]
    assert (close.reply_code, "low on memory: no new channel" in close.reply_text) == (506, True)
    broker.connect().login().open()


def test_consumers_come_and_go_during_an_alarm_but_none_with_large_arguments() -> None:
    broker = Loopback()
    client = ready(broker)
    client.call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    under_alarm(broker)
    for _ in range(RESERVE_BYTES // charges.CONSUMER.size_bytes):
        client.call(m.BasicConsume(queue="q", consumer_tag="c"), m.BasicConsumeOk)
        client.call(m.BasicCancel(consumer_tag="c"), m.BasicCancelOk)
    large = m.BasicConsume(queue="q", arguments={str(number): {} for number in range(1_000)})
    assert client.call(large, m.ConnectionClose).reply_code == 506


def test_refused_consumers_give_their_reserve_back() -> None:
    """A standby asks for an exclusive consumer again and again, on the connection of other consumers."""
    broker = Loopback()
    client = ready(broker)
    client.call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    under_alarm(broker)
    for _ in range(RESERVE_BYTES // charges.CONSUMER.size_bytes):
        client.send(2, m.ChannelOpen(), m.BasicConsume(queue="q", exclusive=True))
        assert client.take_methods()[-1].reply_code == 403
        client.send(2, m.ChannelCloseOk())


def test_waiting_requests_count_for_their_arguments_and_block_no_consumer() -> None:
    broker = Loopback()
    client = ready(broker)
    under_alarm(broker)
    unbind = m.QueueUnbind(queue="q", exchange="amq.direct", arguments={"a": "x" * 60_000})
    frontend = broker.frontend
    frontend.receive(client.conn, m.method_frame(1, unbind) * 3)
    assert (frontend.pending_bytes > 120_000, context_of(frontend).gate.paused) == (True, {})
    broker.tick(100)
    assert frontend.pending_bytes == 0


def test_due_wills_are_decoded_by_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    """When a node has ended, all wills of its clients are due at once."""
    sizes: list[int] = []
    decoded = wills._decoded

    def recording(service: object, due: list) -> object:
        sizes.append(sum([len(will.record) for will in due]))
        return decoded(service, due)

    monkeypatch.setattr(wills, "_decoded", recording)
    monkeypatch.setattr(wills, "BATCH_BYTES_MAX", 1_000)
    fleet = Fleet()
    watcher = fleet.subscriber("will", node=2)
    for _ in range(20):
        with_will(fleet, bytes(1_000))
    fleet.kill(1)
    assert (len(watcher.messages()), max(sizes) < 2_000) == (20, True)


def test_wills_to_many_queues_wait_for_room_and_arrive_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(route_cache, "COSTLY_RUN_BYTES_MIN", 3 * RUN_BYTES)
    monkeypatch.setattr(wills, "BATCH_TARGETS_MAX", 4)
    fleet = Fleet(shards=1)
    watchers = [fleet.persistent(name, node=2) for name in "abc"]
    for each in watchers:
        each.subscribe(("will", 1))
    for number in range(5):
        fleet.connect(will=wire.Will("will", b"%d" % number, qos=1))
    raise_alarm(fleet, 2)
    fleet.kill(1)
    assert [each.messages() for each in watchers] == [[]] * 3
    paused = [growth.work for core in fleet.cores.values() for growth in NodeView(core).paused_jobs()]
    assert paused == ["sending a will with many subscribers to"]
    del fleet.cores[1]
    measure(fleet, 2, UNMEASURED_ROOM)
    assert [sorted(each.messages()) for each in watchers] == [[("will", b"%d" % n) for n in range(5)]] * 3


def paused_will(monkeypatch: pytest.MonkeyPatch) -> tuple[Fleet, list[Device]]:
    """The will of the client `wide` waits for room. Returns its subscribers too."""
    monkeypatch.setattr(route_cache, "COSTLY_RUN_BYTES_MIN", 3 * RUN_BYTES)
    monkeypatch.setattr(wills, "BATCH_WILLS_MAX", 2)
    fleet = Fleet(shards=1)
    watchers = [fleet.persistent(name, node=2) for name in "abc"]
    for each in watchers:
        each.subscribe(("wide", 1))
    watchers[0].subscribe(("narrow", 1))
    wide = fleet.connect("wide", will=wire.Will("wide", b"gone", qos=1))
    raise_alarm(fleet, 2)
    wide.drop()
    return fleet, watchers


def end_alarm(fleet: Fleet, node: int) -> None:
    health_of(fleet.cores[node]).set_shortage(Health(0))
    measure(fleet, node, UNMEASURED_ROOM)


def test_paused_will_holds_up_only_the_later_wills_of_its_client(monkeypatch: pytest.MonkeyPatch) -> None:
    fleet, (watcher, *others) = paused_will(monkeypatch)
    for name in ("wide", "x", "y", "x"):
        fleet.connect(name, will=wire.Will("narrow", name.encode(), qos=1)).drop()
    assert watcher.messages() == [("narrow", name) for name in (b"x", b"y", b"x")]
    for core in fleet.cores.values():
        due = [will for shard in core.shards.values() for will in shard.state_of(MqttState).due_wills()]
        assert [will.client_id for will in due] == ["wide", "wide"]
    end_alarm(fleet, 2)
    assert watcher.messages() == [("wide", b"gone"), ("narrow", b"wide")]
    assert [each.messages() for each in others] == [[("wide", b"gone")]] * 2


@pytest.mark.parametrize(("client_id", "topic"), [("wide", "wide"), ("wide", "narrow"), (None, "wide")])
def test_reconnects_leave_only_a_reserve_of_paused_wills(
    monkeypatch: pytest.MonkeyPatch, client_id: str | None, topic: str
) -> None:
    fleet, (watcher, *_) = paused_will(monkeypatch)
    will, admitted = wire.Will(topic, bytes(2_000), qos=1), 0
    for _ in range(12):
        device = fleet.connect(client_id, will=will)
        admitted += device.connack is not None
        device.drop()
    (shard,) = fleet.cores[1].shards.values()
    assert len(shard.state_of(MqttState).due_wills()) == 1 + admitted
    assert 0 < admitted <= RESERVE_BYTES // len(fleet.cores) // (charges.COPIES * 2_000)
    for other in (fleet.connect("wide"), fleet.connect(will=wire.Will("narrow", b""))):
        assert other.subscribe(("orders", 0)) == [0]
    end_alarm(fleet, 2)
    fleet.wait(MEASURED_MS)
    assert len(watcher.messages()) == 1 + admitted
    assert fleet.connect(client_id, will=will).connack is not None


def test_client_connects_before_its_paused_will_and_publishes_after_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fleet, (watcher, *_) = paused_will(monkeypatch)
    again = fleet.connect("wide")
    assert again.subscribe(("orders", 0)) == [0]
    health_of(fleet.cores[2]).set_shortage(Health(0))
    measure(fleet, 2, Room(0, RESERVE_BYTES))  # no alarm blocks the publisher, and the will still waits
    again.publish("narrow", b"back")
    assert watcher.messages() == []
    measure(fleet, 2, UNMEASURED_ROOM)
    assert watcher.messages() == [("wide", b"gone"), ("narrow", b"back")]


def test_paused_will_goes_when_it_has_fewer_subscribers(monkeypatch: pytest.MonkeyPatch) -> None:
    fleet, (watcher, *_) = paused_will(monkeypatch)
    fleet.connect("c")  # a clean start ends the session
    fleet.wait(MEASURED_MS)
    assert watcher.messages() == [("wide", b"gone")]


def test_long_filters_are_announced_in_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes: list[int] = []
    announce = interest.announce
    monkeypatch.setattr(interest, "PAGE_SIZE_MAX", 1_000)
    monkeypatch.setattr(
        interest, "announce", lambda number, payload: sizes.append(len(payload)) or announce(number, payload)
    )
    fleet = Fleet()
    filters = [f"{number}/" + "f" * 1_000 for number in range(5)]
    watcher = fleet.connect()
    watcher.subscribe(*[(each, 0) for each in filters])
    fleet.kill(2)
    fleet.world.start(2)
    fleet.wait(3_000)
    publisher = fleet.connect(node=2)
    for each in filters:
        publisher.publish(each)
    assert [topic for topic, _ in watcher.messages()] == filters
    assert max(sizes) < 2_000


def test_budgets_for_output_and_input_shrink_with_the_room() -> None:
    """A fan-out takes its whole budget within one turn."""
    fleet = Fleet(1)
    subscribers, frontend = [fleet.subscriber("t") for _ in range(2)], fleet.cores[1].frontend
    publisher = fleet.connect()
    measure(fleet, 1, Room(100_000, 1_000))
    frontend.unread(subscribers[0].socket.conn, 60_000)
    publisher.publish("t", LARGE)
    assert [each.messages() for each in subscribers] == [[], []]
    frontend.receive(publisher.socket.conn, wire.subscribe(1, ("a", 0)) + wire.publish("u", LARGE))
    assert frontend.overdraft_bytes > 0
    measure(fleet, 1, UNMEASURED_ROOM)
    assert [each.messages() for each in subscribers] == [[("t", LARGE)]] * 2


def test_alarm_frees_the_cached_routes_of_topics() -> None:
    fleet = Fleet(1)
    topics = context_of(fleet.cores[1]).topics
    fleet.connect().publish("never/again")
    assert topics._watched
    raise_alarm(fleet, 1)
    assert not topics._watched


def test_tick_leaves_out_the_accounts_whose_charges_are_measured(monkeypatch: pytest.MonkeyPatch) -> None:
    guard, ticked, tick = memory_guard_of(Loopback()), [], memory_guard._Account.tick

    def counting(account: memory_guard._Account, *, is_low: bool) -> None:
        ticked.append(account)
        tick(account, is_low=is_low)

    monkeypatch.setattr(memory_guard._Account, "tick", counting)
    guard.spend(charges.ASSIGNED_RUN)
    for _ in range(3 * memory_guard.UNMEASURED_TICKS):
        guard.tick()
    assert len(ticked) == memory_guard.UNMEASURED_TICKS
    assert guard.is_measured(charges.ASSIGNED_RUN)


def test_consumers_of_one_user_leave_some_of_the_reserve_to_others() -> None:
    broker = limited(Scope.USER, "u")
    ready(broker).call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    frontend = under_alarm(broker).frontend
    answers: list[object] = []
    while not any(isinstance(each, m.ConnectionClose) for each in answers):
        client = broker.connect()
        assert frontend.is_connected(client.conn)
        client.login().send(1, m.ChannelOpen(), m.BasicConsume(queue="q"))
        answers = [*client.take_methods()]
    broker.connect().login(user="u").open().call(m.BasicConsume(queue="q"), m.BasicConsumeOk)


@pytest.mark.parametrize("free_bytes", [0, 50 << 20])
def test_unstored_messages_of_three_nodes_fit_into_the_room_of_each(free_bytes: int) -> None:
    """They take up to twice their size."""
    broker, room = Loopback(), Room(free_bytes, 12 << 20)
    broker.frontend.set_headroom(room, [room, room])
    budget_bytes = -broker.frontend.overdraft_bytes
    assert 0 < 3 * 2 * budget_bytes <= max(free_bytes, 2 * room.reserve_bytes)
