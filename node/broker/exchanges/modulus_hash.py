"""x-modulus-hash: a message follows one binding, which is chosen by the hash of the routing key.

The bindings get equal shares. But if a binding is added or removed, most routing keys change to another binding. With
x-consistent-hash only few do.
"""

import zlib

from node.broker.exchanges.exchange_type import BindingView
from node.broker.exchanges.random import Random
from node.broker.exchanges.routable import RoutableMessage


class ModulusHash[BindingT: BindingView](Random[BindingT], name="x-modulus-hash"):
    __slots__ = ()
    uses_message = False

    def _pick(self, count: int, routing_key: str, message: RoutableMessage) -> int:
        return zlib.crc32(routing_key.encode("utf-8", "surrogateescape")) % count
