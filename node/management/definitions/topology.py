"""Queues, exchanges and bindings in the definitions. What only one connection may use is not among them."""

from collections.abc import Callable, Iterable, Iterator

from node.broker.argument_tables import decode_table
from node.broker.events import NO_DESTINATION, is_event_exchange
from node.broker.exchanges.exchange_type import ExchangeType
from node.broker.metadata import changes
from node.broker.metadata.declare_checks import NO_TYPE, check_alternate, check_queue_arguments
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import RESERVED_PREFIX
from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.broker.version import NEWEST, Behaviour
from node.errors import PreconditionFailed
from node.limits import NAME_BYTES_MAX
from node.management.definitions.field_tables import exact_table, read_table, write_table
from node.management.definitions.section import (
    EXACT,
    Command,
    Entity,
    EntityKey,
    InvalidDefinitions,
    Section,
    flag,
    shown,
    table,
    text,
)
from node.management.definitions.unsupported import idle_exchange_arguments, idle_queue_arguments, is_followed

CHANGED = "warren_changed_arguments"
"""The arguments of a queue that were changed while it ran. Clients go on declaring it with `arguments`."""
TYPE = "x-queue-type"
_TABLES = ("arguments", EXACT["arguments"])
_DECLARED = frozenset({"name", "vhost", "type", "durable", "auto_delete", *_TABLES})
_IN_EVERY_VHOST = {
    "": "direct",
    "amq.match": "headers",
    **{f"amq.{kind}": kind for kind in ("direct", "fanout", "headers", "topic")},
}
"""The standard exchanges of AMQP 0-9-1 with their types."""


