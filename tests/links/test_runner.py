"""What the runner adds to the manager of the links: the alarm, and the log."""

import logging
from types import SimpleNamespace

import pytest

from cluster.rate_limited_log import WARNINGS_MAX
from cluster.types import METADATA_GROUP
from node.broker.metadata.records import LinkAction
from node.config.settings import Config
from node.management.alarms.links import STALLED_S_MAX
from node.management.links import LinkChanges
from node.management.view.node import NodeView
from node.runtime import links
from tests.links.pair import Network
from tests.management.advice import advice_of
from tests.node.parts import context_of


class Scene(Network):
    """Shovels from the queue `in` of a, to a broker b that is down."""

    def __init__(self, monkeypatch, *names):
        super().__init__()
        self.a, self.b = self.broker("a"), self.broker("b")
        self.b.is_down = True
        monkeypatch.setattr(links, "NetworkDialer", lambda *_: self.a)
        self.listener = SimpleNamespace(check_lease=lambda _read_s: None, pacer=None, buffers=None)
        self.runner = links.LinkRunner(Config(), self.a.core, self.listener, lambda: None)
        self.runner.start()
        self.tickers += [self.runner]
        self.changes = LinkChanges(NodeView(self.a.core), None)
        value = {"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://b", "dest-queue": "out"}
        for name in names:
            self.submit(self.changes.set(("/", "shovel", name), value))

    def submit(self, command):
        self.a.core.submit(METADATA_GROUP, command(self.a.core.next_id()))
        self.a.turn()


def test_link_that_waits_for_the_rate_of_its_source_has_not_stalled(monkeypatch):
    scene = Scene(monkeypatch)
    scene.b.is_down = False
    scene.a.queue("in", b"1", b"2", delivery_rate="1/h")
    value = {"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://b", "dest-queue": "out"}
    scene.submit(scene.changes.set(("/", "shovel", "orders"), value))
    scene.wait(STALLED_S_MAX + 20)
    assert (scene.a.counts("in"), scene.runner.alarm) == ((1, 0, 1), None)


@pytest.mark.parametrize("remedy", ["repair", pytest.param("pause", marks=pytest.mark.long)])
def test_alarm_comes_when_messages_have_waited_for_a_minute(monkeypatch, remedy):
    scene = Scene(monkeypatch, "orders")
    scene.wait(STALLED_S_MAX)
    scene.a.queue("in", b"waits")
    scene.wait(STALLED_S_MAX - 5)
    assert scene.runner.alarm is None
    with advice_of("link_stalled", lambda: scene.runner.alarm, lambda _: scene.wait(20)) as text:
        assert "'orders'" in text and "refused" in text
        if remedy == "repair":
            scene.b.is_down = False
        else:
            scene.submit(scene.changes.control(("/", "shovel", "orders"), LinkAction.PAUSE))


def test_a_read_finds_that_the_lease_has_lapsed_while_the_process_stood_still(monkeypatch):
    scene = Scene(monkeypatch, "orders")
    scene.b.is_down = False
    scene.wait(2)
    scene.a.queue("in", b"late")
    scene.listener.check_lease = lambda _read_s: setattr(scene.a.core.lease, "is_valid", False)
    scene.settle()
    assert scene.b.bodies("out") == []
    scene.listener.check_lease = lambda _read_s: None
    scene.a.core.lease.update()
    scene.wait(1)
    assert scene.b.bodies("out") == [b"late"]


def test_log_has_a_line_for_each_state_and_none_for_a_retry(monkeypatch, caplog):
    caplog.set_level(logging.INFO, links.logger.name)
    scene = Scene(monkeypatch, "orders")
    scene.wait(20)
    scene.b.is_down = False
    scene.wait(20)
    assert [(each.levelname, each.message.split(": ")[1]) for each in caplog.records] == [
        ("WARNING", "failed"),
        ("INFO", "running"),
    ]


def test_many_failing_links_do_not_fill_the_log(monkeypatch, caplog):
    Scene(monkeypatch, *map(str, range(2 * WARNINGS_MAX))).wait(5)
    assert caplog.messages[WARNINGS_MAX].startswith("suppressing warnings about links")
    assert len(caplog.messages) == WARNINGS_MAX + 1


@pytest.mark.plants_faults
def test_fault_of_the_manager_is_reported_and_stays_out_of_the_driver(monkeypatch):
    scene, logged = Scene(monkeypatch), []
    monkeypatch.setattr(context_of(scene.a.core).faults, "_outputs", logged)
    monkeypatch.setattr(scene.runner.manager, "tick", lambda: 1 / 0)
    scene.wait(2)
    assert {(each.owner_kind, type(each.error.__cause__)) for each in logged} == {("link", ZeroDivisionError)}


@pytest.mark.plants_faults
def test_a_bug_while_progress_is_saved_ends_only_the_link_for_a_while(monkeypatch):
    scene = Scene(monkeypatch, "orders")
    scene.b.is_down = False
    faults = context_of(scene.a.core).faults
    monkeypatch.setattr(faults, "_outputs", [])  # the brokers of this scene raise what they would log
    with monkeypatch.context() as patch:
        patch.setattr("node.broker.metadata.changes.save_link_progress", lambda *_: 1 / 0)
        scene.a.queue("in", b"first")
        scene.wait(8)
        assert [row["state"] for row in scene.runner.manager.rows()] == ["failed"]
    scene.a.queue("in", b"second")
    scene.wait(12)
    assert scene.b.bodies("out") == [b"first", b"second"]
    assert faults.counts == {"connection": 0, "link": 1, "request": 0, "node": 0}
