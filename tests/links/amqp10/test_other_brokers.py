"""Shovels to and from a broker that speaks only AMQP 1.0."""

import random

import pytest

from node.broker.metadata.records import LinkAction
from node.links.amqp.source import AmqpSource
from node.links.manager import LinkManager, ManagerOptions
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.frames import AMQP_HEADER
from node.protocols.amqp10.wire.sections import Message, Properties, data_body, decode_message, encode_message
from node.protocols.amqp10.wire.types import Symbol
from tests.links import pair
from tests.links.amqp10.ends import BARE, Peer, is_whole
from tests.links.amqp10.mock_peer import HANDLE, PULL, PUSH, MockPeer
from tests.links.managed import Site, numbered
from tests.sweeps import sweep


def site_with(**options):
    site = Site()
    peer = site.network.brokers["mock"] = MockPeer(**options)
    return site, peer


def messages(bodies, **sections):
    return [encode_message(Message(body=data_body(body), **sections)) for body in bodies]


@pytest.mark.parametrize(
    ("credit", "window"),
    [
        (1, 100),
        pytest.param(3, 100, marks=pytest.mark.long),
        (100, 2),
        pytest.param(2, 1, marks=pytest.mark.long),
    ],
)
def test_little_credit_that_comes_late_only_slows_it(credit, window):
    site, peer = site_with(credit=credit, window=window, delay_ticks=2)
    bodies = [body * (1 + 600 * (at % 3)) for at, body in enumerate(numbered(10))]
    site.here.queue("in", *bodies)
    site.shovel(**PUSH, seconds=14)
    assert (peer.bodies, peer.connections, site.here.counts("in")) == (bodies, 1, (0, 0, 1))
    assert (site.row["doubtful"], site.row["state"]) == (0, "running")


def test_small_credit_does_not_make_the_acks_of_the_source_small(monkeypatch):
    sizes, ack = [], AmqpSource.ack

    def counted(source, acked, **options):
        sizes.append(len(acked))
        ack(source, acked, **options)

    monkeypatch.setattr(AmqpSource, "ack", counted)
    site, peer = site_with(credit=5)
    site.here.queue("in", *numbered(300))
    site.shovel(**PUSH, seconds=14)
    assert (peer.bodies, sum(sizes)) == (numbered(300), 300)
    assert len(sizes) < 300 / 5 / 2


def test_without_credit_it_is_blocked_and_nothing_is_in_doubt():
    site, peer = site_with(credit=0)
    site.here.queue("in", *numbered(5))
    site.shovel(**PUSH, seconds=70)
    assert (site.row["state"], peer.connections) == ("blocked", 1)
    assert "grants no credit" in site.row["reason"]
    assert len(peer.seen(type(None))) >= 60, "heartbeats"
    site.network.wire_to("mock").cut()
    peer.credit = 2
    site.wait(3)
    assert (peer.bodies, site.row["doubtful"]) == (numbered(5), 0)


@pytest.mark.parametrize("keys", [PUSH, PULL])
def test_idle_link_is_attached_again_without_a_word(keys):
    site, peer = site_with(idle_ticks_max=12)
    site.shovel(**keys)
    for body in numbered(3):
        if keys is PUSH:
            site.here.queue("in", body)
        else:
            peer.queue += messages([body])
        site.wait(5)
    assert (peer.bodies if keys is PUSH else site.here.bodies("out")) == numbered(3)
    assert (peer.detaches, peer.connections) == (3, 1)
    assert not site.row["last_error"]
    assert not [each for each in site.reports if each.is_warning]


def test_link_that_is_detached_at_once_backs_off():
    site, peer = site_with(idle_ticks_max=0)
    site.shovel(**PUSH, seconds=10)
    assert peer.detaches == peer.connections < 6
    assert "Idle?timeout" in site.row["last_error"]


@pytest.mark.each_choice
@pytest.mark.parametrize("settles", [True, False])
@pytest.mark.parametrize(
    "outcome", [p.RELEASED, p.Modified(), p.Rejected(p.Error("com.microsoft:server-busy"))]
)
def test_refused_message_is_sent_again_before_those_that_wait(outcome, settles):
    site, peer = site_with(credit=1, settles=settles)
    peer.outcomes = [p.ACCEPTED, p.ACCEPTED, outcome, outcome]
    site.here.queue("in", *numbered(9))
    site.shovel(**PUSH, dest_mandatory=False, seconds=4)
    assert peer.bodies == numbered(9)
    assert len(peer.seen(p.Disposition)) == (0 if settles else 11)


def test_message_that_is_too_large_for_the_broker_waits_at_its_source():
    site, peer = site_with(message_bytes_max=300)
    site.here.queue("in", *numbered(4), bytes(300), b"behind")
    site.shovel(**PUSH)
    assert (peer.bodies, site.here.counts("in")) == (numbered(4), (0, 2, 1))
    assert "takes at most 300" in site.row["reason"]


@pytest.mark.parametrize("read_bytes", [7, 1 << 40])
def test_all_sections_cross_in_both_directions(monkeypatch, read_bytes):
    monkeypatch.setattr(pair, "READ_BYTES_MAX", read_bytes)
    site, peer = site_with()
    other = site.network.brokers["other"] = MockPeer()
    peer.queue.append(encode_message(Message(annotations={Symbol("x-opt-partition-key"): "k"})) + BARE)
    site.shovel(**PULL)
    keys = PUSH | {"src_queue": "out", "dest_uri": "amqp://other"}
    site.shovel("on", **keys, add_forward_headers=True, add_timestamp_header=True)
    (got,) = other.queue
    annotations = decode_message(got).annotations
    assert got.endswith(BARE)
    assert (annotations["x-opt-partition-key"], annotations["x-opt-shovel-name"]) == ("k", "on")
    assert annotations["x-opt-shovelled-timestamp"] > 0


