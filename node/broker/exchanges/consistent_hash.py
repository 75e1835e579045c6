"""x-consistent-hash: a message follows one binding, which is chosen by a hash and by weights.

If a binding is added or removed, only its own share of the messages is rerouted. This is weighted rendezvous hashing:
each binding gets a score from the hash, and the highest score wins.
"""

import math
from collections.abc import Collection, Sequence
from hashlib import blake2b
from typing import Any

from node.broker.argument_tables import Arguments, show
from node.broker.exchanges.exchange_type import BindingView, ExchangeType
from node.broker.exchanges.routable import RoutableMessage
from node.errors import PreconditionFailed

HASH_PROPERTIES = ("message_id", "correlation_id", "timestamp")

_MIX_1, _MIX_2, _ALL_BITS = 0xBF58476D1CE4E5B9, 0x94D049BB133111EB, (1 << 64) - 1


class ConsistentHash[BindingT: BindingView](ExchangeType[BindingT], name="x-consistent-hash"):
    """The routing key of a binding is its weight: a binding with the key 2 gets twice as many messages as one with 1.

    The exchange hashes the routing key of a message. Its arguments hash-header or hash-property can name something
    else.
    """

    __slots__ = ("_header", "_property", "_weighted_bindings", "uses_message")

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self._weighted_bindings: dict[int, tuple[BindingT, int]] = {}
        self._header = arguments.get("hash-header")
        self._property = arguments.get("hash-property")
        self.uses_message = self._header is not None or self._property is not None

    @classmethod
    def check_arguments(cls, arguments: Arguments, version: int) -> None:
        """Raise 406 if the arguments name something that cannot be hashed, or name both a header and a property."""
        if "hash-header" in arguments and "hash-property" in arguments:
            raise PreconditionFailed("hash-header and hash-property are mutually exclusive")
        name = arguments.get("hash-property", HASH_PROPERTIES[0])
        if name not in HASH_PROPERTIES:
            raise PreconditionFailed(f"Unsupported property: {show(name)}")

    def check_binding(self, routing_key: str, arguments: Arguments) -> None:
        try:
            weight = int(routing_key)
        except ValueError:
            raise PreconditionFailed(f"The binding key must be an integer: {routing_key}") from None
        if weight <= 0:
            raise PreconditionFailed("The binding key must be greater than 0")

    def add(self, binding: BindingT) -> None:
        self._weighted_bindings[binding.uid] = (binding, int(binding.routing_key))

    def remove(self, binding: BindingT) -> None:
        del self._weighted_bindings[binding.uid]

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        weighted = self._weighted_bindings
        if not weighted:
            return ()
        value: Any = routing_keys[0]
        if self._header is not None:
            # A declaration may have any value there, and only a string names a header.
            value = message.headers().get(self._header, "") if isinstance(self._header, str) else ""
        elif self._property is not None:
            value = getattr(message.properties(), self._property)
        digest = blake2b(_bytes(value), digest_size=8).digest()
        seed = int.from_bytes(digest, "big")
        best = max(weighted, key=lambda uid: (_score(seed, uid, weighted[uid][1]), uid))
        return (weighted[best][0],)


def _bytes(value: Any) -> bytes:
    return value if isinstance(value, bytes) else str(value).encode("utf-8", "surrogateescape")


def _score(seed: int, uid: int, weight: int) -> float:
    """A binding has the highest score with a probability proportional to `weight`."""
    mixed = (seed ^ uid * 0x9E3779B97F4A7C15) & _ALL_BITS
    mixed = (mixed ^ mixed >> 30) * _MIX_1 & _ALL_BITS
    mixed = (mixed ^ mixed >> 27) * _MIX_2 & _ALL_BITS
    mixed ^= mixed >> 31
    return -weight / math.log((mixed + 1) / (_ALL_BITS + 2))
