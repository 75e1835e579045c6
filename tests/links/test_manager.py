"""Which links run, with whose permissions, and what they leave."""

from itertools import groupby

import pytest

from cluster.cluster_time import TICK_MS as NODE_TICK_MS
from node.broker.metadata import changes
from node.broker.metadata.records import LinkAction, LinkProgress
from node.broker.metadata.restored_links import with_links_paused
from node.links import catalog, manager
from node.links.link import Link
from node.links.manager import NO_RECORD_REASON, RESTORED_REASON
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire.methods import QueueDeclare, QueueDeclareOk
from node.session.access.login_tickets import VALID_MS
from node.session.access.token_scopes import Identity
from tests.leftovers import no_cycles
from tests.links.managed import LOCAL, NAMES, Site, numbered
from tests.node.parts import context_of

TAP = {"src_uri": "amqp://there", "src_queue": None, "src_exchange": "amq.topic", "src_exchange_key": "a"}


@pytest.fixture
def site():
    site = Site()
    yield site
    assert not [report for report in site.reports if report.fault]


def test_counts_last_through_pause_restart_and_change(site):
    client = site.here.queue("in", b"0")
    site.shovel()
    site.control(LinkAction.PAUSE)
    client.publish("in", b"1")
    site.shovel(src_prefetch_count=5)
    assert (site.row["state"], site.row["forwarded"], site.network.wires) == ("paused", 1, [])
    site.control(LinkAction.RESUME)
    wires = set(site.network.wires)
    site.control(LinkAction.RESTART)
    assert wires.isdisjoint(site.network.wires)
    assert (site.row["state"], site.row["forwarded"]) == ("running", 2)
    assert site.here.bodies("out") == numbered(2)


@pytest.mark.parametrize("host", ["", "there"])
def test_an_auto_delete_source_lasts_until_its_link_is_deleted(site, host):
    source = site.there if host else site.here
    client = source.client()
    client.call(QueueDeclare(queue="in", auto_delete=True), QueueDeclareOk)
    site.shovel(src_uri=f"amqp://{host}")
    site.control(LinkAction.PAUSE)
    client.publish("in", b"0")
    site.control(LinkAction.RESUME)
    site.manager.abort()
    site.wait(1)
    client.publish("in", b"1")
    site.start_manager()
    site.wait(3)
    assert site.here.bodies("out") == numbered(2)
    site.control(LinkAction.PAUSE)
    site.delete()
    assert source.core.metadata.topology.queue("/", "in") is None


def test_links_of_a_retired_cluster_stop_until_that_is_cleared(site):
    site.shovel(src_uri="amqp://there")
    site.submit(changes.retire_cluster(0, "west", is_final=False))
    site.there.client().publish("in", b"waits")
    site.wait(2)
    assert site.network.wires == []
    site.submit(changes.clear_retirement(0), seconds=4)
    assert (site.row["state"], site.here.bodies("out")) == ("running", [b"waits"])


def test_the_same_value_disturbs_nothing(site):
    site.shovel()
    wires = list(site.network.wires)
    site.shovel()
    assert site.network.wires == wires


def test_a_parameter_of_an_earlier_release_waits_to_be_resumed(site):
    site.submit(changes.set_parameter(0, *NAMES, LOCAL))
    assert (site.row["state"], site.row["reason"], site.network.wires) == ("paused", NO_RECORD_REASON, [])
    site.control(LinkAction.RESUME)
    assert (site.row["state"], site.row["creator"]) == ("running", "guest")


def test_a_value_that_nobody_answers_for_stops_the_link(site):
    site.shovel()
    site.submit(changes.set_parameter(0, *NAMES, [1]))
    assert (site.row["state"], site.network.wires) == ("paused", [])
    assert "must be an object" in site.row["reason"]


def restore(site):
    site.manager.abort()
    site.metadata.restore(
        [(key, with_links_paused(key, row)) for key, row in site.metadata.checkpoint(full=True)]
    )
    site.start_manager()
    site.wait(2)


def test_a_restored_link_waits_and_then_finds_its_queue(site):
    site.shovel(**TAP)
    restore(site)
    site.there.client().publish("a", b"kept", exchange="amq.topic")
    assert (site.row["state"], site.row["reason"], site.network.wires) == ("paused", RESTORED_REASON, [])
    site.control(LinkAction.RESUME)
    assert site.here.bodies("out") == [b"kept"]


def test_deleting_a_restored_link_leaves_the_queue_of_the_original(site):
    site.shovel(**TAP)
    restore(site)
    site.delete()
    assert len(site.queues_there()) == 1


@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_deposed_owner_cannot_touch_a_newer_shovel(site, is_recreated):
    site.shovel(src_delete_after=5)
    old = site.metadata.links.get(*NAMES)
    late = changes.save_link_progress(0, old, "shovel s", LinkProgress(remaining=0)) + changes.end_link(
        0, old
    )
    if is_recreated:
        site.delete()
        site.submit(late)
        assert site.metadata.links.get(*NAMES) is None
    site.shovel(src_delete_after=9)
    site.submit(late)
    site.control(LinkAction.RESTART)
    assert site.row["remaining"] == 9


