"""No change of a shovel or a bridge destroys the messages that wait for it."""

import pytest

from node.broker.metadata.records import LinkAction
from node.links.manager import LinkManager, ManagerOptions
from node.links.spec import LinkParameter
from node.management.links import LinkChanges
from node.management.view.node import NodeView
from tests.links.managed import NAMES, Site, numbered
from tests.links.mqtt.sites import Device, Sites, change, topic

TAP = {"src_uri": "amqp://there", "src_queue": None, "src_exchange": "amq.topic", "src_exchange_key": "a"}
STUCK = {"dest_uri": "amqp://nowhere"}
STREAM = {"src_queue_args": {"x-queue-type": "stream"}}
OTHER_SOURCES = {
    "a queue": {"src_uri": "amqp://there"},
    "another broker": TAP | {"src_uri": "amqp://"},
    "a shovel that ends": {"src_delete_after": "queue-length"},
}


@pytest.fixture
def site():
    site = Site()
    yield site
    assert not [report for report in site.reports if report.fault]


def publish(site, key, *bodies, exchange="amq.topic", **options):
    client = site.there.client()
    for body in bodies:
        client.publish(key, body, exchange=exchange, **options)
    site.wait(1)


def buffers(site):
    return [name for name in site.queues_there() if name.startswith("shovel.")]


def restart_owner(site):
    site.manager.abort()
    site.start_manager()
    site.wait(3)


@pytest.mark.each_choice
@pytest.mark.parametrize("is_paused", [False, True])
@pytest.mark.parametrize(("exchange", "key"), [("amq.topic", "b"), ("amq.direct", "a")])
def test_a_new_binding_takes_over_the_buffer_with_its_order(site, is_paused, exchange, key):
    site.shovel(**TAP | STUCK)
    publish(site, "a", b"0", b"1")
    if is_paused:
        site.control(LinkAction.PAUSE)
    site.shovel(**TAP | STUCK | {"src_exchange_key": "between"})
    changed = TAP | {"src_exchange": exchange, "src_exchange_key": key}
    site.shovel(**changed | STUCK)
    site.control(LinkAction.RESUME)
    publish(site, key, b"2", exchange=exchange)
    for unwanted in ("a", "between"):
        publish(site, unwanted, b"unwanted")
    restart_owner(site)
    site.shovel(**changed)
    assert (site.here.bodies("out"), len(buffers(site))) == (numbered(3), 1)


def test_a_key_that_comes_back_is_bound(site):
    for key in "aba":
        site.shovel(**TAP | {"src_exchange_key": key})
    for key in "ab":
        publish(site, key, key.encode())
    assert site.here.bodies("out") == [b"a"]


def test_a_buffer_has_the_name_that_release_1_2_gave_it_also_after_a_change(site):
    site.shovel(**TAP)
    key = LinkParameter("/", "s", None, site.metadata.links.get(*NAMES).key).key_for("amq.topic", "a")
    site.shovel(**TAP | {"src_exchange_key": "#"})
    assert buffers(site) == [f"shovel.s.{key:016x}"]


@pytest.mark.each_choice
@pytest.mark.parametrize("is_paused", [False, True])
@pytest.mark.parametrize("source", OTHER_SOURCES.values(), ids=OTHER_SOURCES)
def test_a_former_source_is_drained_also_by_a_later_owner(site, source, is_paused):
    site.shovel(**TAP | STUCK)
    publish(site, "a", *numbered(3))
    if is_paused:
        site.control(LinkAction.PAUSE)
    site.shovel(**source | STUCK, seconds=12)
    restart_owner(site)
    site.control(LinkAction.RESUME)
    publish(site, "a", b"unwanted")
    assert [row["name"] for row in site.manager.rows() if row["is_drain"]] == ["s (former source 1)"]
    site.shovel(**source, seconds=12)
    assert (site.here.bodies("out"), buffers(site)) == (numbered(3), [])
    assert not any(row["is_drain"] for row in site.manager.rows())


def test_a_drain_repeats_nothing_that_was_under_way(site):
    site.here.queue("out", max_length=1, overflow="reject-publish")
    site.shovel(**TAP)
    publish(site, "a", *numbered(4))
    site.shovel()
    got = []
    for _ in range(8):
        got += site.here.bodies("out")
        site.wait(6)
    assert (got, buffers(site)) == (numbered(4), [])


