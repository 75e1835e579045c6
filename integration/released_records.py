"""What a release remembers of its clients, as it leaves that in a store or a backup, and its check.

That is a queue's deduplication ids and counters, a stream's offsets and publishers, and the audit trail. Golden files
hold what `leave` made, so `check` must keep accepting that. The nodes need `SETTINGS` and `open_stream_ports`.
"""

from collections.abc import Iterable
from typing import Any

import pika

from integration.clients.blocking import Channel, Client
from integration.harness import HOST, READY_S_MAX, Node, wait_for
from integration.helpers.raw_stream import OK, RawStream
from integration.nothing_lost import connected
from tests.protocols.stream import frames

RELEASES_WITHOUT = ("0.1.0", "0.3.0", "0.4.0", "0.5.0")
SETTINGS = {"audit_age_s_max": 10**9}
"""The records in golden files must not expire."""
WINDOW = 8_192
MORE_IDS = 300
"""A queue promises to remember `WINDOW` ids. The first `leave` fills that, and each one adds `MORE_IDS`."""
NAMES = 40
"""So many readers store an offset in each `leave`. Those with an even number do it under a new name each time."""
TILLS = ("till", "Kasse é✓", "t" * 255)
SALES = 4
"""Each `leave` publishes so many messages under the name of each till."""
PARTITIONS = ["regions-east", "regions-west"]
USERS = {"admin": "administrator", "clerk": "", "worker": "", "site": "standby"}
PASSWORD = "golden"
TEMPORARY = 105
"""More queues than have an audit record each, so the trail has a summary too."""


def leave(node: Node, number: int) -> None:
    """Call it with 0, 1 and so on."""
    _leave_ids(node, number)
    _leave_streams(node, number)
    _leave_audit_records(node, number)


def check(node: Node, count: int) -> None:
    """Assert that all is there of `count` calls of `leave`. This uses the state up."""
    _check_ids(node, count)
    _check_streams(node, count)
    _check_audit_records(node, count)


# -- deduplication ids and counters


def _leave_ids(node: Node, number: int) -> None:
    end = WINDOW + (number + 1) * MORE_IDS
    with connected(node) as channel:
        channel.queue_declare("bookings", durable=True)
        assert _count_new(channel, range(end - MORE_IDS if number else 0, end)) >= MORE_IDS
        assert _count_new(channel, [end - 1]) == 0


