"""x-consistent-hash: one queue for each message, by weights (RabbitMQ's plugin of this name)."""

from collections import Counter
from typing import Any

import pytest

from node.broker.metadata import changes as commands
from tests.broker.exchanges.driver import LoneExchange
from tests.broker.metadata.driver import SESSION, MetadataDriver, exchange

KEYS = [f"key-{number}" for number in range(4000)]


def _targets(hashed: LoneExchange) -> dict[str, str]:
    """The queue of each key."""
    return {key: queue for key in KEYS for queue in hashed.match(key)}


def test_messages_are_spread_by_weight() -> None:
    """Each queue gets its share, within four standard deviations."""
    weights = [1, 2, 5]
    counts = Counter(_targets(LoneExchange("x-consistent-hash", *map(str, weights))).values())
    for number, weight in enumerate(weights):
        share = weight / sum(weights)
        spread = 4 * (len(KEYS) * share * (1 - share)) ** 0.5
        assert abs(counts[f"q{number}"] - len(KEYS) * share) < spread


def test_only_the_share_moves_of_a_binding_that_comes_or_goes() -> None:
    """No key moves between two queues that stay."""
    hashed = LoneExchange("x-consistent-hash", *"111111111")
    before = _targets(hashed)
    hashed.bind("1")
    after = _targets(hashed)
    moved = [key for key in KEYS if before[key] != after[key]]
    assert {after[key] for key in moved} == {"q9"}
    assert 0.05 < len(moved) / len(KEYS) < 0.15
    hashed.unbind_last()
    assert _targets(hashed) == before


def test_a_header_or_a_property_is_hashed_instead_of_the_key() -> None:
    """hash-header and hash-property; messages without it go one way."""
    by_header = LoneExchange("x-consistent-hash", *"11111", arguments={"hash-header": "user"})
    by_property = LoneExchange("x-consistent-hash", *"11111", arguments={"hash-property": "message_id"})
    assert by_header.matcher.uses_message
    assert by_property.matcher.uses_message

    def names(hashed: LoneExchange, **properties: Any) -> set[str]:
        return {queue for key in KEYS[:50] for queue in hashed.match(key, **properties)}

    assert len(names(by_header, headers={"user": "ann"})) == 1
    assert len(names(by_property, message_id="m1")) == 1
    assert len(names(by_header)) == len(names(by_property)) == 1
    users = {frozenset(names(by_header, headers={"user": str(number)})) for number in range(50)}
    assert len(users) == 5


def test_message_goes_nowhere_without_bindings() -> None:
    """As with any exchange."""
    assert LoneExchange("x-consistent-hash").match("k") == []


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("0", "The binding key must be greater than 0"),
        ("-3", "The binding key must be greater than 0"),
        ("a", "The binding key must be an integer: a"),
    ],
)
def test_binding_key_is_a_weight(key: str, text: str) -> None:
    """406 with the plugin's text."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.exchange("x", "x-consistent-hash")
    command = commands.bind_queue(1, "/", "q", "x", key, {}, SESSION)
    assert driver.error(command) == f"406 {text}"


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"hash-property": "app_id"}, "406 Unsupported property: app_id"),
        (
            {"hash-property": "timestamp", "hash-header": "h"},
            "406 hash-header and hash-property are mutually exclusive",
        ),
    ],
)
def test_exchange_is_refused_for_invalid_hash_arguments(arguments: dict[str, Any], text: str) -> None:
    """An unknown property, or both a header and a property."""
    assert MetadataDriver().error(exchange("x", "x-consistent-hash", arguments=arguments)) == text
