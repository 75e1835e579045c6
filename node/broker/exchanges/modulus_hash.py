"""x-modulus-hash: a message follows one binding, which is chosen by the hash of the routing key.

The bindings get equal shares. But if a binding is added or removed, most routing keys change to another binding. With
x-consistent-hash only few do.
"""

import zlib
from collections.abc import Collection, Hashable, Sequence

from node.broker.exchanges.exchange_type import BindingView, KeyIndex
from node.broker.exchanges.random import Random
from node.broker.exchanges.routable import RoutableMessage


class ModulusHash[BindingT: BindingView](Random[BindingT], name="x-modulus-hash"):
    __slots__ = ()
    uses_message = False

    def key_indexes(self) -> tuple[KeyIndex, ...]:
        return (self._find_destination,)

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        return (self._choose(routing_keys[0]),) if self.bindings else ()

    def _find_destination(self, routing_key: str) -> Hashable:
        return self._choose(routing_key).destination if self.bindings else None

    def _choose(self, routing_key: str) -> BindingT:
        bound = self._list_bindings()
        return bound[zlib.crc32(routing_key.encode("utf-8", "surrogateescape")) % len(bound)]
