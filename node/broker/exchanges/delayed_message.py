"""x-delayed-message: an exchange that routes like another type. Its argument x-delayed-type names that type.

Queues delay messages, whatever exchange the messages came through (node/broker/queues/state/delayed.py).
"""

from collections.abc import Collection

from node.broker.argument_tables import Arguments
from node.broker.exchanges.exchange_type import BindingView, ExchangeType
from node.broker.version import Behaviour
from node.errors import PreconditionFailed


class DelayedMessage[BindingT: BindingView](ExchangeType[BindingT], name="x-delayed-message"):
    """This type never routes a message itself: `matcher` returns a matcher of the other type."""

    __slots__ = ()
    fixed_arguments = ("x-delayed-type",)

    @classmethod
    def check_arguments(cls, arguments: Arguments, version: int) -> None:
        """Raise 406 unless x-delayed-type names another type, and the other arguments suit that type."""
        name = arguments.get("x-delayed-type")
        routing_type = cls.by_name.get(name) if isinstance(name, str) else None
        if routing_type is None or routing_type is cls or version < routing_type.since:
            raise PreconditionFailed("Invalid argument, 'x-delayed-type' must be an existing exchange type")
        if version >= Behaviour.RELEASE_0_3:
            routing_type.check_arguments(arguments, version)

    @classmethod
    def matcher(cls, arguments: Arguments, bindings: Collection[BindingT]) -> ExchangeType[BindingT]:
        return cls.by_name[arguments["x-delayed-type"]].matcher(arguments, bindings)
