"""A link does not overtake its frozen predecessor. A Warren that knows no links stands in for RabbitMQ."""

import pytest

from node.broker.metadata import changes
from node.links.amqp.source import AmqpSource
from node.links.amqp.source_lock import CONSUMERS_WAIT_MS_MAX, WAIT_MS_MAX
from node.protocols.amqp091.wire import methods
from tests.links.managed import Site, numbered
from tests.links.streams import crash, write
from tests.sweeps import sweep

URI = "amqp://guest:guest@there?heartbeat=0"
"""The tests end a frozen connection themselves."""
TWICE = f"{URI}&keep_amqp10=true"
MIGRATION = {"src_uri": TWICE, "src_consumer_args": {"x-priority": -1}}
BODIES = numbered(9)


@pytest.fixture
def site(monkeypatch):
    opened = AmqpSource._open

    def open_as_rabbitmq(source):
        source.is_numbered, source.server = False, {"product": "RabbitMQ"}
        yield from opened(source)

    monkeypatch.setattr(AmqpSource, "_open", open_as_rabbitmq)
    return Site()


def freeze(site):
    """Another owner takes over. Returns the old one's connections at the source, that of AMQP 0-9-1 first."""
    conns = [wire.conn for wire in site.network.wires if wire.broker is site.there]
    site.network.wires.clear()
    site.start_manager()
    return conns


def freeze_with_messages(site, steps=0, **keys):
    site.shovel(**{"src_uri": URI, "src_prefetch_count": 3, **keys})
    site.there.queue("in", *BODIES)
    for _ in range(steps):
        site.network.step()
    return freeze(site)


@pytest.mark.parametrize(
    ("keys", "steps"),
    [
        ({}, 0),
        ({}, 3),
        ({"src_uri": TWICE}, 0),
        *[(MIGRATION, steps) for steps in sweep(range(8), sample=[0, 3, 7])],
    ],
)
def test_new_owner_waits_until_the_source_has_dropped_the_old_one(site, keys, steps):
    for conn in freeze_with_messages(site, steps, **keys):
        site.wait(8)
        site.there.disconnect(conn)
    site.wait(6)
    assert list(dict.fromkeys(site.here.bodies("out"))) == BODIES


def test_migration_waits_for_a_receiver_whose_lock_has_gone_before(site):
    locker, receiver = freeze_with_messages(site, **MIGRATION)
    site.there.disconnect(locker)
    site.wait(5)
    site.there.disconnect(receiver)
    site.wait(6)
    assert site.here.bodies("out") == BODIES


def test_wait_is_shown_and_bounded_and_the_lock_is_taken_later(site):
    (conn,) = freeze_with_messages(site)
    site.wait(WAIT_MS_MAX / 1000 - 1)
    assert site.row["state"] == "starting" and "earlier connection" in site.row["reason"]
    site.wait(8)
    assert (site.row["state"], site.here.bodies("out")) == ("running", BODIES[3:])
    site.there.disconnect(conn)
    site.wait(30)
    assert len(site.queues_there()) == 2


def share(site):
    other = site.there.queue("in")
    other.call(methods.BasicQos(prefetch_count=1), methods.BasicQosOk)
    other.call(methods.BasicConsume(queue="in"), methods.BasicConsumeOk)
    site.there.queue("in", b"the other's")


def test_wait_for_consumers_is_bounded(site):
    share(site)
    site.shovel(**MIGRATION, seconds=CONSUMERS_WAIT_MS_MAX / 1000 + 8)
    assert site.row["state"] == "running" and "other consumers" in site.row["last_error"]


@pytest.mark.parametrize("uri", [URI, TWICE])
def test_neither_a_crash_nor_other_consumers_delay_a_shovel(site, uri):
    share(site)
    for name in "st":
        site.shovel(name, src_uri=uri)
    crash(site)
    site.wait(1)
    assert site.there.counts("in")[2] == 3


def test_waiting_shovel_can_be_deleted(site):
    (conn,) = freeze_with_messages(site)
    site.wait(2)
    site.delete()
    site.there.disconnect(conn)
    assert (site.manager.is_stopped, site.queues_there(), site.there.bodies("in")) == (True, ["in"], BODIES)


@pytest.mark.parametrize("uri", ["amqp://reader:reader@there", f"{URI}&source_lock=false"])
def test_shovel_runs_without_the_lock(site, uri):
    user = changes.add_user(0, "reader", b"", b"") + changes.set_permissions(0, "reader", "/", "", "", "^in$")
    site.there.core.submit(0, user)
    site.there.queue("in", *BODIES)
    site.shovel(src_uri=uri)
    assert (site.here.bodies("out"), site.queues_there()) == (BODIES, ["in"])


def test_stream_needs_no_lock(site):
    write(site, b"a")
    site.shovel(src_uri=URI, seconds=35)
    freeze(site)
    write(site, b"b")
    site.wait(5)
    assert (site.here.bodies("out"), site.queues_there()) == ([b"b"], ["in"])
