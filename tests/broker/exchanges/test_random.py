"""x-random and x-local-random: one random queue for each message."""

import pytest

from node.broker.exchanges.routable import DecodedMessage
from node.message.properties import BasicProperties
from tests.broker.exchanges.driver import LoneExchange

TYPES = ["x-random", "x-local-random"]


@pytest.mark.parametrize("exchange_type", TYPES)
def test_each_message_gets_a_random_binding(exchange_type: str) -> None:
    """The node supplies fresh random bytes for each message: no route is cached."""
    exchange = LoneExchange(exchange_type, *"abc")
    assert exchange.matcher.uses_message
    drawn = iter(range(6))
    matched = []
    for _ in range(6):
        view = DecodedMessage(BasicProperties(), lambda size: next(drawn).to_bytes(size, "big"))
        (binding,) = exchange.matcher.match(("k",), view)
        matched.append(binding.destination.record.name)
    assert matched == ["q0", "q1", "q2"] * 2


@pytest.mark.parametrize("exchange_type", TYPES)
def test_message_goes_nowhere_without_bindings(exchange_type: str) -> None:
    """As with any exchange."""
    assert LoneExchange(exchange_type).match("k") == []
