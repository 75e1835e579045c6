"""The base class and registry of exchange types.

A type only matches the bindings of one exchange. `node/broker/metadata/vhost.py` follows them from exchange to
exchange, and caches the routes.
"""

from collections.abc import Callable, Collection, Hashable, Sequence
from typing import Any, ClassVar, Protocol

from node.broker.argument_tables import Arguments
from node.broker.exchanges.routable import RoutableMessage
from node.broker.exchanges.topic_trie import TopicTrie
from node.broker.version import NEWEST
from node.errors import PreconditionFailed

KeyIndex = dict[str, Hashable] | TopicTrie[Any] | Callable[[str], Hashable]
"""Finds the signatures (`signature_of`) of the binding keys that a routing key matches: by equality, or as patterns.

A function computes the signature of a key, as by a hash.
"""
SIGNATURE_DESTINATIONS_MAX = 8


class BindingView(Protocol):
    """What a matcher reads of a binding. Where the binding leads is the caller's business."""

    uid: int
    routing_key: str
    arguments: bytes

    @property
    def destination(self) -> Hashable: ...


class ExchangeType[BindingT: BindingView]:
    """A type of exchange. An instance is the matcher of one exchange: it selects the bindings for a message.

    Args:
        bindings: a live view of the bindings that leave the exchange, in order of creation.

    Attributes:
        name: the type that a client names in exchange.declare.
        since: the first behaviour version that has the type (node/broker/version.py).
        by_name: all types.
        fixed_arguments: arguments of the exchange that a redeclaration must repeat.
        picks_one: True if a message follows only one of the bindings, so that another gets it when that one goes.
        uses_routing_key: False if the route does not depend on the routing key.
        uses_message: True if the route depends on more than the routing key, and so cannot be cached.
    """

    __slots__ = ("bindings",)

    name: ClassVar[str]
    since: ClassVar[int]
    by_name: ClassVar[dict[str, type[ExchangeType[Any]]]] = {}
    fixed_arguments: ClassVar[tuple[str, ...]] = ()
    picks_one: ClassVar[bool] = False
    uses_routing_key = True
    uses_message = False

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        self.bindings = bindings

    def __init_subclass__(cls, name: str, since: int = 0) -> None:
        """Register the class under its name. If two classes have the same name, the import fails."""
        super().__init_subclass__()
        if name in ExchangeType.by_name:
            msg = f"exchange type {name} belongs to {ExchangeType.by_name[name].__name__}"
            raise TypeError(msg)
        cls.name = name
        cls.since = since
        ExchangeType.by_name[name] = cls

    @staticmethod
    def find(name: str, version: int = NEWEST) -> type[ExchangeType[Any]]:
        """The type of this name. Raises 406 if the behaviour version does not have it."""
        exchange_type = ExchangeType.by_name.get(name)
        if exchange_type is None or version < exchange_type.since:
            raise PreconditionFailed(f"unknown exchange type '{name}'")
        return exchange_type

    @classmethod
    def check_arguments(cls, arguments: Arguments, version: int) -> None:
        """Raise 406 if the arguments of a new exchange are invalid for this type in this version."""

    @classmethod
    def matcher(cls, arguments: Arguments, bindings: Collection[BindingT]) -> ExchangeType[BindingT]:
        """Make the matcher of a new exchange. Its arguments were checked before."""
        return cls(arguments, bindings)

    def check_binding(self, routing_key: str, arguments: Arguments) -> None:
        """Raise 406 if a new binding is invalid for this type."""

    def add(self, binding: BindingT) -> None:
        """Index a new binding, if the type keeps an index."""

    def remove(self, binding: BindingT) -> None:
        """Remove a binding from the index."""

    def key_indexes(self) -> tuple[KeyIndex, ...] | None:
        """Live indexes: messages whose routing keys find the same signatures in them reach the same destinations.

        None: the type has no such indexes, so each routing key is routed by itself.
        """
        return None

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        """The bindings that a message follows, in a deterministic order, possibly with duplicates.

        `routing_keys` are the routing key of the message, then those in its headers CC and BCC.
        """
        raise NotImplementedError

    def last_visit_count(self) -> int:
        """How many nodes of its index the last `match` has visited, if that depends on the key."""
        return 0


def signature_of(binding_key: str, bindings: Collection[BindingView]) -> Hashable:
    """Stands for all bindings of an exchange that have one key. None: there are none.

    Equal signatures mean equal destinations. A signature names these if they are few, so that the keys of 100,000
    devices that lead to one queue share a plan.
    """
    if len(bindings) > SIGNATURE_DESTINATIONS_MAX:
        return binding_key
    return tuple([binding.destination for binding in bindings]) or None
