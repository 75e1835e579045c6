"""x-modulus-hash: one queue for each key (RabbitMQ's sharding plugin has this type)."""

from collections import Counter

from tests.broker.exchanges.driver import LoneExchange


def test_messages_are_spread_evenly_and_each_key_stays_with_its_queue() -> None:
    """The same key goes to the same queue while the bindings stand."""
    hashed = LoneExchange("x-modulus-hash", *"abcd")
    keys = [f"key-{number}" for number in range(4000)]
    targets = [hashed.match(key) for key in keys]
    assert targets == [hashed.match(key) for key in keys]
    assert all(count > len(keys) / 5 for count in Counter(queue for (queue,) in targets).values())


def test_message_goes_nowhere_without_bindings() -> None:
    """As with any exchange."""
    assert LoneExchange("x-modulus-hash").match("k") == []
