"""Shovels over AMQP 1.0 with a broker that has RabbitMQ's addresses and requests."""

from dataclasses import replace

import pytest

from node.broker.metadata import changes
from node.broker.metadata.records import LinkAction
from node.config.settings import Config
from node.links.amqp.client import AmqpClient
from node.links.amqp10.client import Amqp10Client
from node.links.amqp10.management import LINK_PAIR_CAPABILITY, QueueLookup
from node.links.shovel.settings import parse_shovel
from node.protocols.amqp10.wire.sections import Message, Properties, data_body, encode_message
from node.runtime.protocols.amqp091 import amqp_session_factory
from tests.links.amqp10.ends import BARE, PULL, PUSH, THERE, Peer, is_whole
from tests.links.managed import Site, numbered, value_of


@pytest.mark.parametrize("uri", [THERE, "amqp://"])
def test_missing_queues_are_declared_and_messages_stay_whole(uri):
    site = Site()
    broker = site.there if uri == THERE else site.here
    site.shovel(**PUSH | PULL | {"src_uri": uri, "dest_uri": uri})
    Peer(broker).send("/queues/in", BARE)
    site.wait(1)
    assert is_whole(Peer(broker).receive("out"))
    assert site.row["source"].startswith("address /queues/in at ")


@pytest.mark.parametrize("keys", [PUSH | {"dest_predeclared": True}, PULL | {"src_predeclared": True}])
def test_predeclared_queue_is_waited_for(keys):
    site = Site()
    site.shovel(**keys)
    assert "amqp:not-found" in site.row["reason"]
    assert site.queues_there() == []


def test_source_knows_its_backlog_and_the_route_of_each_message():
    site = Site()
    site.there.queue("in", *numbered(10))
    site.here.queue("in", max_length=2, overflow="reject-publish")
    site.shovel(**PULL, dest_queue=None, src_prefetch_count=1, seconds=60)
    site.there.queue("in", b"late")
    site.wait(3)
    assert (site.here.bodies("in"), site.row["backlog"]) == (numbered(2), 8)


@pytest.mark.parametrize("is_mandatory", [True, False])
def test_unroutable_message_waits_unless_it_may_be_dropped(is_mandatory):
    site = Site()
    site.here.queue("in", b"1")
    site.shovel(**PUSH | {"dest_address": "/exchanges/amq.direct/k"}, dest_mandatory=is_mandatory)
    assert site.here.counts("in") == (0, is_mandatory, 1)
    assert ("bind a queue" in (site.row["reason"] or "")) == is_mandatory


@pytest.mark.parametrize("argument", ["x-stream-offset", "rabbitmq:stream-offset-spec"])
def test_stream_is_read_on_from_its_offset_with_only_the_permission_to_read(argument):
    site = Site()
    site.there.queue("in", b"0", queue_type="stream")
    site.there.core.submit(
        0, changes.add_user(0, "u", b"", b"") + changes.set_permissions(0, "u", "/", "", "", ".*")
    )
    keys = PULL | {"src_uri": "amqp://u:u@there"}
    site.shovel(**keys, src_consumer_args={argument: "first"}, seconds=5)
    site.control(LinkAction.PAUSE)
    site.there.queue("in", b"1", queue_type="stream")
    site.control(LinkAction.RESUME)
    site.wait(3)
    assert site.here.bodies("out") == numbered(2)
    assert not site.row["last_error"]


def test_vhost_in_the_hostname_is_the_one_whose_permissions_are_checked():
    settings = parse_shovel("/", value_of(**PULL | {"src_uri": "amqp:///mine?hostname=vhost:theirs"}))
    assert settings.uris[0].vhost == "theirs"


def test_stream_is_read_on_from_its_offset_although_its_lookup_is_refused(monkeypatch):
    monkeypatch.setattr(QueueLookup, "_on_reply", lambda lookup: lookup._answer({}))
    site = Site()
    site.there.queue("in", queue_type="stream")
    site.shovel(**PULL, seconds=5)
    site.control(LinkAction.PAUSE)
    site.there.queue("in", b"1", queue_type="stream")
    site.control(LinkAction.RESUME)
    site.wait(3)
    assert site.here.bodies("out") == [b"1"]


