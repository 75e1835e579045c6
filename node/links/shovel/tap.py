"""The buffer through which a shovel reads an exchange: a durable queue, which is bound to that exchange.

Invariant: the buffer keeps its name for as long as the shovel reads any exchange of the same broker. A new exchange or
key only binds it anew, so no message is lost, repeated or overtaken. The name must match `SHOVEL_QUEUE_NAME`, so that
its messages get no new stamp.
"""

from contextlib import suppress
from typing import Any, Final, NamedTuple

from node.links.amqp.client import AmqpClient, ChannelError, Script
from node.links.amqp.declarations import ensure_queue
from node.links.shovel.settings import ShovelEnd, ShovelSettings
from node.links.spec import LinkParameter
from node.message.field_types import Table
from node.protocols.amqp091.wire.methods import QueueBind, QueueDelete, QueueUnbind

NAME_IN_QUEUE_CHARS_MAX: Final = 50
"""Of the shovel's name, in that of its queue."""
FORMER_BINDINGS_MAX: Final = 100

Binding = tuple[str, str]
"""An exchange and a key."""


class Tap(NamedTuple):
    """`binding` is None in a drain. AMQP cannot list bindings, so each connection removes all `former_bindings`."""

    queue: str
    arguments: Table
    binding: Binding | None
    former_bindings: tuple[Binding, ...] = ()

    def set_up(self, _client: AmqpClient) -> Script:
        """It binds first: a binding that replaces another must leave no gap."""
        yield from ensure_queue(self.queue, self.arguments)
        if self.binding is not None:
            yield QueueBind(queue=self.queue, exchange=self.binding[0], routing_key=self.binding[1])
        for exchange, key in self.former_bindings:
            with suppress(ChannelError):  # the exchange is gone, or the user may no longer read it
                yield QueueUnbind(queue=self.queue, exchange=exchange, routing_key=key)

    def clean_up(self, _client: AmqpClient) -> Script:
        yield QueueDelete(queue=self.queue)

    def memo(self) -> dict[str, Any]:
        """For whoever takes the buffer over."""
        bindings = [*self.former_bindings, self.binding][-FORMER_BINDINGS_MAX:]
        return {"queue": self.queue, "bindings": bindings}


def tap_of(shovel: LinkParameter[ShovelSettings]) -> Tap | None:
    """None: its source is no exchange."""
    end = shovel.settings.source
    if (binding := _binding(end)) is None:
        return None
    if shovel.memo is None:
        return Tap(_queue_name(shovel, *binding), end.queue_arguments, binding)
    return tap_from(shovel.memo, end.queue_arguments, binding)


def tap_from(memo: dict[str, Any], arguments: Table, binding: Binding | None) -> Tap:
    former = [(exchange, key) for exchange, key in memo["bindings"] if (exchange, key) != binding]
    return Tap(memo["queue"], arguments, binding, tuple(former))


def memo_for_change(shovel: LinkParameter[ShovelSettings], new: ShovelSettings, revision: int) -> Any:
    """See `LinkKind.memo_for_change`.

    A buffer at another host gets another name: that may be the same broker, where the old buffer is being drained.
    """
    tap, binding = tap_of(shovel), _binding(new.source)
    if binding is None:
        return None
    if tap is None or places_of(shovel.settings.source).isdisjoint(places_of(new.source)):
        return {"queue": _queue_name(shovel, *binding, revision), "bindings": []}
    return None if binding == tap.binding else tap.memo()


def places_of(end: ShovelEnd) -> set[tuple[str, str]]:
    return {(uri.host, uri.vhost or "/") for uri in end.uris}


def _binding(end: ShovelEnd) -> Binding | None:
    return None if end.exchange is None else (end.exchange, end.exchange_key or "")


def _queue_name(shovel: LinkParameter[ShovelSettings], *parts: str | int) -> str:
    name = "".join(filter(str.isprintable, shovel.name[:NAME_IN_QUEUE_CHARS_MAX]))
    return f"shovel.{name}.{shovel.key_for(*parts):016x}"
