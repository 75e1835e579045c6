"""The live view of an exchange: it shows what is published, within limits and permissions, and changes nothing."""

from typing import Any

import pytest

from node.broker.metadata import changes
from node.protocols.amqp091.wire import methods as m
from node.session.monitoring import taps
from tests.management.api.client import ApiDriver, Response
from tests.node.parts import context_of


@pytest.fixture
def api() -> ApiDriver:
    api = ApiDriver()
    api("PUT", "exchanges/%2F/shop", {"type": "topic"})
    api.add_user("anna", "management", vhost="/")
    return api


def poll(api: ApiDriver, exchange: str = "shop", user: str = "guest", **body: Any) -> Response:
    return api("POST", f"exchanges/%2F/{exchange}/tap", {"id": "a"} | body, user=user)


def column(response: Response, name: str = "payload") -> list[Any]:
    return [message[name] for message in response.json["messages"]]


def test_each_message_is_shown_once_from_the_first_poll_on(api: ApiDriver) -> None:
    client = api.connect()
    client.publish("early", b"0", exchange="shop")
    assert poll(api).json == {"messages": [], "skipped": 0, "started": ["n1"], "unreachable": []}
    client.publish("order.new", b"1", b"\xff", exchange="shop", headers={"k": "v", "BCC": ["secret"]})
    client.publish("order.new", b"other exchange", exchange="amq.topic")
    client.publish("", b"", exchange="shop")
    answer = poll(api)
    assert column(answer) == ["1", "/w==", ""]
    assert column(answer, "routing_key") == ["order.new", "order.new", ""]
    assert column(answer, "properties")[0] == {"headers": {"k": "v"}}
    assert poll(api).json == {"messages": [], "skipped": 0, "started": [], "unreachable": []}


def test_pattern_and_vhost_select_the_messages(api: ApiDriver) -> None:
    api.add_vhost("other")
    api.add_user("ben", vhost="other")
    poll(api, "amq.direct")
    assert poll(api, "amq.direct", routing_key="#.error.*").json["started"] == ["n1"]
    api.connect("ben", "other").publish("error.1", b"", exchange="amq.direct")
    for key in ("a.b.error.1", "error", "error.2", "error.2.3"):
        api.connect().publish(key, b"", exchange="amq.direct")
    assert column(poll(api, "amq.direct", routing_key="#.error.*"), "routing_key") == [
        "a.b.error.1",
        "error.2",
    ]