def test_a_successor_waits_for_its_predecessor(site):
    site.shovel(src_uri="amqp://there")
    old = site.network.wire_to("there")
    old.is_deaf = True
    site.control(LinkAction.RESTART)
    assert (site.row["state"], site.network.wire_to("there")) == ("stopping", old)
    old.is_deaf = False
    site.wait(2)
    assert site.row["state"] == "running"


class Leader:
    """The core, as the manager of a node sees it that leads one of `shard_count` shards."""

    def __init__(self, core, shard):
        self._core, self._shard, self.shard_count = core, shard, 2

    def leads(self, group):
        return group == self._shard

    def __getattr__(self, name):
        return getattr(self._core, name)


def test_each_link_runs_once_when_shards_are_added(site):
    """The leaders of the first shards lead what they did, but lose some links, and get others."""
    leaders = [Leader(site.here.core, shard) for shard in (1, 2, 3)]
    options = manager.ManagerOptions("here")
    managers = [manager.LinkManager(each, site.here, options, site.reports.append) for each in leaders]
    site.network.tickers[:] = managers
    for number in range(12):
        site.shovel(f"s{number}", src_queue=f"in{number}", seconds=0)
    site.wait(2)
    before = [{row["name"] for row in each.rows()} for each in managers]
    old_wires = set(site.network.wires)
    assert len(old_wires) == 2 * 12

    for each in leaders:
        each.shard_count = 3
    site.wait(0.5)
    assert set(site.network.wires) < old_wires, "the predecessors stop first"
    site.wait(2)
    after = [{row["name"] for row in each.rows()} for each in managers]
    assert after[0] & before[1] or after[1] & before[0]
    assert [row["state"] for each in managers for row in each.rows()] == ["running"] * 12
    assert len(site.network.wires) == 2 * 12


def test_a_stopping_node_saves_its_counts(site):
    client = site.here.queue("in")
    site.shovel()
    client.publish("in", b"0")
    site.network.settle()
    site.manager.stop()
    assert not site.manager.is_stopped
    site.wait(1)
    assert site.manager.is_stopped
    assert [(row["node"], row["forwarded"]) for row in site.manager.unreported_rows(())] == [(None, 1)]


@pytest.mark.parametrize("is_paused", [False, True])
def test_a_deleted_link_takes_its_queue_along(site, is_paused):
    site.shovel(**TAP)
    if is_paused:
        site.control(LinkAction.PAUSE)
    assert len(site.queues_there()) == 1
    site.delete()
    assert (site.queues_there(), site.network.wires, list(site.manager.rows())) == ([], [], [])


def test_a_link_goes_with_its_vhost(site):
    site.shovel(**TAP)
    site.submit(changes.delete_vhost(0, "/"))
    assert (site.queues_there(), site.metadata.links.get(*NAMES)) == ([], None)


def test_only_a_changed_source_is_cleaned_up(site):
    site.shovel(**TAP, is_paused=False, dest_uri="amqp://nowhere")
    site.there.client().publish("a", b"kept", exchange="amq.topic")
    site.shovel(**TAP | {"src_uri": ["amqp://there?heartbeat=5", "amqp://spare"]})
    assert site.here.bodies("out") == [b"kept"]
    site.shovel(src_uri="amqp://there", seconds=10)
    assert site.queues_there() == ["in"]


@pytest.mark.parametrize(("outage_s", "left"), [(5, 0), (80, 1)])
def test_a_clean_up_is_retried_and_at_last_reported(site, outage_s, left):
    site.shovel(**TAP)
    site.control(LinkAction.PAUSE)
    site.there.is_down = True
    site.delete()
    site.wait(outage_s)
    site.there.is_down = False
    site.wait(20)
    assert len(site.queues_there()) == sum("could not clean up" in each.text for each in site.reports) == left


def test_a_retried_clean_up_delays_no_namesake(site):
    site.there.is_down = True
    site.shovel(**TAP)
    site.delete()
    site.there.is_down = False
    for _ in range(20):
        site.network.tick()
    site.network.wire_to("there").is_deaf = True
    site.shovel()
    assert site.row["state"] == "running"


