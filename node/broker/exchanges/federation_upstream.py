"""x-federation-upstream: a fanout that a federation link declares at its upstream, in front of its queue there.

It drops what the link would drop after the transfer: messages that have come too far, or from the link's own side.

RabbitMQ knows clusters by name only, and most of Warren's have the same. So a cluster that nobody has named gives
RabbitMQ an alias when it pulls. When RabbitMQ pulls, it takes the name that all clients see. So those messages carry
`ORIGIN_HEADER`, which the next link of a Warren moves into the hop that RabbitMQ has written.
"""

import hashlib
from collections.abc import Collection, Sequence
from typing import Any, Final, NamedTuple

from node.broker.argument_tables import Arguments, type_class
from node.broker.exchanges.exchange_type import BindingView, ExchangeType
from node.broker.exchanges.routable import RoutableMessage
from node.broker.version import Behaviour
from node.errors import PreconditionFailed

RECEIVED_FROM: Final = "x-received-from"
"""The header with the path of a message: a table for each hop, the newest first."""
ORIGIN_HEADER: Final = "x-warren-origin"
PURPOSE_ARGUMENT: Final = "x-internal-purpose"
"""What has this argument is never federated itself, in Warren and in RabbitMQ."""
MAX_HOPS_ARGUMENT: Final = "x-max-hops"
DOWNSTREAM_ARGUMENTS: Final = ("x-downstream-name", "x-downstream-id", "x-downstream-vhost")
"""The arguments that hold the link's `Site`."""


class Site(NamedTuple):
    """A vhost of a cluster. Only Warren has a `cluster_id`, which tells apart clusters of the same name."""

    cluster_name: str
    cluster_id: str
    vhost: str

    def as_hop(self) -> dict[str, Any]:
        return {"cluster-name": self.cluster_name, "cluster-id": self.cluster_id, "vhost": self.vhost}

    def aliased(self) -> Site:
        return self._replace(cluster_name=f"{self.cluster_name} {self.cluster_id}")

    def is_on(self, path: list[Any]) -> bool:
        return any(self._is_named_by(hop) for hop in path if isinstance(hop, dict))

    def _is_named_by(self, hop: Arguments) -> bool:
        if hop.get("vhost") != self.vhost:
            return False
        if ORIGIN_HEADER in hop:
            return bool(hop[ORIGIN_HEADER] == origin_hash(self.cluster_id))
        cluster_id = hop.get("cluster-id")  # None: RabbitMQ wrote the hop
        if cluster_id is not None and (cluster_id or self.cluster_id):
            return bool(cluster_id == self.cluster_id)
        return hop.get("cluster-name") == self.cluster_name


def origin_hash(cluster_id: str) -> int:
    """The value of `ORIGIN_HEADER`."""
    return int.from_bytes(hashlib.sha256(cluster_id.encode(errors="replace")).digest()[:6])


def hops_in(table: Arguments, name: str = RECEIVED_FROM) -> list[Any]:
    """Clients can write anything there. What is no array is no path."""
    path = table.get(name)
    return path if isinstance(path, list) else []


def may_forward(path: list[Any], downstream: Site, hops_max: int) -> bool:
    return not path or (len(path) < hops_max and not downstream.is_on(path))


class FederationUpstream[BindingT: BindingView](
    ExchangeType[BindingT], name="x-federation-upstream", since=Behaviour.RELEASE_0_5
):
    __slots__ = ("_downstream", "_hops_max")
    fixed_arguments = (MAX_HOPS_ARGUMENT,)
    uses_routing_key = False
    uses_message = True

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self._hops_max: int = arguments[MAX_HOPS_ARGUMENT]
        self._downstream = Site(*[str(arguments.get(name, "")) for name in DOWNSTREAM_ARGUMENTS])

    @classmethod
    def check_arguments(cls, arguments: Arguments, version: int) -> None:
        if type_class(arguments.get(MAX_HOPS_ARGUMENT)) != "int":
            raise PreconditionFailed(
                f"an exchange of type {cls.name} needs the integer argument {MAX_HOPS_ARGUMENT}"
            )

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        is_forwarded = may_forward(hops_in(message.headers()), self._downstream, self._hops_max)
        return self.bindings if is_forwarded else ()
