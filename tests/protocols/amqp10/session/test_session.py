"""What concerns a whole connection: logins, limits, stats, and the pair of links for management."""

import gc
import json

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.config.settings import load
from node.protocols.amqp10.session import link_pair
from node.protocols.amqp10.session.link import LinkChannel
from node.protocols.amqp10.session.session import Amqp10Session
from node.protocols.amqp10.wire import performatives as p
from node.runtime.protocols.amqp10 import amqp10_session_factory
from tests.protocols.amqp10.session.simulated import Peer, Q, Site, numbered, numbers, request


@pytest.fixture
def site() -> Site:
    site = Site()
    site.declare(count=2)
    return site


@pytest.mark.parametrize(
    ("mechanism", "certified", "settings", "is_admitted"),
    [
        ("EXTERNAL", "guest", {}, False),
        ("EXTERNAL", "guest", {"amqp10_certificate_login": True}, True),
        ("EXTERNAL", "guest", {"amqp_password_login": False}, True),
        ("EXTERNAL", None, {"amqp10_certificate_login": True}, False),
        ("ANONYMOUS", None, {"anonymous_user": "guest"}, True),
        ("ANONYMOUS", None, {"anonymous_user": ""}, False),
        ("PLAIN", None, {}, True),
        ("PLAIN", "guest", {"amqp_password_login": False}, False),
    ],
)
def test_settings_decide_the_mechanisms(site: Site, mechanism, certified, settings, is_admitted) -> None:
    sessions = amqp10_session_factory(
        load(None, {"name": "n1", "data": "nowhere"}).model_copy(update=settings), "n1"
    )

    class Configured(Peer):
        def session_type(self, core):
            return lambda *args, **more: sessions(*args, **more | {"certified_user": certified})

    peer = Configured(site, 1)
    peer.client.log_in(mechanism, b"\0guest\0guest")
    peer.client.open()
    peer.flush()
    site.wait()
    assert (peer.client.sasl_code == p.SASL_OK, peer.client.opened is not None) == (is_admitted, is_admitted)


def test_sessions_with_links_count_for_max_channels(site: Site) -> None:
    site.core.submit(METADATA_GROUP, changes.set_limits(0, Scope.USER, "guest", {"max-channels": 2}))
    session = site.session()
    assert [site.sender(Q, session).error for _ in range(3)] == [None] * 3
    assert site.sender().error.condition == "amqp:not-allowed"
    session.end()
    assert site.sender().error is None


def test_rows_show_the_links(site: Site) -> None:
    session = site.session(properties={"connection_name": "till"})
    site.receiver(5, session=session, name="in")
    site.sender(None, session)
    served = site.core.frontend.sessions()[-1]
    [connection], [consumer], [row] = json.loads(
        json.dumps(
            [
                list(rows)
                for rows in (served.rows("connections"), served.rows("consumers"), served.session_rows())
            ]
        )
    )
    assert (connection["protocol"], connection["user_provided_name"]) == ("AMQP 1-0", "till")
    assert (consumer["consumer_tag"], consumer["messages_unacknowledged"], "held_since_ms" in consumer) == (
        "in",
        2,
        True,
    )
    assert [(each["queue_name"], each["credit"]) for each in row["outgoing_links"]] == [("q", 3)]
    assert [each["target_address"] for each in row["incoming_links"]] == [None]


@pytest.mark.parametrize("capabilities", [(), ("rabbitmq:volatile-queue",)], ids=["queue", "direct"])
def test_dynamic_source_gets_replies_until_its_link_ends(site: Site, capabilities) -> None:
    link = site.receiver(0, p.Source(dynamic=True, capabilities=capabilities), snd_settle_mode=p.SEND_SETTLED)
    address = link.attached.source.address
    assert site.outcomes(site.sender(address), numbered(7)) == ["accepted"]
    site.drain(link, 2)
    link.detach()
    site.wait()
    assert (numbers(link), site.sender(address).error.condition) == ([7], "amqp:not-found")


def test_replies_wait_for_credit_up_to_a_bound(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(link_pair, "WAITING_REPLIES_MAX", 2)
    replies = site.receiver(0, "/management", name="pair")
    requests = site.sender("/management", replies.session, name="pair")
    for verb in ("GET", "GET", "DELETE"):
        requests.send(request(verb, Q))
    site.until(lambda: requests.detached)
    site.drain(replies, 9)
    assert (requests.error.condition, len(replies.deliveries), site.ready()) == (
        "amqp:resource-limit-exceeded",
        2,
        2,
    )


def test_request_without_a_link_for_its_reply_is_not_executed(site: Site) -> None:
    requests = site.sender("/management")
    requests.send(request("DELETE", Q))
    site.until(lambda: requests.detached)
    assert (requests.error.condition, site.ready()) == ("amqp:precondition-failed", 2)


@pytest.mark.parametrize("is_clean", [False, True])
def test_connection_that_ends_at_any_moment_leaves_nothing(site: Site, is_clean: bool) -> None:
    """Not even for the garbage collector."""

    def alive() -> int:
        return sum(
            type(each) is Amqp10Session or LinkChannel in type(each).__mro__ for each in gc.get_objects()
        )

    frontend = site.core.frontend
    gc.disable()
    try:
        before = (alive(), frontend.channel_count)
        for delay_ms in range(0, 40, 2):
            session = site.session()
            session.receiver(Q).flow(5, drain=True)
            session.receiver("/topic/t", 5)
            session.sender(Q)
            site.wait(delay_ms)
            (session.client.close if is_clean else site.peers[session.client].drop)()
        site.wait(1_000)
        assert (alive(), frontend.channel_count) == before
    finally:
        gc.enable()
    assert (frontend.consumer_count, frontend.pending_bytes, frontend.open_requests) == (0, 0, 0)
    assert ([each.name for each in site.core.metadata.topology.queues()], site.ready()) == (["q"], 2)