class QueueSection(Section):
    """The queues. Args: place: chooses the group of a new queue by its vhost and name."""

    name = "queues"
    title = "queue"
    members = _DECLARED | {CHANGED, "exclusive"}
    replaces = False

    def __init__(self, place: Callable[[str, str], int]) -> None:
        self._place = place

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All but the exclusive ones."""
        for record in metadata.topology.queues():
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

    def read(self, written: Entity) -> Entity:
        """A queue is durable unless the file says otherwise."""
        tables = read_table(written, "arguments")
        if EXACT["arguments"] not in tables:
            tables["arguments"] = _without_wrong_hints(tables["arguments"])
        return {
            "name": text(written, "name"),
            "vhost": text(written, "vhost"),
            "durable": flag(written, "durable", default=True),
            "auto_delete": flag(written, "auto_delete"),
            **tables,
            **({CHANGED: table(written, CHANGED)} if written.get(CHANGED) else {}),
        }

    def without_effect(self, written: Entity) -> Iterator[str]:
        """Arguments that Warren does not follow, and what RabbitMQ does not read either."""
        yield from super().without_effect(written)
        arguments = table(written, "arguments")
        yield from idle_queue_arguments(arguments)
        yield from _changes_of_name(written)
        kind = str(written.get("type") or "classic").removeprefix("rabbit_").removesuffix("_queue")
        if kind not in ("classic", arguments.get(TYPE)):
            yield f"'type' is not read: the argument {TYPE} sets the type"
        if written.get("exclusive"):
            yield "'exclusive' is not read: only a connection can declare such a queue"

    def is_same(self, before: Entity, thing: Entity) -> bool:
        """RabbitMQ exports a type for every queue, also if it was declared without one."""
        return super().is_same(_without_default_type(before), _without_default_type(thing))

    def commands(self, thing: Entity) -> list[Command]:
        """Declare it."""
        vhost, name, arguments = thing["vhost"], thing["name"], exact_table(thing, "arguments")
        if not changes.strip_name(name):
            raise PreconditionFailed("a queue needs a name")
        _check_name(thing, "name")
        check_queue_arguments(vhost, name, arguments, durable=thing["durable"], exclusive=False)
        commands: list[Command] = [
            lambda request_id: changes.declare_queue(
                request_id,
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
            commands.append(lambda request_id: changes.change_queue(request_id, vhost, name, thing[CHANGED]))
        return commands

    def version(self, thing: Entity) -> Behaviour:
        """Older nodes refuse two values that RabbitMQ exports."""
        arguments = thing["arguments"]
        is_new = arguments.get(TYPE) == NO_TYPE or arguments.get("x-queue-version") == 1
        return Behaviour.RABBITMQ_4 if is_new else Behaviour.RELEASE_0_3


class ExchangeSection(Section):
    """The exchanges."""

    name = "exchanges"
    title = "exchange"
    members = _DECLARED | {"internal"}
    replaces = False

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All but those that every vhost has."""
        for vhost in metadata.vhosts.names():
            for record in metadata.topology.exchanges(vhost):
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

    def read(self, written: Entity) -> Entity:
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

    def without_effect(self, written: Entity) -> Iterator[str]:
        """Arguments that no exchange of this type follows."""
        yield from super().without_effect(written)
        yield from idle_exchange_arguments(text(written, "type", "direct"), table(written, "arguments"))
        yield from _changes_of_name(written)

    def built_in(self, metadata: MetadataMachine, named: EntityKey) -> Entity | None:
        """The default exchange, and those with the reserved prefix."""
        vhost, name = named.key
        record = metadata.topology.exchange(vhost, name) if name.startswith(RESERVED_PREFIX) else None
        kind = record.type if record is not None else _IN_EVERY_VHOST.get(name)
        if kind is None:
            return None
        flags = {"durable": True, "auto_delete": False, "internal": record is not None and record.internal}
        return {"name": name, "vhost": vhost, "type": kind, **flags, "arguments": {}}

    def commands(self, thing: Entity) -> list[Command]:
        """Declare it."""
        vhost, name, arguments = thing["vhost"], thing["name"], exact_table(thing, "arguments")
        if name.startswith(RESERVED_PREFIX):
            raise PreconditionFailed(f"names that begin with {RESERVED_PREFIX!r} are reserved")
        _check_name(thing, "name")
        check_alternate(vhost, name, arguments)
        ExchangeType.find(thing["type"]).check_arguments(arguments, NEWEST)
        return [
            lambda request_id: changes.declare_exchange(
                request_id,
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
    members = frozenset(
        {"vhost", "source", "destination", "destination_type", "routing_key", "properties_key", *_TABLES}
    )
    identity = ("vhost", "source", "destination_type", "destination", "routing_key", "arguments")

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All but those that every queue has, and those of exclusive queues.

        A queue may be deleted meanwhile. RabbitMQ takes no definitions with a binding to a queue that is not there.
        """
        for vhost in metadata.vhosts.names():
            for one in metadata.topology.explicit_bindings(vhost):
                target = None if one.to_exchange else metadata.topology.queue(vhost, one.destination)
                if one.to_exchange or (target is not None and not target.exclusive):
                    yield {
                        "source": one.source,
                        "vhost": vhost,
                        "destination": one.destination,
                        "destination_type": "exchange" if one.to_exchange else "queue",
                        "routing_key": one.routing_key,
                        **write_table("arguments", one.arguments),
                    }

    def read(self, written: Entity) -> Entity:
        """A binding."""
        kind = text(written, "destination_type", "queue")
        if kind not in {"queue", "exchange"}:
            raise InvalidDefinitions(f"destination_type must be queue or exchange in {shown(written)}")
        return {
            "source": text(written, "source"),
            "vhost": text(written, "vhost"),
            "destination": text(written, "destination"),
            "destination_type": kind,
            "routing_key": text(written, "routing_key", ""),
            **read_table(written, "arguments"),
        }

    def built_in(self, metadata: MetadataMachine, named: EntityKey) -> Entity | None:  # noqa: ARG002  # for all queues
        """The default exchange has a binding to each queue, with the name of the queue as its key."""
        thing = dict(zip(self.identity, named.key, strict=True)) | {"arguments": {}}
        is_default = not thing["source"] and thing["destination_type"] == "queue"
        return thing if is_default and thing["routing_key"] == thing["destination"] else None

    def commands(self, thing: Entity) -> list[Command]:
        """Bind."""
        if not thing["source"] or not thing["destination"]:
            raise PreconditionFailed("the default exchange cannot have further bindings")
        ends = thing["vhost"], thing["destination"], thing["source"]
        key, arguments = thing["routing_key"], exact_table(thing, "arguments")
        _check_name(thing, "routing_key")
        if thing["destination_type"] == "exchange":
            if is_event_exchange(thing["vhost"], thing["destination"]):
                raise PreconditionFailed(NO_DESTINATION)
            return [lambda request_id: changes.bind_exchange(request_id, *ends, key, arguments)]
        return [lambda request_id: changes.bind_queue(request_id, *ends, key, arguments, 0)]

    def version(self, thing: Entity) -> Behaviour:
        """Older nodes have only the standard exchanges."""
        source = thing["source"]
        is_new = source.startswith(RESERVED_PREFIX) and source not in _IN_EVERY_VHOST
        return Behaviour.RABBITMQ_4 if is_new else Behaviour.RELEASE_0_3

    def needs(self, thing: Entity) -> list[EntityKey]:
        """Both ends."""
        vhost, target = thing["vhost"], f"{thing['destination_type']}s"
        needed = [
            EntityKey("exchanges", (vhost, thing["source"])),
            EntityKey(target, (vhost, thing["destination"])),
        ]
        return [*super().needs(thing), *needed]


def _check_name(thing: Entity, key: str) -> None:
    """Raise 406 for a name that no client could send."""
    if len(thing[key].encode("utf-8", "surrogateescape")) > NAME_BYTES_MAX:
        raise PreconditionFailed(f"its {key} has more than {NAME_BYTES_MAX} bytes")


def _changes_of_name(written: Entity) -> Iterator[str]:
    if changes.strip_name(written["name"]) != written["name"]:
        yield "line breaks are removed from its name, as in a declaration over AMQP"


def _without_wrong_hints(arguments: Entity) -> Entity:
    """A queue is not left out for the value of an argument that has no effect: RabbitMQ accepts more of those."""
    wrong = [
        key
        for key, value in arguments.items()
        if key in QUEUE_ARGUMENTS and not is_followed(key) and QUEUE_ARGUMENTS[key].check(value, arguments)
    ]
    return {key: value for key, value in arguments.items() if key not in wrong}


def _without_default_type(queue: Entity) -> Entity:
    arguments = queue["arguments"]
    if arguments.get(TYPE) not in ("classic", NO_TYPE):
        return queue
    return queue | {"arguments": {key: value for key, value in arguments.items() if key != TYPE}}
