"""`/api/stream/...` shows the clients of the stream protocol, also those of another node."""

from collections.abc import Callable, Iterator
from contextlib import closing
from urllib.parse import quote

import pytest

from tests.contract.broker import USER, VHOST, WITNESS, Broker
from tests.contract.drivers import dialects
from tests.management.api.client import Response
from tests.management.api.simulated import apis_of
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import Peer

Ask = Callable[..., Response]
STREAM, AMQP = (next(each for each in dialects() if each.protocol == name) for name in ("stream", "amqp091"))


@pytest.fixture
def ask() -> Iterator[Ask]:
    """Asks node 1. At node 2, USER has published twice to the stream `t`, which WITNESS reads."""
    with closing(Broker(STREAM, 2, {})) as broker:
        apis, listener = apis_of(broker), broker.shells[2].listener
        apis[2].here.socket_stats_of, apis[2].here.name_of = listener.socket_stats, listener.name_of
        broker.subscriber(node=2)
        broker.client(node=2, dialect=AMQP)
        publisher = broker.client(node=2)
        for _ in range(2):
            publisher.publish()
        yield lambda *request, **options: broker.loop.run_until_complete(apis[1].request(*request, **options))


def path_of(row: dict[str, dict[str, str]], vhost: str = VHOST) -> str:
    return f"stream/connections/{vhost}/{quote(row['connection_details']['name'], safe='')}"


def test_publishers_and_subscriptions_are_listed_where_they_belong(ask: Ask) -> None:
    (publisher,), (consumer,) = ask("GET", "stream/publishers").json, ask("GET", "stream/consumers").json
    assert publisher["queue"] == consumer["queue"] == {"name": "t", "vhost": VHOST}
    assert [publisher["connection_details"][name] for name in ("user", "node")] == [USER, "n2"]
    assert [publisher[name] for name in ("published", "confirmed", "errored")] == [2, 2, 0]
    assert [consumer[name] for name in ("consumed", "offset", "offset_lag", "active")] == [2, 1, 0, True]
    counts = {
        "stream/connections": 2,
        f"stream/connections/{VHOST}": 2,
        "stream/connections/%2F": 0,
        f"stream/publishers/{VHOST}/t": 1,
        f"stream/publishers/{VHOST}/other": 0,
        "stream/consumers/%2F": 0,
        f"{path_of(publisher)}/publishers": 1,
        f"{path_of(publisher)}/consumers": 0,
        f"{path_of(consumer)}/consumers": 1,
    }
    assert {path: len(ask("GET", path).json) for path in counts} == counts
    assert ask("GET", path_of(publisher)).json["protocol"] == "stream"
    assert ask("GET", path_of(publisher, "%2F")).status == 404


def test_subscription_at_the_end_of_a_quiet_stream_shows_the_next_offset() -> None:
    with closing(Broker(STREAM, 1, {})) as broker:
        api, listener, peer = apis_of(broker)[1], broker.shells[1].listener, Peer(broker)
        api.here.socket_stats_of, api.here.name_of = listener.socket_stats, listener.name_of
        peer.code(f.create, "s")
        peer.fill(range(5))
        peer.code(f.subscribe, 0, "s", f.NEXT)
        (row,) = broker.loop.run_until_complete(api.request("GET", "stream/consumers")).json
        assert [row[name] for name in ("consumed", "offset", "offset_lag")] == [0, 5, 0]


def test_user_without_the_monitoring_tag_sees_and_closes_only_its_own(ask: Ask) -> None:
    (publisher,), (consumer,) = ask("GET", "stream/publishers").json, ask("GET", "stream/consumers").json
    assert ask("PUT", f"users/{WITNESS}", {"password": "right", "tags": "management"}).status == 204
    assert [each["user"] for each in ask("GET", "stream/connections", user=WITNESS).json] == [WITNESS]
    assert ask("GET", "stream/publishers", user=WITNESS).json == []
    assert ask("GET", f"{path_of(publisher)}/publishers", user=WITNESS).status == 401
    assert ask("DELETE", path_of(publisher), user=WITNESS).status == 401
    assert ask("DELETE", path_of(consumer), user=WITNESS).status == 204
    assert ask("GET", "stream/consumers").json == []
