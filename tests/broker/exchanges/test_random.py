"""x-random and x-local-random: one queue for each message, by chance."""

import pytest

from node.broker.exchanges.routable import DecodedMessage
from node.message.properties import BasicProperties
from tests.broker.exchanges.driver import LoneExchange

TYPES = ["x-random", "x-local-random"]


@pytest.mark.parametrize("exchange_type", TYPES)
def test_message_goes_where_chance_says(exchange_type: str) -> None:
    """Chance comes from the node, anew for each message: no route is kept."""
    exchange = LoneExchange(exchange_type, *"abc")
    assert exchange.matcher.uses_message
    drawn = iter(range(6))
    found = []
    for _ in range(6):
        view = DecodedMessage(BasicProperties(), lambda size: next(drawn).to_bytes(size, "big"))
        (binding,) = exchange.matcher.match(("k",), view)
        found.append(binding.destination.record.name)
    assert found == ["q0", "q1", "q2"] * 2


@pytest.mark.parametrize("exchange_type", TYPES)
def test_message_goes_nowhere_without_bindings(exchange_type: str) -> None:
    """As with any exchange."""
    assert LoneExchange(exchange_type).match("k") == []