def test_filter_of_a_stream_is_not_ignored():
    site = Site()
    site.there.queue("in", b"0", queue_type="stream")
    site.shovel(**PULL, src_consumer_args={"x-stream-offset": 0, "amqp:sql-filter": "a = 1"}, seconds=5)
    assert site.here.bodies("out") == [] and "'amqp:sql-filter'" in site.row["last_error"]


def test_login_by_certificate_also_holds_for_the_reader_of_a_stream():
    (uri,) = parse_shovel("/", value_of(**PULL | {"src_uri": "amqps://there?sasl=external"})).source.uris
    login = AmqpClient(Site().here.context(), uri)._login()
    assert login.mechanism == "EXTERNAL"


def test_queue_whose_messages_would_take_their_own_route_again_is_refused():
    with pytest.raises(ValueError, match="for ever"):
        parse_shovel("/", value_of(**PULL, dest_uri=THERE, dest_queue=None))


def test_topic_keeps_its_messages_during_a_pause():
    site = Site()
    site.shovel(**PULL | {"src_address": "/topic/a"})
    site.control(LinkAction.PAUSE)
    Peer(site.there).send("/topic/a", BARE)
    site.control(LinkAction.RESUME)
    site.delete()
    assert is_whole(Peer(site.here).receive("out")) and site.queues_there() == []


def test_topic_is_refused_at_a_rabbitmq_without_subscriptions(monkeypatch):
    on_open = Amqp10Client._on_open
    monkeypatch.setattr(
        Amqp10Client,
        "_on_open",
        lambda end, body: on_open(
            end, replace(body, offered_capabilities=(LINK_PAIR_CAPABILITY, "SHARED-SUBS"))
        ),
    )
    site = Site()
    site.shovel(**PULL | {"src_address": "/topic/a"})
    assert "bind a queue" in site.row["reason"] and site.queues_there() == []


@pytest.mark.parametrize("keys", [PULL, PUSH, {"src_uri": THERE}, {"dest_uri": THERE}])
def test_message_with_the_largest_properties_stays_whole(keys):
    site = Site()
    source, destination = (site.there, site.here) if "src_uri" in keys else (site.here, site.there)
    sent = Message(
        properties=Properties(subject="s"), application_properties={"a": "a" * 122_000}, body=data_body(b"")
    )
    site.shovel(**keys)
    Peer(source).send("/queues/in", encode_message(sent))
    site.wait(1)
    assert encode_message(Peer(destination).receive("out")).endswith(encode_message(sent))
    assert not any(report.is_warning for report in site.reports)


@pytest.mark.parametrize("end", ["src_uri", "dest_uri"])
def test_link_warns_once_if_the_frames_of_an_older_release_have_no_room_for_originals(monkeypatch, end):
    login = AmqpClient._login

    def log_in(client):
        start_ok = login(client)
        if not client.uri.is_local:
            del start_ok.client_properties["capabilities"]["warren.originals"]
        return start_ok

    monkeypatch.setattr(AmqpClient, "_login", log_in)
    site = Site()
    source, destination = (site.there, site.here) if end == "src_uri" else (site.here, site.there)
    site.shovel(**{end: THERE})
    for size_bytes, warnings in ((65_000, 0), (65_520, 1), (100_000, 1)):
        sent = Message(application_properties={"a": "a" * size_bytes}, body=data_body(b""))
        Peer(source).send("/queues/in", encode_message(sent))
        site.wait(1)
        assert sum("AMQP 1.0 form" in report.text for report in site.reports) == warnings
    assert destination.counts("out")[0] == 3


@pytest.mark.parametrize("uri", [THERE, "amqp://"])
def test_other_properties_must_still_fit_the_frames_of_clients(uri):
    site = Site()
    destination = site.there if uri == THERE else site.here
    site.there.queue("in", b"1", b"2")
    Peer(site.there).send(
        "in", encode_message(Message(application_properties={"a": "a" * 9_000}, body=data_body(b"")))
    )
    site.there.queue("in", b"behind")
    destination.sessions["amqp"] = amqp_session_factory(Config(frame_size_bytes_max=8_192))
    site.shovel(**PULL, dest_uri=uri, seconds=5)
    assert destination.counts("out")[0] == 2
    assert "raise frame_size_bytes_max" in site.row["last_error"]
