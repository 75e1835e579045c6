"""A bridge between two nodes."""

from dataclasses import replace
from itertools import product

import pytest

from node.broker.metadata import changes
from node.links.interfaces import State, StopReason
from node.links.manager import LinkManager, ManagerOptions
from node.links.mqtt import source
from node.management.links import LinkChanges
from node.management.view.node import NodeView
from node.protocols.mqtt.session.service import MqttService
from tests.links.mqtt.sites import Device, Sites, change, kept_filters, numbers, topic
from tests.sweeps import sweep

VERSIONS = pytest.mark.parametrize("version", ["5", "3.1.1"])


@pytest.fixture
def sites():
    return Sites()


def allow(broker, write=".*", read=".*"):
    """The permissions of the user ann."""
    change(
        broker,
        changes.add_user(0, "ann", b"salt", b"hash"),
        changes.set_permissions(0, "ann", "/", ".*", ".*", ".*"),
        changes.set_topic_permission(0, "ann", "/", "amq.topic", write, read),
    )


@VERSIONS
def test_messages_cross_once_with_their_qos_and_retain_flag(sites, version):
    sites.near.publish("old/near", b"x", retain=True)
    sites.far.publish("old/far", b"x", retain=True)
    near, far = Device(sites.a, 2), Device(sites.b, 2)
    near.messages, far.messages = [], []
    sites.start(protocol_version=version)
    flags = [(qos, retain) for qos in (0, 1, 2) for retain in (False, True)]
    for qos, retain in flags:
        near.publish("near", b"x", qos=qos, retain=retain)
        far.publish("far", b"x", qos=qos, retain=retain)
    sites.wait(1)
    for device, name in ((near, "far"), (far, "near")):
        got = [(each.topic, each.qos, each.retain) for each in device.messages]
        assert got == [(f"old/{name}", 1, True), *[(name, *each) for each in flags]]
    status = sites.status
    assert (status.state, status.forwarded, status.pending, status.last_error) == (State.RUNNING, 14, 0, "")


def test_properties_pass_and_the_expiry_runs_on(sites):
    passed = [("content_type", "a/b"), ("user_property", ("k", "1")), ("user_property", ("k", "2"))]
    passed += [("payload_format", 1), ("response_topic", "re/ply"), ("correlation_data", b"\0\xff")]
    sites.b.is_down = True
    sites.start()
    sites.near.publish("short", b"x", properties={"message_expiry": 2})
    sites.near.publish("long", b"x", properties=[*passed, ("message_expiry", 100)])
    sites.wait(4)
    assert sites.status.state is State.FAILED
    assert sites.status.stalled_ms >= 4_000
    sites.b.is_down = False
    sites.wait(4)
    (message,) = sites.far.messages
    assert message.properties == [*passed, ("user_property", ("x-bridge-hops", "1")), ("message_expiry", 95)]
    assert (sites.status.forwarded, sites.status.dropped, sites.status.stalled_ms) == (1, 1, 0)


def test_prefixes_are_exchanged_by_the_first_entry_that_matches(sites):
    one = topic("", "out", local="here/x", remote="single")
    sites.start(one, topic(local="here/", remote="/there/1/"), topic(direction="in", remote="bare/"))
    for name in ("here/a/b", "here", "here/", "here/x", "hereby"):
        sites.near.publish(name, b"x")
    for name in ("/there/1/c", "single", "bare", "bare/d"):
        sites.far.publish(name, b"x")
    sites.wait(1)
    assert sites.far.topics == ["/there/1/a/b", "/there/1", "/there/1/", "single"]
    assert sites.near.topics == ["here/c", "d"]
    assert "'bare': with the other prefix, its topic would be empty" in sites.status.last_error


@VERSIONS
def test_a_reconnect_repeats_no_retained_message_and_brings_deletions(sites, version):
    sites.start(protocol_version=version)
    sites.near.publish("near", b"1", retain=True)
    sites.far.publish("far", b"2", retain=True)
    sites.wait(1)
    for each in sites.wires:
        each.cut()
    sites.settle()
    sites.near.publish("near", b"", retain=True, qos=0)
    sites.wait(3)
    assert (sites.far.payloads, sites.near.payloads) == ([b"1", b""], [b"2"])
    assert Device(sites.b).topics == Device(sites.a).topics == ["far"]


