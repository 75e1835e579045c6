"""Queues, exchanges and bindings in the definitions. What only one connection may use is not among them."""

from collections.abc import Callable, Iterable

from node.broker.topology import changes
from node.broker.topology.arguments import check_alternate, check_queue_arguments
from node.broker.topology.exchanges.exchange_type import ExchangeType
from node.broker.topology.machine import RESERVED_PREFIX, TopologyMachine
from node.broker.values import decode_table
from node.broker.version import NEWEST
from node.definitions.section import (
    Command,
    Named,
    Section,
    Thing,
    WrongDefinitions,
    flag,
    shown,
    table,
    text,
)
from node.definitions.tables import exact_table, read_table, write_table
from node.errors import PreconditionFailed
from node.limits import NAME_BYTES_MAX

CHANGED = "warren_changed_arguments"
"""The arguments of a queue that were changed while it ran. Clients go on declaring it with `arguments`."""


class QueueSection(Section):
    """The queues. Args: place: chooses the group of a new queue by its vhost and name."""

    name = "queues"
    title = "queue"
    replaces = False

    def __init__(self, place: Callable[[str, str], int]) -> None:
        self._place = place

    def present(self, topology: TopologyMachine) -> Iterable[Thing]:
        """All but the exclusive ones."""
        for record in topology.queues():
            if not record.exclusive:
                changed = decode_table(record.online)
                yield {
                    "name": record.name,
                    "vhost": record.vhost,
                    "durable": record.durable,
                    "auto_delete": record.auto_delete,
                    **write_table("arguments", record.arguments),
                    **({CHANGED: dict(changed)} if changed else {}),
                }

    def read(self, written: Thing) -> Thing:
        """A queue is durable unless the file says otherwise."""
        return {
            "name": text(written, "name"),
            "vhost": text(written, "vhost"),
            "durable": flag(written, "durable", default=True),
            "auto_delete": flag(written, "auto_delete"),
            **read_table(written, "arguments"),
            **({CHANGED: table(written, CHANGED)} if written.get(CHANGED) else {}),
        }

    def commands(self, thing: Thing) -> list[Command]:
        """Declare it."""
        vhost, name, arguments = thing["vhost"], thing["name"], exact_table(thing, "arguments")
        if not changes.strip_name(name):
            raise PreconditionFailed("a queue needs a name")
        _check_name(thing, "name")
        check_queue_arguments(vhost, name, arguments, durable=thing["durable"], exclusive=False)
        commands: list[Command] = [
            lambda ticket: changes.declare_queue(
                ticket,
                vhost,
                name,
                durable=thing["durable"],
                exclusive=False,
                auto_delete=thing["auto_delete"],
                arguments=arguments,
                group=self._place(vhost, name),
                session=0,
                server_named=True,  # who exports such a queue wants it back
            )
        ]
        if CHANGED in thing:
            commands.append(lambda ticket: changes.change_queue(ticket, vhost, name, thing[CHANGED]))
        return commands


class ExchangeSection(Section):
    """The exchanges."""

    name = "exchanges"
    title = "exchange"
    replaces = False

    def present(self, topology: TopologyMachine) -> Iterable[Thing]:
        """All but those that every vhost has."""
        for vhost in topology.vhosts():
            for record in topology.exchanges(vhost):
                if record.name and not record.name.startswith(RESERVED_PREFIX):
                    yield {
                        "name": record.name,
                        "vhost": vhost,
                        "type": record.type,
                        "durable": record.durable,
                        "auto_delete": record.auto_delete,
                        "internal": record.internal,
                        **write_table("arguments", record.arguments),
                    }

    def read(self, written: Thing) -> Thing:
        """An exchange is durable unless the file says otherwise."""
        return {
            "name": text(written, "name"),
            "vhost": text(written, "vhost"),
            "type": text(written, "type", "direct"),
            "durable": flag(written, "durable", default=True),
            "auto_delete": flag(written, "auto_delete"),
            "internal": flag(written, "internal"),
            **read_table(written, "arguments"),
        }

    def commands(self, thing: Thing) -> list[Command]:
        """Declare it."""
        vhost, name, arguments = thing["vhost"], thing["name"], exact_table(thing, "arguments")
        _check_name(thing, "name")
        check_alternate(vhost, name, arguments)
        ExchangeType.find(thing["type"]).check_arguments(arguments, NEWEST)
        return [
            lambda ticket: changes.declare_exchange(
                ticket,
                vhost,
                name,
                thing["type"],
                durable=thing["durable"],
                auto_delete=thing["auto_delete"],
                internal=thing["internal"],
                arguments=arguments,
            )
        ]


class BindingSection(Section):
    """The bindings."""

    name = "bindings"
    title = "binding"
    identity = ("vhost", "source", "destination_type", "destination", "routing_key", "arguments")

    def present(self, topology: TopologyMachine) -> Iterable[Thing]:
        """All but those that every queue has, and those of exclusive queues.

        A queue may be deleted meanwhile. RabbitMQ takes no definitions with a binding to a queue that is not there.
        """
        for vhost in topology.vhosts():
            for one in topology.made_bindings(vhost):
                target = None if one.to_exchange else topology.queue(vhost, one.destination)
                if one.to_exchange or (target is not None and not target.exclusive):
                    yield {
                        "source": one.source,
                        "vhost": vhost,
                        "destination": one.destination,
                        "destination_type": "exchange" if one.to_exchange else "queue",
                        "routing_key": one.routing_key,
                        **write_table("arguments", one.arguments),
                    }

    def read(self, written: Thing) -> Thing:
        """A binding."""
        kind = text(written, "destination_type", "queue")
        if kind not in {"queue", "exchange"}:
            raise WrongDefinitions(f"destination_type must be queue or exchange in {shown(written)}")
        return {
            "source": text(written, "source"),
            "vhost": text(written, "vhost"),
            "destination": text(written, "destination"),
            "destination_type": kind,
            "routing_key": text(written, "routing_key", ""),
            **read_table(written, "arguments"),
        }

    def commands(self, thing: Thing) -> list[Command]:
        """Bind."""
        ends = thing["vhost"], thing["destination"], thing["source"]
        key, arguments = thing["routing_key"], exact_table(thing, "arguments")
        _check_name(thing, "routing_key")
        if thing["destination_type"] == "exchange":
            return [lambda ticket: changes.bind_exchange(ticket, *ends, key, arguments)]
        return [lambda ticket: changes.bind_queue(ticket, *ends, key, arguments, 0)]

    def needs(self, thing: Thing) -> list[Named]:
        """Both ends."""
        vhost, target = thing["vhost"], f"{thing['destination_type']}s"
        needed = [Named("exchanges", (vhost, thing["source"])), Named(target, (vhost, thing["destination"]))]
        inner = [one for one in needed if not _is_in_every_vhost(one)]
        return [*super().needs(thing), *inner]


def _check_name(thing: Thing, key: str) -> None:
    """Raise 406 for a name that no client could send."""
    if len(thing[key].encode("utf-8", "surrogateescape")) > NAME_BYTES_MAX:
        raise PreconditionFailed(f"its {key} has more than {NAME_BYTES_MAX} bytes")


def _is_in_every_vhost(named: Named) -> bool:
    return named.section == "exchanges" and str(named.key[1]).startswith(RESERVED_PREFIX)