def _check_ids(node: Node, count: int) -> None:
    """The ids keep their order too: new ones displace the oldest."""
    end = WINDOW + count * MORE_IDS

    def counters() -> tuple[int, dict[str, int]]:
        books = node.api("GET", "queues/%2F/bookings").get("books", {})
        return books.get("received"), books.get("left")

    expected = (end + count, {"purged": end, "duplicate": count})
    assert wait_for(lambda: counters() == expected, READY_S_MAX), counters()
    with connected(node) as channel:
        assert _count_new(channel, range(end - WINDOW, end)) == 0
        assert _count_new(channel, range(end, end + WINDOW // 2)) == WINDOW // 2
        assert _count_new(channel, range(end - WINDOW // 2, end)) == 0


def _count_new(channel: Channel, numbers: Iterable[int]) -> int:
    """Publish a message with the id of each number. Purge the queue, and return how many it had taken."""
    own = channel.connection.channel()
    *others, last = (pika.BasicProperties(headers={"x-dedup-id": _id(number)}) for number in numbers)
    for properties in others:
        own.basic_publish("", "bookings", b"", properties)
    own.confirm_delivery()
    own.basic_publish("", "bookings", b"", last)
    taken = int(own.queue_purge("bookings").method.message_count)
    own.close()
    return taken


def _id(number: int) -> str | bytes | int:
    """Of each type that an id may have, and some of the largest size."""
    if number % 1_000 == 0:
        return f"{number:0255}"
    ids: tuple[str, bytes, int] = (f"booking-{number}", b"\xff%d" % number, number)
    return ids[number % len(ids)]


# -- offsets and publishers


def _leave_streams(node: Node, number: int) -> None:
    with RawStream(node) as client:
        if number == 0:
            assert client.call(frames.create(1, "sales")).code == OK
            assert (
                client.call(frames.create_super_stream(1, "regions", PARTITIONS, ["east", "west"])).code == OK
            )
        for till, name in enumerate(TILLS):
            assert client.call(frames.declare_publisher(1, till, "sales", name)).code == OK
            sales = range(number * SALES, (number + 1) * SALES)
            client.publish(till, [(_publishing_id(till, each), _sale(till, each)) for each in sales])
        for name, offset in _offsets(number).items():
            client.socket.sendall(frames.store_offset(name, "sales", offset))
        assert client.call(frames.query_offset(1, name, "sales")).value == offset


def _check_streams(node: Node, count: int) -> None:
    offsets = {name: offset for number in range(count) for name, offset in _offsets(number).items()}
    last = count * SALES - 1
    stored = [
        _sale(till, number * SALES + each)
        for number in range(count)
        for till in range(len(TILLS))
        for each in range(SALES)
    ]
    with RawStream(node) as client:
        answers = {name: client.call(frames.query_offset(1, name, "sales")) for name in offsets}
        assert {name: answer.value for name, answer in answers.items() if answer.code == OK} == offsets
        assert client.call(frames.partitions(1, "regions")).value == PARTITIONS
        for till, name in enumerate(TILLS):
            assert client.call(frames.query_publisher_sequence(1, name, "sales")).value == _publishing_id(
                till, last
            )
            assert client.call(frames.declare_publisher(1, till, "sales", name)).code == OK
            client.publish(
                till, [(_publishing_id(till, each), _sale(till, each)) for each in (last, last + 1)]
            )
            stored.append(_sale(till, last + 1))
        assert client.call(frames.subscribe(1, 0, "sales", credit=len(stored))).code == OK
        read: list[bytes] = []
        while len(read) < len(stored):
            read += client.wait(frames.DELIVER).value.messages
    assert read == stored


def _offsets(number: int) -> dict[str, int]:
    return {
        f"reader-{each}" if each % 2 else f"{number}-{each}".rjust(255, "r"): (each + number)
        % (SALES * len(TILLS))
        for each in range(NAMES)
    }


def _publishing_id(till: int, sale: int) -> int:
    return (till << 40) + sale + 1


def _sale(till: int, sale: int) -> bytes:
    return frames.data_message(b"sale %d of till %d" % (sale, till))


# -- the audit trail


def _leave_audit_records(node: Node, number: int) -> None:
    for user, tags in USERS.items() if number == 0 else ():
        node.api("PUT", f"users/{user}", {"password": PASSWORD, "tags": tags})
        node.api("PUT", f"permissions/%2F/{user}", dict.fromkeys(("configure", "write", "read"), ".*"))
    node.api("PUT", "policies/%2F/audited", {"pattern": "^none$", "definition": {"max-length": number}})
    name = f"short-lived.{number}"
    with _client(node, "clerk") as clerk, _client(node, "admin") as admin:
        channel = clerk.channel()
        channel.confirm_delivery()
        channel.queue_declare(name, durable=True)
        channel.basic_publish("", name, b"deleted with its queue")
        admin.channel().queue_delete(name)
    with _client(node, "worker") as worker:
        channel = worker.channel()
        for _ in range(TEMPORARY):
            channel.queue_delete(channel.queue_declare("", exclusive=True).method.queue)


def _check_audit_records(node: Node, count: int) -> None:
    def found(query: str, *fields: str) -> list[tuple[Any, ...]]:
        return [tuple(record[field] for field in fields) for record in _audit_records(node, query)]

    names = [f"short-lived.{number}" for number in range(count)]
    assert found("user=clerk", "action", "name") == [("created", name) for name in names]
    assert found("user=admin", "action", "name", "messages") == [("deleted", name, 1) for name in names]
    assert [row for row in found("kind=user&user=guest", "name") if row[0] in USERS] == [
        (each,) for each in USERS
    ]
    policies = [after["definition"] for (after,) in found("kind=policy&name=audited", "after")]
    assert policies == [{"max-length": number} for number in range(count)]
    assert sum(each for (each,) in found("user=worker&action=created", "count")) == count * TEMPORARY
    assert node.api("GET", "users/site")["tags"] == ["standby"]


def _audit_records(node: Node, query: str) -> list[dict[str, Any]]:
    """Oldest first."""
    records, cursor = [], ""
    while cursor is not None:
        page = node.api("GET", f"audit?{query}&cursor={cursor}")
        records, cursor = page["items"][::-1] + records, page["next"]
    return records


def _client(node: Node, user: str) -> Client:
    return Client(
        pika.ConnectionParameters(HOST, node.amqp, credentials=pika.PlainCredentials(user, PASSWORD))
    )