@pytest.mark.parametrize("seed", sweep(range(2), sample=[0]))
@pytest.mark.parametrize(
    ("fault", "qos"),
    sweep(
        product(("cut", "death", "pause"), (1, 2)),
        sample=[("cut", 2), ("death", 2), ("pause", 1)],
    ),
)
def test_faults_lose_nothing(fault, qos, seed):
    sites, sent, doubtful = Sites(seed), numbers(300 // qos), 0
    keys = {"protocol_version": ("5", "3.1.1")[seed % 2], "max_in_flight": 8, "reconnect_delay": 0.001}
    sites.start(**keys)
    for device in (sites.near, sites.far):
        device.publish("t", *sent, qos=qos)
    for _ in range(4):
        for _ in range(sites.rng.randrange(4, 14)):
            sites.tick()
            sites.step()
        if fault == "cut":
            sites.rng.choice(sites.wires).cut()
            continue
        if fault == "pause":
            sites.stop()
        doubtful += sites.status.possible_duplicates + sites.status.pending
        sites.build(**keys)
    assert 0 < len(set(sites.far.payloads)) < len(sent), "the faults have come under load"
    sites.wait(12)
    for device in (sites.near, sites.far):
        is_exact = fault == "pause" or qos == 2
        assert (device.payloads if is_exact else list(dict.fromkeys(device.payloads))) == sent
    assert (
        len(sites.near.messages + sites.far.messages) - 2 * len(sent)
        <= doubtful + sites.status.possible_duplicates
    )


@VERSIONS
def test_a_change_removes_old_filters_and_keeps_what_waits(sites, version):
    sites.start(topic("kept"), topic("old/#"), protocol_version=version)
    sites.stop()
    for device in (sites.near, sites.far):
        device.publish("old/1", b"x")
        device.publish("kept", b"x")
    sites.b.is_down = True
    sites.start(topic("kept"), topic("brief"), protocol_version=version)
    sites.b.is_down = False
    sites.start(topic("kept"), topic("new", "in"), protocol_version=version)
    assert (kept_filters(sites.a), kept_filters(sites.b)) == ([["kept"]], [["kept", "new"]])
    assert sites.near.topics == sites.far.topics == ["kept"]
    assert "old" not in sites.status.checkpoint


@VERSIONS
@pytest.mark.parametrize("is_running", [True, False])
def test_deleting_ends_both_sessions(sites, version, is_running):
    sites.start(protocol_version=version)
    if not is_running:
        sites.build(protocol_version=version)
    sites.stop(StopReason.DELETED, 5)
    assert (kept_filters(sites.a), kept_filters(sites.b), sites.status.reason) == ([], [], "")


def test_deleting_says_that_the_remote_session_is_left(sites):
    sites.start()
    sites.b.is_down = True
    sites.stop(StopReason.DELETED, 11)
    assert (kept_filters(sites.a), sites.status.reason) == ([], "mqtt://b: the connection was refused")


def test_a_deleted_bridge_leaves_the_session_to_one_with_its_client_id(sites):
    sites.tickers = [LinkManager(sites.a.core, sites.a, ManagerOptions("a"), lambda _: None)]
    links, value = (
        LinkChanges(NodeView(sites.a.core), None),
        {"uri": "mqtt://b", "client-id": "edge", "topics": [topic()]},
    )
    old, new = [("/", "mqtt-bridge", name) for name in ("old", "new")]
    change(sites.a, links.set(old, value)(0))
    sites.wait(3)
    change(sites.a, changes.clear_parameter(0, *old), links.set(new, value)(0))
    for payload in numbers(20):
        sites.tick()
        sites.far.publish("t", payload)
        sites.settle()
    assert set(sites.near.payloads) == set(numbers(20))


def test_the_local_session_outlasts_a_change_of_the_creator(sites):
    allow(sites.a, read="^open")
    sites.start(topic(direction="out"))
    sites.stop()
    sites.near.publish("secret", b"x")
    sites.near.publish("open", b"x")
    sites.context = replace(sites.context, local_login=lambda: ("ann", "ann"))
    sites.start(topic(direction="out"))
    assert sites.far.topics == ["open"]


def test_a_bridge_joins_two_vhosts(sites):
    change(sites.a, changes.add_vhost(0, "v:1"), changes.set_permissions(0, "guest", "v:1", ".*", ".*", ".*"))
    other = Device(sites.a, user="v:1:guest", password="guest")
    sites.start(uri="mqtt:///v:1")
    other.publish("in", b"x")
    sites.near.publish("out", b"x")
    sites.wait(1)
    assert (sites.near.topics, other.topics) == (["in"], ["out"])


@pytest.mark.each_choice
@pytest.mark.parametrize("qos", [1, 2])
@pytest.mark.parametrize("cure", ["permissions", "drop"])
def test_a_refused_message_waits_and_the_other_direction_goes_on(sites, cure, qos):
    allow(sites.b, write="^open")
    sites.start(uri="mqtt://ann:ann@b")
    for name in ("secret", "open"):
        sites.near.publish(name, b"x", qos=qos)
    sites.wait(1)
    sites.far.publish("in", b"x")
    sites.wait(3)
    assert (sites.status.state, sites.far.topics, sites.near.topics) == (State.BLOCKED, [], ["in"])
    assert "mqtt://b does not take a message of topic 'secret': not authorized" in sites.status.reason
    if cure == "permissions":
        allow(sites.b)
    else:
        sites.build(uri="mqtt://ann:ann@b", on_refusal="drop")
    sites.wait(6)
    assert sites.far.topics == (["secret", "open"] if cure == "permissions" else ["open"])
    assert (sites.status.state, sites.status.dropped) == (State.RUNNING, cure == "drop")


def test_a_refused_filter_is_shown_and_tried_again(sites):
    allow(sites.b, read="^open")
    sites.start(topic("secret", "in"), topic("open", "in"), uri="mqtt://ann:ann@b")
    sites.far.publish("open", b"x")
    sites.wait(1)
    assert sites.status.reason == "mqtt://b refuses the filter 'secret': not authorized"
    assert sites.near.topics == ["open"]
    allow(sites.b)
    sites.wait(10)
    assert sites.status.state is State.RUNNING


@VERSIONS
def test_a_refused_login_shows_no_password_and_the_next_uri_is_tried(sites, version):
    sites.start(uri=["mqtt://guest:hunter2@b", "mqtt://b"], protocol_version=version)
    sites.wait(1)
    assert sites.status.state is State.RUNNING
    assert "the login is refused: bad user name or password" in sites.status.last_error
    assert "hunter2" not in repr(sites.status)


def test_two_full_directions_stay_within_their_memory(sites, monkeypatch):
    monkeypatch.setattr(source, "INBOX_BYTES_MAX", 20_000)
    sites.context.budget.bytes_max = 20_000
    sites.start()
    sent, peak_bytes = numbers(200, 1_000), 0
    for device in (sites.near, sites.far):
        device.publish("t", *sent, qos=2)
    for _ in range(20):
        sites.tick()
        while sites.step():
            peak_bytes = max(peak_bytes, sites.context.budget.held_bytes)
    assert sites.near.payloads == sites.far.payloads == sent
    assert peak_bytes < 100_000


def test_a_full_direction_does_not_hold_up_the_answers_of_the_other(sites):
    allow(sites.b, write="^open")
    sites.context.budget.bytes_max = 1
    sites.start(uri="mqtt://ann:ann@b")
    for _ in range(2):
        sites.near.publish("secret", b"x")
        sites.wait(1)
    assert not sites.wire_to("").is_reading
    sites.far.publish("in", *numbers(5))
    sites.wait(1)
    assert sites.near.payloads == numbers(5)


def test_the_local_client_id_needs_no_permission(sites):
    service = sites.a.core.service(MqttService)
    service.options = replace(service.options, checks_client_id=True)
    change(
        sites.a,
        changes.add_user(0, "ann", b"salt", b"hash"),
        changes.set_permissions(0, "ann", "/", "^$", ".*", "^$"),
    )
    sites.context = replace(sites.context, local_login=lambda: ("ann", "ann"))
    sites.start(topic(direction="in"))
    sites.far.publish("t", b"x")
    sites.wait(1)
    assert sites.near.topics == ["t"]
