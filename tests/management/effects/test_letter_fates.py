"""A preview says what becomes of each dead letter, and the change then does that."""

from typing import Any

import pytest

from node.broker.queues.state import waiting_letters
from node.management.effects import letter_routes
from tests.management.api.client import ApiDriver
from tests.management.api.resources.config.policies import reasons

TO_FAILED = {"dead-letter-exchange": "", "dead-letter-routing-key": "failed"}
BY_OWN_KEY = {"dead-letter-exchange": "dead"}
DISCARDING = {"dead-letter-strategy": "at-most-once"}


class Shop:
    """The queue `orders` has four messages with the keys eu, us, eu and eu. The exchange `dead` has no binding."""

    def __init__(self, **arguments: Any) -> None:
        self.api = ApiDriver()
        self.declare("orders", **arguments)
        self.api("PUT", "exchanges/%2F/dead", {"type": "direct"})
        for key in ("eu", "us"):
            self.bind("amq.direct", "orders", key)
        for key in ("eu", "us", "eu", "eu"):
            body = {"properties": {"headers": {"from": key}}, "routing_key": key, "payload": "tea"}
            self.api("POST", "exchanges/%2F/amq.direct/publish", body | {"payload_encoding": "string"})
        self.api.alone.wait(3)

    def declare(self, queue: str, **arguments: Any) -> None:
        named = {f"x-{name.replace('_', '-')}": value for name, value in arguments.items()}
        assert self.api("PUT", f"queues/%2F/{queue}", {"durable": True, "arguments": named}).status == 201

    def bind(self, exchange: str, queue: str, key: str, **arguments: Any) -> None:
        body = {"routing_key": key, "arguments": arguments}
        assert self.api("POST", f"bindings/%2F/e/{exchange}/q/{queue}", body).status == 201

    def set(self, definition: dict[str, Any], pattern: str = "^orders$", name: str = "p") -> str:
        """Returns the warnings, which the preview and the change agree on."""
        body = {"pattern": pattern, "definition": definition}
        preview = reasons(self.api("PUT", f"dry-run/policies/%2F/{name}", body))
        assert reasons(self.api("PUT", f"policies/%2F/{name}?effects=true", body)) == preview
        self.api.alone.wait(60)
        return "\n".join(preview)

    def counts(self, queue: str = "orders") -> tuple[int, int, int]:
        """Ready, waiting as dead letters, and lost."""
        shown = self.api("GET", f"queues/%2F/{queue}").json
        return shown["messages"], shown["books"]["outbox"]["waiting"], shown["messages_lost"]


@pytest.mark.parametrize(
    ("strategy", "verb", "counts"),
    [({}, "left waiting as dead letters", (1, 3, 0)), (DISCARDING, "dropped", (1, 0, 3))],
)
def test_missing_target_is_named(strategy: dict[str, str], verb: str, counts: tuple[int, int, int]) -> None:
    shop = Shop()
    said = shop.set({"max-length": 1} | TO_FAILED | strategy)
    assert (
        said
        == f"max-length 1: 3 of its 4 messages are {verb} at once; no queue takes the routing key 'failed'"
    )
    assert shop.counts() == counts


def test_each_letter_goes_by_its_own_key() -> None:
    shop = Shop()
    shop.declare("failed")
    shop.bind("dead", "failed", "eu")
    assert "dead-lettered at once; 1 of them are dropped" in shop.set(
        {"max-length": 1} | BY_OWN_KEY | DISCARDING
    )
    assert (shop.counts(), shop.counts("failed")) == ((1, 0, 1), (2, 0, 0))


def test_each_letter_goes_by_its_own_headers() -> None:
    shop = Shop()
    shop.declare("failed")
    shop.bind("amq.headers", "failed", "", **{"from": "us"})
    assert "3 of them are dropped" in shop.set({"message-ttl": 0, "dead-letter-exchange": "amq.headers"})
    assert (shop.counts(), shop.counts("failed")) == ((0, 0, 3), (1, 0, 0))


def test_alternate_exchange_of_the_same_policy_counts() -> None:
    shop = Shop()
    shop.declare("failed")
    shop.bind("amq.fanout", "failed", "")
    said = shop.set({"max-length": 1, "alternate-exchange": "amq.fanout"} | BY_OWN_KEY, "^(orders|dead)$")
    assert said == "max-length 1: 3 of its 4 messages are dead-lettered at once"
    assert shop.counts("failed") == (3, 0, 0)


def test_end_of_an_alternate_exchange_strands_the_letters_of_another_queue() -> None:
    shop = Shop(dead_letter_exchange="dead")
    shop.declare("failed")
    shop.bind("amq.fanout", "failed", "")
    assert shop.set({"alternate-exchange": "amq.fanout"}, "^dead$") == ""
    assert "left waiting as dead letters" in shop.set({"alternate-exchange": "typo"}, "^dead$")


def test_route_without_a_binding_is_told_apart_by_the_reason_of_death() -> None:
    shop = Shop(dead_letter_exchange="dead", max_length=4)
    shop.declare("failed")
    shop.bind("dead", "failed", "eu")
    said = shop.set({"dead-letter-routing-key": "typo"})
    assert "rejected messages are left waiting" in said and "length limit are dropped" in said


def test_cycle_drops_them() -> None:
    shop = Shop()
    assert "are dropped at once; their route leads back" in shop.set(
        {"max-length": 1, "dead-letter-exchange": "amq.direct"}
    )
    assert shop.counts() == (1, 0, 3)


def test_target_under_the_same_policy_drops_what_it_cannot_hold() -> None:
    shop = Shop()
    shop.declare("failed")
    said = shop.set({"max-length": 1} | TO_FAILED, "^(orders|failed)$")
    assert "the queue 'failed' is then full, so 2 of its messages are dropped" in said
    assert shop.counts("failed") == (1, 0, 2)


def test_target_that_refuses_lets_them_wait() -> None:
    shop = Shop()
    shop.declare("failed", max_length=1, overflow="reject-publish")
    assert "'failed' is then full, so 2 are left waiting" in shop.set({"max-length": 1} | TO_FAILED)
    assert shop.counts() == (1, 2, 0)


def test_letters_beyond_the_bound_are_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting_letters, "WAITING_MAX", 2)
    monkeypatch.setattr(letter_routes, "LETTERS_MAX", 1)
    shop = Shop()
    assert "only 2 can wait, so 1 are dropped" in shop.set({"max-length": 1} | TO_FAILED)
    assert shop.counts() == (1, 2, 1)


def test_routing_key_that_breaks_a_retry_loop_is_warned_of() -> None:
    """The queue's own exchange stays in force, and only the key of the policy is added."""
    shop = Shop(dead_letter_exchange="dead")
    for queue in ("failed", "wait"):
        shop.declare(queue)
    for key in ("eu", "us"):
        shop.bind("dead", "wait", key)
    said = shop.set(TO_FAILED)
    assert (
        "left waiting as dead letters; no queue takes the routing key 'failed' at the exchange 'dead'" in said
    )
