"""Keeps a copy of each binding of a federated exchange at its upstream, so that only wanted messages cross.

A copy carries its path in `x-bound-from`. An upstream that is federated itself passes it on, as far as messages can
come from, and never to a site on that path. So copies cannot keep each other alive in a ring.
"""

from collections.abc import Sequence
from typing import Final

from node.broker.argument_tables import Arguments, decode_table, encode_table, type_class
from node.broker.exchanges.federation_upstream import Site, hops_in
from node.broker.metadata.machine import MetadataMachine
from node.links.amqp.client import ChannelError, Script
from node.links.amqp.declarations import NOT_FOUND
from node.links.federation.federated import FederatedResource
from node.message.field_types import Short
from node.protocols.amqp091.wire.methods import ExchangeBind, ExchangeUnbind

BOUND_FROM: Final = "x-bound-from"
BATCH_MAX: Final = 100
"""Bindings for each round trip."""
RENEWAL_STEPS: Final = 40
"""A renewal takes at most so many steps, one a tick. Between them, new bindings are copied without waiting for it."""

BindingCopy = tuple[str, bytes]
"""A routing key, and encoded arguments."""


class BindingCopies:
    """The copies that one connection has made, which lead to the internal exchange `target`.

    Each copy carries the `nonce`, so an unbind that comes late does not remove the copy of a later connection.

    Attributes:
        refused: why the upstream does not take a copy. One such binding does not hold up the others.
    """

    def __init__(
        self,
        metadata: MetadataMachine,
        federated: FederatedResource,
        target: str,
        *,
        own: Site,
        upstream: Site,
        nonce: str,
    ) -> None:
        self._topology = metadata.topology
        self._federated = federated
        self.target = target
        self._own_site, self._upstream = own, upstream
        # RabbitMQ passes each unbind on, so copies for different targets must differ.
        self._hop = {**own.as_hop(), "exchange": target, "nonce": nonce}
        self._copies: dict[BindingCopy, None] = {}
        self._copied_version = (0, 0)
        self._unrenewed: list[BindingCopy] = []
        self.refused: dict[BindingCopy, str] = {}

    @property
    def is_stale(self) -> bool:
        return self._bindings_version() != self._copied_version

    def update(self) -> Script:
        """It binds first: a binding that replaces another must leave no gap."""
        self._copied_version, wanted = self._bindings_version(), self._wanted_bindings()
        yield from self._request(ExchangeBind, [each for each in wanted if each not in self._copies])
        yield from self._request(ExchangeUnbind, [each for each in self._copies if each not in wanted])
        self._copies = wanted
        self.refused = {each: reason for each, reason in self.refused.items() if each in wanted}

    @property
    def is_renewing(self) -> bool:
        return bool(self._unrenewed)

    def begin_renewal(self) -> None:
        """An upstream exchange that was deleted and declared anew has lost its copies, so all are bound again."""
        self._unrenewed = self._unrenewed or list(self._copies)

    def renew_some(self) -> Script:
        count = max(BATCH_MAX, -(-len(self._copies) // RENEWAL_STEPS))
        step = [each for each in self._unrenewed[:count] if each in self._copies]
        del self._unrenewed[:count]
        yield from self._request(ExchangeBind, step)

    def _bindings_version(self) -> tuple[int, int]:
        """It changes with the bindings, because a new one has a higher uid than all before it."""
        bindings = self._topology.bindings_from(self._federated.vhost, self._federated.name)
        return len(bindings), next(reversed(bindings.values())).uid if bindings else 0

    def _wanted_bindings(self) -> dict[BindingCopy, None]:
        bindings = self._topology.bindings_from(self._federated.vhost, self._federated.name).values()
        copied = {
            table: self._copied_arguments(table)
            for table in dict.fromkeys([each.arguments for each in bindings])
        }
        return {(each.routing_key, table): None for each in bindings if (table := copied[each.arguments])}

    def _copied_arguments(self, table: bytes) -> bytes:
        """The arguments of a copy. Empty: the binding goes no further."""
        arguments, federated = dict(decode_table(table)), self._federated
        path, hops = hops_in(arguments, BOUND_FROM), federated.upstream.hops_max
        if path:
            newest: Arguments = path[0] if isinstance(path[0], dict) else {}
            hops = min(hops, newest["hops"] - 1) if type_class(newest.get("hops")) == "int" else 0
        # RabbitMQ knows no alias.
        is_back = self._own_site.is_on(path[1:]) and not self._own_site.is_on(path[:1])
        if hops < 1 or is_back or self._upstream.is_on(path):
            return b""
        if arguments.get("x-match") == "all-with-x":  # it would require the header x-bound-from
            arguments["x-match"] = "all"
        arguments[BOUND_FROM] = [{**self._hop, "hops": Short(hops)}, *path]
        return encode_table(arguments)

    def _request(self, method: type[ExchangeBind | ExchangeUnbind], copies: Sequence[BindingCopy]) -> Script:
        source = self._federated.upstream_name
        for start in range(0, len(copies), BATCH_MAX):
            batch = copies[start : start + BATCH_MAX]
            try:
                for number, (key, table) in enumerate(batch, 1):
                    yield method(0, self.target, source, key, number < len(batch), dict(decode_table(table)))
            except ChannelError as error:
                if error.code == NOT_FOUND:
                    raise
                if len(batch) == 1:
                    self.refused[batch[0]] = f"the binding {batch[0][0]!r} is not copied: {str(error)!r}"
                else:
                    for each in batch:
                        yield from self._request(method, [each])
            else:
                for each in batch:
                    self.refused.pop(each, None)