def test_routes_stay_as_they_are(api: ApiDriver) -> None:
    """With a binding, the first message would not be returned, and the second would not reach `rest`."""
    api(
        "PUT", "exchanges/%2F/first", {"auto_delete": True, "arguments": {"alternate-exchange": "amq.fanout"}}
    )
    api.alone.declare("rest")
    api("POST", "bindings/%2F/e/amq.fanout/q/rest", {})
    client, before = api.connect(), api("GET", "definitions").json
    for name in ("shop", "first"):
        poll(api, name, id=name)
        client.publish("nowhere", name.encode(), exchange=name, mandatory=True)
        assert column(poll(api, name, id=name)) == [name]
    assert [(type(each.method), each.body) for each in client.take()] == [(m.BasicReturn, b"shop")]
    assert column(api("GET", "queues/%2F/rest/messages")) == ["first"]
    api.alone.wait(taps.LEASE_MS // 50 + 1)
    assert api("GET", "definitions").json == before
    assert context_of(api.core).taps.open == {}
    assert poll(api, id="shop").json["started"] == ["n1"]


def test_unroutable_messages_are_marked_as_of_their_time(api: ApiDriver) -> None:
    api.alone.declare("q")
    api("POST", "bindings/%2F/e/shop/q/q", {"routing_key": "bound"})
    poll(api)
    client = api.connect()
    client.publish("bound", b"", exchange="shop")
    client.publish("late", b"", exchange="shop")
    client.publish("late", b"", exchange="shop", headers={"BCC": ["bound"]})
    api("POST", "bindings/%2F/e/shop/q/q", {"routing_key": "late"})
    assert column(poll(api), "routed") == [True, False, True]


def test_dead_letters_are_shown_at_their_exchange(api: ApiDriver) -> None:
    api("PUT", "queues/%2F/full", {"arguments": {"x-max-length": 0, "x-dead-letter-exchange": "shop"}})
    poll(api)
    api.connect().publish("full", b"lost")
    api.alone.wait(10)
    [message] = poll(api).json["messages"]
    assert (message["payload"], message["properties"]["headers"]["x-first-death-queue"]) == ("lost", "full")


def test_a_flood_is_counted_and_a_large_message_is_cut(api: ApiDriver) -> None:
    client = api.connect()
    poll(api)
    client.publish("k", "€".encode() * 30_000, *[b"%d" % number for number in range(999)], exchange="shop")
    answer = poll(api)
    first = answer.json["messages"][0]
    assert (first["payload"], first["payload_bytes"], first["truncated"]) == ("€" * 1365, 90_000, True)
    assert (column(answer)[1:], answer.json["skipped"]) == ([str(number) for number in range(49)], 950)
    client.publish("k", *[b""] * 10, exchange="shop", headers={"large": "x" * 100_000})
    assert poll(api).json["skipped"] == 7


def test_a_caller_may_ask_for_more_room_up_to_the_limits(api: ApiDriver) -> None:
    client, room = api.connect(), {"count": 10**6, "truncate": 10**8}
    poll(api, **room)
    client.publish("k", *[b"x"] * 1200, exchange="shop")
    answer = poll(api, **room)
    assert (len(column(answer)), answer.json["skipped"]) == (1000, 200)
    client.publish("k", *[b"x" * 100_000] * 13, exchange="shop")
    answer = poll(api, **room)
    assert (list(map(len, column(answer))), answer.json["skipped"]) == ([100_000] * 11, 2)


def test_views_share_the_larger_room(api: ApiDriver) -> None:
    room = {"count": 1000, "truncate": 100_000}
    for tap in "abcd":
        poll(api, id=tap, **room)
    api.connect().publish("k", *[b"x" * 100_000] * 13, exchange="shop")
    sizes = [list(map(len, column(poll(api, id=tap, **room)))) for tap in "abcd"]
    assert sizes == [[100_000] * 11] * 3 + [[64 << 10] * 4]


def test_last_poll_gets_the_rest_and_ends_the_view(api: ApiDriver) -> None:
    poll(api)
    api.connect().publish("k", b"rest", exchange="shop")
    assert column(poll(api, last=True)) == ["rest"]
    assert column(poll(api)) == []  # it was on its way at Ctrl-C
    assert context_of(api.core).taps.open == {}
    api.alone.wait(taps.LEASE_MS // 50 + 1)
    poll(api)
    assert len(context_of(api.core).taps.open) == 1


def test_views_are_limited_for_each_user_and_for_all(api: ApiDriver) -> None:
    api.add_user("ben", "management", vhost="/")
    for user in ("guest", "anna"):
        statuses = [poll(api, user=user, id=str(number)).status for number in (*range(9), 0)]
        assert statuses == [200] * 8 + [503, 200]
    assert "all users together may have 16" in poll(api, user="ben").json["reason"]
    api.alone.wait(taps.LEASE_MS // 50 + 1)
    assert poll(api, user="ben").status == 200


def test_permissions_hold_for_the_pattern_and_for_each_message_at_each_poll(api: ApiDriver) -> None:
    def change(command: Any) -> None:
        api.core.submit(0, command)
        api.alone.turn()

    change(changes.set_topic_permission(0, "anna", "/", "shop", write="", read="^order[.][^s]"))
    assert [poll(api, user="anna", routing_key=key).status for key in ("#", "order.#")] == [401, 200]
    poll(api)  # another user's tap has the same id
    for key in ("order.new", "order.secret", "stock"):
        api.connect().publish(key, key.encode(), exchange="shop")
    assert column(poll(api, user="anna", routing_key="order.#")) == ["order.new"]
    assert len(column(poll(api))) == 3
    change(changes.set_permissions(0, "anna", "/", ".*", ".*", "^other$"))
    assert poll(api, user="anna", routing_key="order.#").status == 401


@pytest.mark.parametrize(
    ("configure", "write", "read", "status"),
    [
        ("", "", ".*", 401),
        ("", "^shop$", "^shop$", 401),
        ("", "^amq[.]gen", ".*", 401),
        ("", "^orders$", "^shop$", 401),
        ("", "^orders$", "^(shop|orders)$", 200),
        ("^amq[.]gen", "^amq[.]gen", "^(shop$|amq[.]gen)", 200),
    ],
)
def test_who_could_not_consume_cannot_watch(
    api: ApiDriver, configure: str, write: str, read: str, status: int
) -> None:
    api("PUT", "queues/%2F/orders", {})
    api("PUT", "permissions/%2F/anna", {"configure": configure, "write": write, "read": read})
    assert poll(api, user="anna").status == status


def test_bad_input_opens_no_tap(api: ApiDriver) -> None:
    keys = ("k" * 256, "#." * 16, "\ud800", None)
    bodies: list[dict[str, Any]] = [{"id": ""}, {"id": "x" * 65}, *[{"routing_key": key} for key in keys]]
    assert {poll(api, **body).status for body in bodies} == {400}
    assert [poll(api, name).status for name in ("amq.default", "amq.rabbitmq.event", "none")] == [
        400,
        400,
        404,
    ]
    assert context_of(api.core).taps.open == {}