def test_the_drain_of_a_stream_goes_on_from_the_offset_of_its_link(site):
    site.shovel(**TAP | STREAM)
    publish(site, "a", b"0")
    site.control(LinkAction.PAUSE)
    publish(site, "a", b"1")
    site.shovel()
    site.control(LinkAction.RESUME)
    site.wait(12)
    assert (site.here.bodies("out"), buffers(site)) == (numbered(2), [])


def test_a_drain_waits_for_the_delayed_messages_of_its_buffer(site):
    site.shovel(**TAP)
    publish(site, "a", b"late", headers={"x-delay": 40_000})
    site.shovel(seconds=60)
    assert (site.here.bodies("out"), buffers(site)) == ([b"late"], [])


@pytest.mark.parametrize("ready", [0, 2])
def test_a_shovel_that_ends_with_its_backlog_waits_for_the_delayed_messages(site, ready):
    client = site.here.queue("in", *numbered(ready))
    client.publish("in", b"late", headers={"x-delay": 40_000})
    site.shovel(src_delete_after="queue-length", seconds=20)
    restart_owner(site)
    assert (site.row["state"], site.row["stalled_s"]) == ("running", 0)
    site.wait(30)
    assert (site.here.bodies("out"), list(site.manager.rows())) == ([*numbered(ready), b"late"], [])
    assert f"{ready + 1} in all" in site.reports[-1].text


def test_later_messages_do_not_take_the_turn_of_a_delayed_one_nor_keep_the_shovel(site):
    client = site.here.queue("in", b"first")
    client.publish("in", b"late", headers={"x-delay": 20_000})
    site.shovel(src_delete_after="queue-length")
    for body in numbered(15):
        client.publish("in", body)
        client.publish("in", b"retry", headers={"x-delay": 600_000})
        site.wait(2)
    moved = site.here.bodies("out")
    assert (b"late" in moved, list(site.manager.rows())) == (True, [])
    assert sorted(moved + site.here.bodies("in")) == sorted([b"first", b"late", *numbered(15)])


def test_another_name_of_the_same_broker_loses_nothing(site):
    site.network.brokers["alias"] = site.there
    site.shovel(**TAP | STUCK)
    publish(site, "a", b"0")
    site.shovel(**TAP | {"src_uri": "amqp://alias"}, seconds=12)
    publish(site, "a", b"1")
    assert (site.here.bodies("out"), len(buffers(site))) == (numbered(2), 1)


@pytest.mark.parametrize("is_link_kept", [False, True])
def test_a_former_source_can_be_given_up(site, is_link_kept):
    site.shovel(**TAP | STUCK)
    publish(site, "a", b"0")
    site.shovel(**STUCK)
    if is_link_kept:
        site.submit(LinkChanges(NodeView(site.here.core), None).forget_former_sources(NAMES)(0))
    else:
        site.delete()
    assert (buffers(site), len(list(site.manager.rows()))) == ([], is_link_kept)


@pytest.mark.parametrize("direction", ["in", "out"])
def test_a_bridge_forwards_what_waits_for_a_filter_that_it_has_lost(direction):
    sites = Sites()
    manager = LinkManager(sites.a.core, sites.a, ManagerOptions("a"), lambda _report: None)
    sites.tickers.append(manager)
    links, names = LinkChanges(NodeView(sites.a.core), None), ("/", "mqtt-bridge", "b")
    sender, receiver = (sites.near, sites.b) if direction == "out" else (sites.far, sites.a)
    reader = Device(receiver, qos=1)

    def set_topics(*topics):
        change(sites.a, links.set(names, {"uri": "mqtt://b", "topics": list(topics)})(0))
        sites.wait(2)

    set_topics(topic("old/#", direction, local="p/", remote="p/"))
    change(sites.a, links.control(names, LinkAction.PAUSE)(0))
    sites.wait(2)
    sender.publish("p/old/1", b"waits", retain=True)
    for name in ("between", "new"):
        set_topics(topic(name, "in" if direction == "out" else "out"))
    change(sites.a, links.control(names, LinkAction.RESUME)(0))
    sites.wait(3)
    sender.publish("p/old/2", b"unwanted")
    sites.wait(1)
    assert [(each.topic, each.qos, each.retain) for each in reader.messages] == [("p/old/1", 1, True)]
