"""A link that reads a stream resumes where it was."""

import pytest

from node.broker.metadata.records import LinkAction
from node.links import checkpointer
from node.links.amqp.destination import AmqpDestination
from node.links.amqp.source import IDLE_POLL_MS, AmqpSource
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from node.session.flow_control.memory_guard import Room
from tests.links.federation.sites import Sites
from tests.links.federation.workers import Worker, fill, work
from tests.links.managed import Site, numbered
from tests.links.streams import STREAM, crash, shovel, write
from tests.sweeps import sweep


@pytest.mark.parametrize(
    ("start", "first"), [("first", 0), (2, 2), ("5s", 3), ("last", 4), ("next", 5), (None, 5), (7, 7)]
)
def test_start_counts_once(start, first):
    site, bodies = Site(), numbered(9)
    write(site, *bodies[:3])
    site.wait(7)
    write(site, *bodies[3:5])
    shovel(site, start)
    crash(site)
    write(site, *bodies[5:])
    site.wait(5)
    assert site.here.bodies("out") == bodies[first:]
    assert (site.row["offset"], site.row["lag"], site.row["last_error"]) == (9, 0, "")


@pytest.mark.parametrize("seed", sweep(range(6), sample=[0]))
def test_each_message_arrives_once_and_in_order_through_faults(seed):
    site, bodies = Site(), numbered(200)
    network, rng = site.network, site.network.rng
    rng.seed(seed)
    client = write(site)
    site.here.queue("out", max_length=20, overflow="reject-publish")
    shovel(site, seconds=0, src_prefetch_count=15)
    got = []
    for at in range(0, len(bodies), 2):
        client.publish("in", *bodies[at : at + 2])
        network.tick()
        for _ in range(rng.randrange(12)):
            network.step()
        if rng.random() < 0.04:
            crash(site)
        elif rng.random() < 0.04 and network.wires:
            rng.choice(network.wires).cut()
        elif rng.random() < 0.2:
            got += site.here.bodies("out")
    assert got
    for _ in range(25):
        site.wait(1)
        got += site.here.bodies("out")
    assert got == bodies
    assert (site.row["forwarded"], site.row["doubtful"]) == (len(bodies), 0)


def test_search_for_the_end_sends_no_nack(monkeypatch):
    """For a nack, a stream of RabbitMQ before 3.13 closes the connection."""
    site, sent, send = Site(), [], AmqpSource.send_method

    def note(source, method, *channel):
        sent.append(type(method))
        send(source, method, *channel)

    monkeypatch.setattr(AmqpSource, "send_method", note)
    write(site, *numbered(3))
    shovel(site, seconds=IDLE_POLL_MS / 1000 + 5)
    assert (site.here.bodies("out"), site.row["last_error"]) == (numbered(3), "")
    assert sent.count(methods.BasicCancel) > 1 and methods.BasicNack not in sent


def test_link_that_has_caught_up_is_not_stalled():
    site = Site()
    write(site, *numbered(50))
    site.here.queue("out", max_length=20, overflow="reject-publish")
    shovel(site, src_prefetch_count=5)
    assert site.row["lag"] == 30
    for _ in range(2):
        site.here.bodies("out")
        site.wait(8)
    assert (site.row["lag"], site.row["stalled_s"]) == (0, 0)
    assert site.there.counts("in")[:2] == (50, 0)


def test_another_start_copies_again():
    site = Site()
    write(site, *numbered(3))
    for start in ("first", 2, "first"):
        shovel(site, start)
    shovel(site, "first", src_prefetch_count=7)
    assert b"".join(site.here.bodies("out")) == b"0122012"


@pytest.mark.parametrize("count", [0, 2, 9])
def test_replaced_stream_fails_the_link(count):
    site = Site()
    client = write(site, *numbered(5))
    shovel(site)
    client.call(methods.QueueDelete(queue="in"), methods.QueueDeleteOk)
    write(site, *[b"new"] * count)
    site.wait(5)
    write(site, b"new")
    site.wait(0 if count else IDLE_POLL_MS / 1000)
    assert "replaced or restored" in site.row["last_error"]
    shovel(site, 0)
    assert site.here.bodies("out") == numbered(5) + [b"new"] * (count + 1)


