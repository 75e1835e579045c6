"""What exchanges can ask of a message. Some types of exchanges need more than the routing key to choose a route."""

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from node.message.properties import BasicProperties


class RoutableMessage(Protocol):
    """What exchanges can ask of a message. If none asks, all messages with the same routing key go the same way."""

    def headers(self) -> Mapping[str, Any]:
        """The headers of the message. {} if it has none."""

    def properties(self) -> BasicProperties:
        """The properties of the message."""

    def random_below(self, bound: int) -> int:
        """Draw a number from 0 to `bound` - 1 for this message."""


class DecodedMessage:
    """A message whose properties are decoded already."""

    def __init__(self, properties: BasicProperties, draw: Callable[[int], bytes]) -> None:
        """Args: draw: returns as many unpredictable bytes as it is asked for."""
        self._properties = properties
        self._draw = draw
        self.is_drawn = False  # True: chance chose the route, so the next message may go another way

    def headers(self) -> Mapping[str, Any]:
        """The headers of the message."""
        return self._properties.headers or {}

    def properties(self) -> BasicProperties:
        """The properties of the message."""
        return self._properties

    def random_below(self, bound: int) -> int:
        """Draw a number from 0 to `bound` - 1."""
        self.is_drawn = True
        return drawn(self._draw, bound)


CHANCE_BYTES = 8
"""Unpredictable bytes for one choice. With so many bytes, all choices are practically equally likely."""


def drawn(draw: Callable[[int], bytes], bound: int) -> int:
    """Make a number from 0 to `bound` - 1 out of unpredictable bytes."""
    return int.from_bytes(draw(CHANCE_BYTES), "big") % bound
