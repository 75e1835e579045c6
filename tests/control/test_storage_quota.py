"""A vhost with a limit of stored bytes: its publishers wait while it is full, and nobody else does."""

from node.protocols.amqp091.wire import methods as m
from node.session.interfaces import HTTP_API
from tests.control.quota_scene import BODY, LIMIT, Serving
from tests.session.client import Client


def _blocked(client: Client) -> list[str]:
    """The reason of each connection.blocked, and "" for each connection.unblocked."""
    kinds = (m.ConnectionBlocked, m.ConnectionUnblocked)
    return [getattr(method, "reason", "") for method in client.take_methods() if isinstance(method, kinds)]


REASON = f"the virtual host stores the {LIMIT} bytes that it may"


def test_publishers_are_blocked_while_their_vhost_is_over_quota() -> None:
    """They get the reason. Consumers free the space, and other vhosts are not affected."""
    node = Serving()
    node.limit(LIMIT)
    publisher, consumer, other = node.client("a"), node.client("a"), node.client("b")
    publisher.publish("q", *[BODY] * 10)
    node.wait(5)
    publisher.publish("q", BODY)
    other.publish("q", *[BODY] * 20)
    node.wait(5)
    other.publish("q", BODY)
    assert [client.paused for client in (publisher, consumer, other)] == [True, False, False]
    assert _blocked(publisher) == [REASON]
    for left in (10, 9):
        assert publisher.paused
        assert consumer.call(m.BasicGet(queue="q", no_ack=True), m.BasicGetOk).message_count == left
        node.wait(5)
    assert not publisher.paused
    assert _blocked(publisher) == [""]


def test_messages_count_until_they_are_settled() -> None:
    """Unacked messages count; a purge or an ack frees them."""
    node = Serving()
    node.limit(LIMIT)
    publisher, consumer = node.client("a"), node.client("a")
    publisher.publish("q", *[BODY] * 11)
    node.wait(5)
    publisher.publish("q", BODY)
    for _ in range(6):
        consumer.call(m.BasicGet(queue="q"), m.BasicGetOk)
    node.wait(5)
    assert publisher.paused
    assert consumer.call(m.QueuePurge(queue="q"), m.QueuePurgeOk).message_count == 6
    node.wait(5)
    assert not publisher.paused


def test_limit_counts_what_was_there_before() -> None:
    """Also on open connections. Clearing the limit unblocks them at once."""
    node = Serving()
    publisher = node.client("a")
    publisher.publish("q", *[BODY] * 20)
    node.limit(LIMIT)
    publisher.publish("q", BODY)
    assert publisher.paused
    node.limit(LIMIT * 3)
    assert not publisher.paused
    node.limit(0)
    publisher.publish("q", BODY)
    assert publisher.paused
    node.limit(None)
    assert not publisher.paused


def test_publish_over_http_is_not_blocked() -> None:
    """If it were blocked, the HTTP client would only see a timeout."""
    node = Serving()
    node.limit(0)
    publisher, inner = node.client("a"), node.client("a", HTTP_API)
    for client in (publisher, inner):
        client.publish("q", BODY)
    assert [client.paused for client in (publisher, inner)] == [True, False]
