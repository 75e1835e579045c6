"""The view of a message that exchange types need beyond its routing key."""

from collections.abc import Callable, Mapping
from hashlib import blake2b
from typing import Any, Protocol

from node.message.properties import BasicProperties


class RoutableMessage(Protocol):
    """Lets the properties be decoded lazily: most routes depend on the routing key alone."""

    def headers(self) -> Mapping[str, Any]:
        """Empty if the message has none."""

    def properties(self) -> BasicProperties: ...

    def random_below(self, bound: int) -> int:
        """A random integer from 0 to `bound` - 1."""


class DecodedMessage:
    """Args: properties: or what decodes them on demand. draw: returns so many random bytes."""

    def __init__(
        self, properties: BasicProperties | Callable[[], BasicProperties], draw: Callable[[int], bytes]
    ) -> None:
        self._properties = properties
        self._random_bytes = draw
        self.was_inspected = False  # the route depends on more than the routing key
        self.is_route_random = False  # the route was chosen at random, so it must not be cached

    def headers(self) -> Mapping[str, Any]:
        return self.properties().headers or {}

    def properties(self) -> BasicProperties:
        self.was_inspected = True
        return self._properties if isinstance(self._properties, BasicProperties) else self._properties()

    def random_below(self, bound: int) -> int:
        self.was_inspected = self.is_route_random = True
        return random_integer(self._random_bytes, bound)


RANDOM_BYTES = 8
"""For one choice: enough to make the modulo bias negligible."""


def random_integer(draw: Callable[[int], bytes], bound: int) -> int:
    return int.from_bytes(draw(RANDOM_BYTES), "big") % bound


def repeatable_integer(seed: tuple[int, ...], bound: int) -> int:
    """The same for a seed on every node."""
    digest = blake2b(b" ".join([b"%d" % each for each in seed]), digest_size=RANDOM_BYTES).digest()
    return int.from_bytes(digest, "big") % bound
