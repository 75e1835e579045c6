"""x-modulus-hash: a message follows one binding, which is chosen by the hash of the routing key.

The bindings get equal shares. But if a binding is added or removed, most routing keys change to another binding. With
x-consistent-hash only few do.
"""

import zlib
from collections.abc import Collection, Sequence

from node.broker.exchanges.exchange_type import BindingT, ExchangeType
from node.broker.exchanges.routable import RoutableMessage


class ModulusHash(ExchangeType[BindingT], name="x-modulus-hash"):
    __slots__ = ()

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        bindings = list(self.bindings)
        if not bindings:
            return ()
        key = routing_keys[0].encode("utf-8", "surrogateescape")
        return (bindings[zlib.crc32(key) % len(bindings)],)