def test_what_retention_took_is_counted():
    site = Site()
    write(site, b"a", max_length_bytes=3)
    shovel(site)
    site.control(LinkAction.PAUSE)
    write(site, *numbered(7), max_length_bytes=3)
    site.control(LinkAction.RESUME)
    assert b"".join(site.here.bodies("out")) == b"a456"
    assert site.row["dropped"] == 4 and "offsets 1 to 4" in site.row["last_error"]


def test_offsets_in_a_queue_mean_nothing():
    site = Site()
    properties = BasicProperties(headers={"x-stream-offset": 1})
    site.there.queue("in").publish("in", *numbered(3), properties=properties)
    shovel(site, None)
    assert (site.here.bodies("out"), site.row["offset"]) == (numbered(3), None)


def test_verbatim_copy_keeps_the_old_offsets_and_ends_with_the_backlog():
    site = Site()
    write(site, *numbered(3))
    shovel(site, dest_verbatim=True, src_delete_after="queue-length")
    headers = [each.properties.headers for each in site.here.take("out")]
    assert headers == [{"x-original-stream-offset": offset} for offset in range(3)]
    assert not list(site.manager.rows())


def test_federated_queue_resumes_in_a_stream_which_itself_pulls_nothing():
    net = Sites()
    a, b = net.site("a").queue(arguments=STREAM), net.site("b").queue()
    a.pull_from(b)
    b.pull_from(a)
    worker = Worker(b, 3)
    net.wait(3)
    fill(a, 60)
    work(net, 1, worker)
    assert 0 < len(worker.done) < 60
    net.kill_links(b.broker)
    net.start_links(b.broker)
    work(net, 20, worker)
    assert (worker.numbers(), a.links()) == (list(range(60)), [])


@pytest.fixture
def to_other_broker(monkeypatch):
    """The destination counts as a broker that knows no numbers."""
    opened = AmqpDestination._open

    def open_as_foreign(destination):
        destination.is_numbered = False
        yield from opened(destination)

    monkeypatch.setattr(AmqpDestination, "_open", open_as_foreign)


@pytest.mark.usefixtures("to_other_broker")
def test_what_is_repeated_after_a_crash_counts_as_doubtful():
    site, bodies = Site(), numbered(40)
    client = write(site, *bodies[:10])
    shovel(site)
    client.publish("in", *bodies[10:30])
    site.network.settle()
    crash(site)
    site.wait(3)
    client.publish("in", *bodies[30:])
    site.wait(3)
    assert site.here.bodies("out") == bodies[:30] + bodies[10:]
    assert site.row["doubtful"] == 20


@pytest.mark.usefixtures("to_other_broker")
@pytest.mark.parametrize("ticks", sweep([0, 3, 5, 9], sample=[0, 5]))
def test_crash_in_a_backlog_counts_all_repeats_and_not_the_whole_backlog(monkeypatch, ticks):
    monkeypatch.setattr(checkpointer, "SEND_AHEAD_OFFSETS_MIN", 5)
    site = Site()
    client = write(site)
    shovel(site)
    client.publish("in", *numbered(1_000))
    site.network.settle()
    site.wait(ticks / 4)
    crash(site)
    site.wait(12)
    bodies = site.here.bodies("out")
    assert set(bodies) == set(numbered(1_000))
    assert len(bodies) - 1_000 <= site.row["doubtful"] < 1_000


@pytest.mark.usefixtures("to_other_broker")
def test_pause_leaves_nothing_in_doubt():
    site = Site()
    client = write(site, *numbered(5))
    shovel(site)
    site.control(LinkAction.PAUSE)
    client.publish("in", *numbered(5))
    site.control(LinkAction.RESUME)
    assert (site.here.bodies("out"), site.row["doubtful"]) == (numbered(5) * 2, 0)


def test_blocked_link_that_sheds_its_messages_resumes_at_the_first_of_them():
    site, bodies = Site(), [bytes([number]) * 10_000 for number in range(6)]
    write(site, *bodies)
    site.here.queue("out", max_length=2, overflow="reject-publish")
    shovel(site)
    site.here.core.frontend.set_headroom(Room(40_000, 10_000), [])
    first = site.network.wire_to("there")
    site.wait(2)
    assert first.is_closed
    got = []
    for _ in range(30):
        got += site.here.bodies("out")
        site.wait(1)
    assert got == bodies
