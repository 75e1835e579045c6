"""A user or a vhost with a publish rate is held to it, by slower reading; everybody else goes on."""

from node.broker.metadata.records import Scope
from node.protocols.amqp091.wire import methods as m
from node.session.flow_control import publish_rate_limit
from tests.node.parts import input_budget_of
from tests.session.access.brokers import limit, limited
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import declare, ready_count, watched

RATE = 1000
BATCH = [b"x"] * 500
"""More than one piece, so that some of it has to wait."""


def _throttled(scope: Scope = Scope.USER, name: str = "u") -> Loopback:
    broker = limited(scope, name, max_publish_rate=RATE)
    declare(broker, "q", {})
    broker.tick(publish_rate_limit.BURST_MS)
    return broker


def _flood(broker: Loopback, client: Client, times: int = 10) -> None:
    """Publish so long as the socket is read, as TCP would let a client do that never stops."""
    for _ in range(times):
        if client.paused:
            break
        client.publish("q", *BATCH)


def _published_in(broker: Loopback, time_ms: int, *clients: Client) -> int:
    before = ready_count(watched(broker))
    for _ in range(0, time_ms, publish_rate_limit.POLL_MS):
        for client in clients:
            _flood(broker, client)
        broker.tick(publish_rate_limit.POLL_MS)
    return ready_count(watched(broker)) - before


def test_user_publishes_as_fast_as_the_limit_allows() -> None:
    """Over all connections of the user. Nothing is lost, and another user's socket is never left unread."""
    broker = _throttled()
    first, second, other = (broker.connect().login(user=user).open() for user in ("u", "u", "w"))
    _published_in(broker, 2000, first, second)
    assert abs(_published_in(broker, 5000, first, second) - 5 * RATE) < RATE / 2
    _flood(broker, other)
    assert not other.paused


def test_clients_of_a_user_take_turns() -> None:
    """Each gets some of the rate."""
    broker = _throttled()
    declare(broker, "p", {})
    first, second = (broker.connect().login(user="u").open() for _ in range(2))
    for _ in range(100):
        for client, queue in ((first, "q"), (second, "p")):
            if not client.paused:
                client.publish(queue, *BATCH)
        broker.tick(publish_rate_limit.POLL_MS)
    counts = [
        watched(broker).call(m.QueueDeclare(queue=queue, passive=True), m.QueueDeclareOk, 9).message_count
        for queue in ("q", "p")
    ]
    assert min(counts) > sum(counts) / 3


def test_vhost_has_one_rate_for_all_its_users() -> None:
    broker = _throttled(Scope.VHOST, "/")
    clients = [broker.connect().login(user=user).open() for user in ("u", "w")]
    _published_in(broker, 2000, *clients)
    assert abs(_published_in(broker, 5000, *clients) - 5 * RATE) < RATE / 2


def test_limit_of_an_open_connection_changes_at_once() -> None:
    """Who waits goes on when the limit is lifted, and has all its messages in their order."""
    broker = _throttled()
    client = broker.connect().login(user="u").open()
    numbers = [str(number).encode() for number in range(5000)]
    client.publish("q", *numbers)
    assert client.paused
    limit(broker, Scope.USER, "u", max_publish_rate=None)
    broker.tick(publish_rate_limit.POLL_MS)
    assert not client.paused
    client.publish("q", b"last")
    looking = broker.connect().login().open()
    looking.send(1, m.BasicConsume(queue="q", no_ack=True))
    assert [item.body for item in looking.take() if item.body is not None] == [*numbers, b"last"]
    limit(broker, Scope.USER, "u", max_publish_rate=RATE)
    broker.tick(publish_rate_limit.BURST_MS)
    _flood(broker, client)
    assert client.paused


def test_consumer_of_a_held_back_user_goes_on() -> None:
    """It publishes nothing, so its acks are read."""
    broker = _throttled()
    consumer, client = (broker.connect().login(user="u").open() for _ in range(2))
    _flood(broker, client)
    assert client.paused
    for _ in range(10):
        assert consumer.call(m.BasicGet(queue="q", no_ack=True), m.BasicGetOk)
    assert not consumer.paused


def test_client_that_waits_and_goes_leaves_nothing() -> None:
    """Neither does one that is closed while it waits: its goodbye is read."""
    broker = _throttled()
    gone, closed, last = (broker.connect().login(user="u").open() for _ in range(3))
    _flood(broker, gone)
    _flood(broker, closed)
    broker.lose(gone)
    broker.frontend.close(closed.conn, "go")
    broker.run()
    assert not closed.paused
    closed.send(0, m.ConnectionCloseOk())
    assert closed.is_closed
    broker.tick(60_000)
    last.publish("q", b"x")
    assert not last.paused


def test_bytes_that_wait_are_bounded() -> None:
    """When the node keeps as much as it may, the next client is handled at once, and waits longer."""
    broker = _throttled()
    looking = watched(broker)
    _flood(broker, broker.connect().login(user="u").open())
    large = [bytes(100_000)] * 40
    taken = []
    input_budget_of(broker).budget.bytes_max = 4 * 10_000_000
    for _ in range(3):
        before = ready_count(looking)
        client = broker.connect().login(user="u").open()
        client.publish("q", *BATCH, *large)
        assert client.paused
        taken.append(ready_count(looking) - before)
    assert max(taken[:-1]) < len(BATCH)
    assert taken[-1] > len(BATCH)
