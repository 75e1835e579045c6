"""x-consistent-hash: a message follows one binding, which is chosen by a hash and by weights.

If a binding is added or removed, only its own share of the messages is rerouted. This is weighted rendezvous hashing:
each binding gets a score from the hash, and the highest score wins.

Applications rely on the queue of a key, so the scores never change. `_rendezvous.pyx` only finds the winner faster.
"""

import math
import struct
from collections.abc import Collection, Hashable, Sequence
from hashlib import blake2b
from typing import Any

from node.broker.argument_tables import Arguments, show
from node.broker.exchanges.exchange_type import BindingView, ExchangeType, KeyIndex
from node.broker.exchanges.routable import RoutableMessage
from node.errors import PreconditionFailed

try:
    from node.broker.exchanges._rendezvous import find_clear_winner

    COMPILED = True
except ImportError:  # installed without a compiler
    COMPILED = False

HASH_PROPERTIES = ("message_id", "correlation_id", "timestamp")

_MIX_1, _MIX_2, _ALL_BITS = 0xBF58476D1CE4E5B9, 0x94D049BB133111EB, (1 << 64) - 1
_SALT_FACTOR = 0x9E3779B97F4A7C15
_ENTRY = struct.Struct("=Qd")


class ConsistentHash[BindingT: BindingView](ExchangeType[BindingT], name="x-consistent-hash"):
    """The routing key of a binding is its weight: a binding with the key 2 gets twice as many messages as one with 1.

    The exchange hashes the routing key of a message. Its arguments hash-header or hash-property can name something
    else.
    """

    __slots__ = ("_binding_list", "_header", "_property", "_table", "uses_message")

    picks_one = True

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self._binding_list: list[BindingT] = []  # made for the first message
        self._table = bytearray()  # the salt and the weight of each in that list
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
        if self._binding_list:
            self._binding_list.append(binding)
            self._table += _pack_entry(binding)

    def remove(self, binding: BindingT) -> None:
        """The next message lists them anew. To search the list for each of many would take quadratic time."""
        self._binding_list.clear()
        self._table.clear()

    def key_indexes(self) -> tuple[KeyIndex, ...] | None:
        return None if self.uses_message else (self._find_destination,)

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        if not self.bindings:
            return ()
        value: Any = routing_keys[0]
        if self._header is not None:
            # A declaration may have any value there, and only a string names a header.
            value = message.headers().get(self._header, "") if isinstance(self._header, str) else ""
        elif self._property is not None:
            value = getattr(message.properties(), self._property)
        return (self._choose(value),)

    def _find_destination(self, routing_key: str) -> Hashable:
        return self._choose(routing_key).destination if self.bindings else None

    def _choose(self, value: Any) -> BindingT:
        """The binding with the highest score. There must be a binding."""
        bound = self._binding_list
        if not bound:
            bound += self.bindings
            self._table = bytearray().join(map(_pack_entry, bound))
        encoded = value if isinstance(value, bytes) else str(value).encode("utf-8", "surrogateescape")
        seed = int.from_bytes(blake2b(encoded, digest_size=8).digest())
        if COMPILED and (position := find_clear_winner(seed, self._table)) >= 0:
            return bound[position]
        return max(bound, key=lambda binding: (_score(seed, binding), binding.uid))


def _pack_entry(binding: BindingView) -> bytes:
    return _ENTRY.pack(binding.uid * _SALT_FACTOR & _ALL_BITS, int(binding.routing_key))


def _score(seed: int, binding: BindingView) -> float:
    """A binding has the highest score with a probability proportional to its weight."""
    mixed = (seed ^ binding.uid * _SALT_FACTOR) & _ALL_BITS
    mixed = (mixed ^ mixed >> 30) * _MIX_1 & _ALL_BITS
    mixed = (mixed ^ mixed >> 27) * _MIX_2 & _ALL_BITS
    mixed ^= mixed >> 31
    logarithm = math.log((mixed + 1) / (_ALL_BITS + 2))
    # The highest 1,024 values of `mixed` give a quotient that is rounded to 1.
    return -int(binding.routing_key) / logarithm if logarithm else math.inf