def test_a_link_that_is_deleted_between_two_owners_is_cleaned_up(site, monkeypatch):
    site.shovel(**TAP)
    with monkeypatch.context() as patch:
        patch.setattr(site.here.core, "leads", lambda _group: False)
        site.wait(2)
        assert not site.network.wires
        site.delete()
        assert site.queues_there()
    site.wait(3)
    assert not site.queues_there()


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (changes.set_permissions(0, "ann", "/", ".*", ".*", "^$"), "ACCESS_REFUSED"),
        (changes.clear_permissions(0, "ann", "/"), "has no access to vhost"),
        (
            changes.delete_user(0, "ann") + changes.add_user(0, "ann", b"", b"", ("administrator",)),
            "is deleted",
        ),
    ],
    ids=["no read", "no vhost", "a namesake"],
)
def test_a_link_stops_with_the_permissions_of_its_creator(site, change, reason):
    site.add_user("ann")
    site.shovel(user="ann")
    assert site.row["state"] == "running"
    site.submit(change)
    site.here.queue("in", b"0")
    site.wait(3)
    assert (site.row["state"], site.here.bodies("out")) == ("failed", [])
    assert reason in site.row["reason"]
    site.shovel()
    assert site.here.bodies("out") == [b"0"]


@pytest.mark.parametrize(("user", "count"), [("guest", 1), (None, 1), ("ann", 0)])
def test_only_an_administrator_passes_on_the_user_id_of_others(site, user, count):
    site.add_user("ann")
    site.add_user("bo")
    site.shovel(user=user)
    site.here.client(user="bo").publish("in", b"0", properties=BasicProperties(user_id="bo"))
    site.wait(1)
    assert [got.properties.user_id for got in site.here.take("out")] == ["bo"] * count
    assert ("user_id" in site.row["reason"]) == (not count)


def test_only_the_link_of_an_administrator_dials_as_a_local_client(site, monkeypatch):
    dialled, dial = [], site.here.dial
    monkeypatch.setattr(site.here, "dial", lambda uri, receiver: dialled.append(uri) or dial(uri, receiver))
    site.add_user("ann")
    site.shovel(user="ann", src_uri="amqp://there", dest_uri="amqp://there")
    for tags in ("administrator",), ("policymaker",):
        site.submit(changes.add_user(0, "ann", b"", b"", tags), seconds=4)
    site.shovel(user=None, src_uri="amqp://there", dest_uri="amqp://there", seconds=4)
    assert [key for key, _ in groupby(uri.is_outsider for uri in dialled)] == [True, False, True, False]


def test_a_ticket_is_for_one_prompt_login(site):
    tickets, ann = context_of(site.here.core).tickets, Identity("ann")
    first, second = tickets.issue(ann), tickets.issue(ann)
    assert [tickets.redeem(first), tickets.redeem(first)] == [ann, None]
    site.wait(VALID_MS / 1000)
    assert tickets.redeem(second) is None


@pytest.mark.parametrize("method", ["__init__", "tick", "confirmed", "status"])
def test_a_bug_ends_only_its_link_and_only_for_a_while(site, monkeypatch, method):
    site.here.queue("in", b"0")
    with monkeypatch.context() as patch:
        patch.setattr(Link, method, lambda *_: 1 / 0)
        site.shovel()
        assert (site.row["state"], site.network.wires) == ("failed", [])
        assert isinstance(site.reports.pop().fault, ZeroDivisionError)
    site.wait(12)
    assert site.here.bodies("out") == [b"0"]


def test_starts_are_spread_and_limited(site, monkeypatch):
    monkeypatch.setattr(manager, "STARTS_PER_TICK_MAX", 2)
    monkeypatch.setattr(manager, "LINKS_MAX", 5)
    site.here.queue("in")
    for name in "abcdef":
        site.shovel(name, seconds=0)
    for links in (2, 4, 5, 5):
        site.wait(0.25)
        assert len(site.network.wires) == 2 * links
    assert sum("at most 5 links" in row["reason"] for row in site.manager.rows()) == 1


def test_an_idle_link_causes_no_search_and_no_entry(site, monkeypatch):
    site.here.queue("in", b"0")
    site.shovel(seconds=10)
    monkeypatch.delattr(catalog.Catalog, "_read_parameters")
    monkeypatch.delattr(manager.LinkManager, "_assign")
    monkeypatch.delattr(changes, "save_link_progress")
    site.here.queue("unrelated")
    site.wait(20)
    assert site.row["state"] == "running"


def test_a_node_with_an_idle_link_sleeps_and_still_carries_the_next_message():
    site = Site()
    site.shovel(seconds=5)
    core = site.here.core
    assert site.row["state"] == "running"
    assert core.plan_tick(core.now_ms(), may_sleep=True) > core.now_ms() + NODE_TICK_MS
    site.network.tickers.clear()
    site.here.queue("in", b"late")
    site.network.settle()
    assert site.here.bodies("out") == [b"late"]


@pytest.mark.parametrize("protocol", ["amqp091", "amqp10"])
def test_attempts_to_reach_a_broker_leave_nothing_to_the_collector(site, protocol):
    site.shovel(
        dest_uri="amqp://nowhere",
        dest_protocol=protocol,
        **({"dest_queue": None, "dest_address": "out"} if protocol == "amqp10" else {}),
    )
    with no_cycles():
        site.wait(10)
    assert site.row["state"] == "failed"