def test_source_is_settled_only_after_the_confirm_and_keeps_to_its_prefetch():
    site, peer = site_with()
    site.here.queue("out", max_length=4, overflow="reject-publish")
    peer.queue += messages(numbered(30))
    site.shovel(**PULL, src_prefetch_count=4)
    assert (len(peer.unsettled), len(peer.queue)) == (4, 22)
    site.network.wire_to("mock").cut()
    got = []
    for _ in range(12):
        site.wait(6)
        got += site.here.bodies("out")
    assert (got, peer.queue, peer.unsettled) == (numbered(30), [], {})


def test_subject_is_the_routing_key_and_a_publisher_chooses_no_exchange():
    site, peer = site_with()
    site.here.queue("out")
    forged = {Symbol("x-exchange"): "amq.topic", Symbol("x-routing-key"): "other"}
    peer.queue += messages([b"1"], annotations=forged, properties=Properties(subject="out"))
    site.shovel(**PULL, dest_queue=None)
    assert site.here.bodies("out") == [b"1"]


@pytest.mark.parametrize(
    ("wrong", "text"), [(b"\0\x53\x77\xa1\1\xff", "cannot be read"), (None, "raise message_size")]
)
def test_message_that_cannot_be_taken_blocks_the_link(monkeypatch, wrong, text):
    monkeypatch.setattr(pair, "READ_BYTES_MAX", 60_000)
    site, peer = site_with()
    site.manager = LinkManager(
        site.here.core, site.here, ManagerOptions("here", 400_000), site.reports.append
    )
    site.network.tickers[:] = [site.manager]
    peer.queue += [*messages([bytes(400_000)]), wrong or messages([bytes(600_000)])[0], BARE]
    site.shovel(**PULL, add_forward_headers=True)
    assert (site.here.bodies("out"), len(peer.unsettled)) == ([bytes(400_000)], 2)
    assert text in site.row["reason"]
    assert site.manager.budget.held_bytes < 5_000


def test_aborted_delivery_is_dropped():
    site, peer = site_with()
    site.shovel(**PULL)
    peer.send(p.Transfer(HANDLE, 99, b"t", 0, more=True), BARE[:9])
    peer.send(p.Transfer(HANDLE, aborted=True))
    peer.queue.append(BARE)
    site.wait(1)
    assert site.here.counts("out")[0] == 1
    assert is_whole(Peer(site.here).receive("out"))


def test_only_its_deletion_ends_a_durable_subscription():
    site, peer = site_with()
    site.shovel(**PULL)
    site.control(LinkAction.PAUSE)
    site.control(LinkAction.RESUME)
    site.delete()
    assert [each.closed for each in peer.seen(p.Detach)] == [False, True]
    assert (
        len({each.container_id for each in peer.seen(p.Open)})
        == len({each.name for each in peer.seen(p.Attach)})
        == 1
    )
    assert not site.network.wires


def test_it_ends_after_its_count():
    site, peer = site_with()
    peer.queue += messages(numbered(20))
    site.shovel(**PULL, src_delete_after=7, seconds=4)
    assert (site.here.bodies("out"), peer.bodies) == (numbered(7), numbered(20)[7:])
    assert not list(site.manager.rows())


@pytest.mark.parametrize(
    ("keys", "options", "text"),
    [
        ({"src_uri": "amqp://mock?sasl=none"}, {"header": AMQP_HEADER}, ""),
        ({"src_uri": "amqp://mock"}, {"header": AMQP_HEADER}, "add sasl=none"),
        ({"src_uri": "amqp://mock?sasl=none"}, {}, "remove sasl=none"),
        ({"src_uri": "amqp://mock?sasl=external"}, {}, "not EXTERNAL"),
        ({"src_uri": "amqp://u:wrong@mock"}, {}, "check the user and the password"),
        ({}, {"header": b"\x15\3\3\0\2\2P"}, "needs amqps://"),
        ({"src_consumer_args": {"apache.org:selector-filter:string": "a = 1"}}, {}, "has no filter"),
    ],
)
def test_failed_start_says_what_to_do(keys, options, text):
    site, _ = site_with(**options)
    site.shovel(**PULL | keys)
    assert site.row["state"] == ("failed" if text else "running")
    assert text in (site.row["reason"] or "")


@pytest.mark.parametrize("keys", [PUSH, PULL])
def test_damaged_frames_are_no_internal_error(monkeypatch, keys):
    rng, feed = random.Random(1), pair.Wire.feed

    def damage(wire, chunks):
        data = bytearray(b"".join(chunks))
        if not wire.uri.is_local and len(data) > 8 and rng.random() < 0.08:
            data[rng.randrange(4, len(data))] = rng.choice((0, 0x40, 0x41, 0x43, 0x45, rng.randrange(256)))
        feed(wire, [bytes(data)])

    monkeypatch.setattr(pair.Wire, "feed", damage)
    site = Site()
    there = {name: "amqp://guest:guest@there" for name in keys if name.endswith("uri")}
    for _ in sweep(range(150), sample=range(50)):
        Peer(site.here).send("in", BARE) if keys is PUSH else Peer(site.there).send("q", BARE)
        site.shovel(**keys | there, seconds=0)
        site.manager.abort()
        site.start_manager()
        site.wait(0.75)
    assert not [each.fault for each in site.reports if each.fault]
    assert [each for each in site.reports if "breaks the protocol" in each.text]
