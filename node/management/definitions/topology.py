"""Queues, exchanges and bindings in the definitions.

Exclusive queues and those of MQTT's sessions and shared subscriptions belong to their clients. They are not exported,
nor are their bindings.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

from node.broker.argument_tables import decode_table, encode_table
from node.broker.events import (
    NOT_A_DESTINATION_TEXT,
    TRACE_EXCHANGE,
    is_event_exchange,
)
from node.broker.exchanges.exchange_type import ExchangeType
from node.broker.metadata import changes
from node.broker.metadata.declare_checks import (
    UNDEFINED_QUEUE_TYPE,
    check_alternate,
    check_queue_arguments,
    refuse_temporary_stream,
)
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import RESERVED_PREFIX, BindingRecord, QueueRecord
from node.broker.quantities import normalize_arguments
from node.broker.queue_arguments import (
    DORMANT_IN_OLD_QUEUES,
    OLD_QUEUE_VERSION,
    QUEUE_ARGUMENTS,
    implies_unlimited_returns,
    version_needed_for,
)
from node.broker.version import NEWEST, Behaviour
from node.errors import PreconditionFailed
from node.limits import NAME_BYTES_MAX
from node.management.definitions.field_tables import exact_table, read_table, write_table
from node.management.definitions.files import BEFORE_1_1_FIELD, ONLINE_ARGUMENTS_FIELD, PAUSED_FIELD
from node.management.definitions.section import (
    ENCODED_TABLE_KEYS,
    Entity,
    EntityKey,
    InvalidDefinitions,
    Section,
    describe,
    get_bool,
    get_object,
    get_string,
)
from node.management.definitions.unsupported import (
    has_effect,
    ignored_exchange_arguments,
    ignored_queue_arguments,
)
from node.management.effects.settings import DORMANT_ARGUMENT_TEXT
from node.management.interfaces import Command
from node.session.flow_control import charges

QUEUE_TYPE_KEY = "x-queue-type"
_ARGUMENT_FIELDS = ("arguments", ENCODED_TABLE_KEYS["arguments"])
_DECLARED_FIELDS = frozenset({"name", "vhost", "type", "durable", "auto_delete", *_ARGUMENT_FIELDS})
_STANDARD_EXCHANGES = {
    "": "direct",
    "amq.match": "headers",
    TRACE_EXCHANGE: "topic",
    **{f"amq.{kind}": kind for kind in ("direct", "fanout", "headers", "topic")},
}
"""The standard exchanges of AMQP 0-9-1 with their types."""
_MQTT_QUEUE_PATTERN = re.compile("mqtt-subscription-.*qos[01]|mqtt-will-.+")
"""RabbitMQ exports these queues without their sessions. They become plain queues, which nobody consumes."""


class QueueSection(Section):
    """Args: place: chooses the shard of a new queue by its vhost and name."""

    name = "queues"
    title = "queue"
    fields = _DECLARED_FIELDS | {ONLINE_ARGUMENTS_FIELD, BEFORE_1_1_FIELD, PAUSED_FIELD, "exclusive"}
    is_updatable = False

    def __init__(self, place: Callable[[str, str], int]) -> None:
        self._choose_shard = place
        # The properties that were checked last; the queues of a file are much alike.
        self._last_valid_properties = ""

    def exported(self, metadata: MetadataMachine, vhost: str | None) -> Iterable[Entity | None]:
        return map(partial(_queue_entity, metadata), metadata.topology.queues(vhost))

    def comparable(
        self, metadata: MetadataMachine, raw: list[Any], vhost: str | None
    ) -> Iterable[Entity | None]:
        del metadata, raw, vhost
        return ()

    def look_up(self, metadata: MetadataMachine, entity_key: EntityKey) -> Entity | None:
        return _queue_entity(metadata, metadata.topology.queue(*entity_key.key))

    def parse(self, raw: Entity) -> Entity:
        # The values of an old queue were never checked, and must come back as they were.
        tables = read_table(raw, "arguments", dict if raw.get(BEFORE_1_1_FIELD) else normalize_arguments)
        if tables["arguments"] and ENCODED_TABLE_KEYS["arguments"] not in tables:
            tables["arguments"] = _without_invalid_hints(tables["arguments"])
        return {
            "name": get_string(raw, "name"),
            "vhost": get_string(raw, "vhost"),
            "durable": get_bool(raw, "durable", default=True),
            "auto_delete": get_bool(raw, "auto_delete"),
            **tables,
            **(
                {ONLINE_ARGUMENTS_FIELD: normalize_arguments(get_object(raw, ONLINE_ARGUMENTS_FIELD))}
                if raw.get(ONLINE_ARGUMENTS_FIELD)
                else {}
            ),
            **(
                {BEFORE_1_1_FIELD: True}
                if BEFORE_1_1_FIELD in raw and get_bool(raw, BEFORE_1_1_FIELD)
                else {}
            ),
            **({PAUSED_FIELD: True} if get_bool(raw, PAUSED_FIELD) else {}),
        }

    def warnings(self, raw: Entity) -> Iterator[str]:
        yield from super().warnings(raw)
        arguments = get_object(raw, "arguments")
        yield from ignored_queue_arguments(arguments)
        if BEFORE_1_1_FIELD in raw and get_bool(raw, BEFORE_1_1_FIELD):
            for name in sorted(
                DORMANT_IN_OLD_QUEUES.intersection(arguments) - set(get_object(raw, ONLINE_ARGUMENTS_FIELD))
            ):
                yield f"the argument {name!r} is {DORMANT_ARGUMENT_TEXT}"
        yield from _name_warnings(raw)
        if _MQTT_QUEUE_PATTERN.fullmatch(raw["name"]):
            yield "it comes without its MQTT session, so no client gets its messages: delete it"
        kind = str(raw.get("type") or "classic").removeprefix("rabbit_").removesuffix("_queue")
        if kind not in ("classic", arguments.get(QUEUE_TYPE_KEY)):
            yield f"'type' is not read: the argument {QUEUE_TYPE_KEY} sets the type"
        if raw.get("exclusive"):
            yield "'exclusive' is not read: only a connection can declare such a queue"

    def is_same(self, before: Entity, entity: Entity) -> bool:
        """RabbitMQ exports a type for every queue, also if it was declared without one."""
        entity = {key: value for key, value in entity.items() if key not in (BEFORE_1_1_FIELD, PAUSED_FIELD)}
        return super().is_same(_without_default_type(before), _without_default_type(entity))

    def commands(self, entity: Entity) -> list[Command]:
        vhost, name, arguments = entity["vhost"], entity["name"], exact_table(entity, "arguments")
        if not changes.strip_name(name):
            raise PreconditionFailed("a queue needs a name")
        _check_name(entity, "name")
        # An export may have `amq.gen-` queues.
        is_generated = changes.strip_name(name).startswith(RESERVED_PREFIX)
        version = OLD_QUEUE_VERSION if BEFORE_1_1_FIELD in entity else NEWEST
        properties = repr(
            (
                arguments,
                entity.get(_ARGUMENT_FIELDS[1]),
                entity["durable"],
                entity["auto_delete"],
                is_generated,
                version,
            )
        )
        if properties != self._last_valid_properties:
            check_queue_arguments(
                vhost, name, arguments, durable=entity["durable"], exclusive=False, version=version
            )
            refuse_temporary_stream(
                vhost, name, arguments, auto_delete=entity["auto_delete"], server_named=is_generated
            )
            encode_table(arguments)
            self._last_valid_properties = properties
        commands: list[Command] = [partial(_declare_queue, self._choose_shard, entity)]
        if ONLINE_ARGUMENTS_FIELD in entity:
            commands.append(
                lambda request_id: changes.change_queue(
                    request_id, vhost, name, entity[ONLINE_ARGUMENTS_FIELD]
                )
            )
        return commands

    def try_encoding(self, entity: Entity, commands: list[Command]) -> None:
        """`commands` has tried the name and the arguments. A declaration would count towards a shard."""
        super().try_encoding(entity, commands[1:])

    def min_version(self, entity: Entity) -> Behaviour:
        online = entity.get(ONLINE_ARGUMENTS_FIELD, {})
        return version_needed_for(online if BEFORE_1_1_FIELD in entity else entity["arguments"] | online)


class ExchangeSection(Section):
    """Args: check_topic_exchange: raises AmqpError if a vhost may not get a topic exchange of that name."""

    name = "exchanges"
    title = "exchange"
    fields = _DECLARED_FIELDS | {"internal"}
    is_updatable = False

    def __init__(self, check_topic_exchange: Callable[[str, str], None]) -> None:
        self._check_topic_exchange = check_topic_exchange

    def existing(self, metadata: MetadataMachine) -> Iterable[Entity]:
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

    def parse(self, raw: Entity) -> Entity:
        return {
            "name": get_string(raw, "name"),
            "vhost": get_string(raw, "vhost"),
            "type": get_string(raw, "type", "direct"),
            "durable": get_bool(raw, "durable", default=True),
            "auto_delete": get_bool(raw, "auto_delete"),
            "internal": get_bool(raw, "internal"),
            **read_table(raw, "arguments"),
        }

    def warnings(self, raw: Entity) -> Iterator[str]:
        yield from super().warnings(raw)
        yield from ignored_exchange_arguments(get_string(raw, "type", "direct"), get_object(raw, "arguments"))
        yield from _name_warnings(raw)

    def look_up(self, metadata: MetadataMachine, entity_key: EntityKey) -> Entity | None:
        """The default exchange, and those with the reserved prefix."""
        vhost, name = entity_key.key
        record = metadata.topology.exchange(vhost, name) if name.startswith(RESERVED_PREFIX) else None
        kind = record.type if record is not None else _STANDARD_EXCHANGES.get(name)
        if kind is None:
            return None
        flags = {"durable": True, "auto_delete": False, "internal": is_event_exchange(vhost, name)}
        return {"name": name, "vhost": vhost, "type": kind, **flags, "arguments": {}}

    def commands(self, entity: Entity) -> list[Command]:
        vhost, name, arguments = entity["vhost"], entity["name"], exact_table(entity, "arguments")
        if name.startswith(RESERVED_PREFIX):
            raise PreconditionFailed(f"names that begin with {RESERVED_PREFIX!r} are reserved")
        _check_name(entity, "name")
        check_alternate(vhost, name, arguments)
        ExchangeType.find(entity["type"]).check_arguments(arguments, NEWEST)
        if entity["type"] == "topic":
            self._check_topic_exchange(vhost, name)
        return [
            lambda request_id: changes.declare_exchange(
                request_id,
                vhost,
                name,
                entity["type"],
                durable=entity["durable"],
                auto_delete=entity["auto_delete"],
                internal=entity["internal"],
                arguments=arguments,
            )
        ]


class BindingSection(Section):
    name = "bindings"
    title = "binding"
    fields = frozenset(
        {
            "vhost",
            "source",
            "destination",
            "destination_type",
            "routing_key",
            "properties_key",
            *_ARGUMENT_FIELDS,
        }
    )
    identity = ("vhost", "source", "destination_type", "destination", "routing_key", "arguments")
    charge = charges.BINDING

    def exported(self, metadata: MetadataMachine, vhost: str | None) -> Iterable[Entity | None]:
        """All but those that every queue has."""
        for each in metadata.vhosts.names() if vhost is None else [vhost]:
            yield None
            yield from map(partial(_binding_entity, metadata), metadata.topology.explicit_bindings(each))

    def comparable(
        self, metadata: MetadataMachine, raw: list[Any], vhost: str | None
    ) -> Iterable[Entity | None]:
        """Those at the destinations that the file names."""
        seen: set[tuple[str, str, bool]] = set()
        for each in raw:
            yield None
            if not isinstance(each, dict):
                continue
            place, name = each.get("vhost") if vhost is None else vhost, each.get("destination")
            is_exchange = each.get("destination_type") == "exchange"
            if isinstance(place, str) and isinstance(name, str) and (place, name, is_exchange) not in seen:
                for binding in metadata.topology.bindings_at(place, name, is_exchange=is_exchange):
                    seen.add((place, name, is_exchange))
                    yield _binding_entity(metadata, binding)

    def parse(self, raw: Entity) -> Entity:
        kind = get_string(raw, "destination_type", "queue")
        if kind not in {"queue", "exchange"}:
            raise InvalidDefinitions(f"destination_type must be queue or exchange in {describe(raw)}")
        return {
            "source": get_string(raw, "source"),
            "vhost": get_string(raw, "vhost"),
            "destination": get_string(raw, "destination"),
            "destination_type": kind,
            "routing_key": get_string(raw, "routing_key", ""),
            **read_table(raw, "arguments"),
        }

    def look_up(self, metadata: MetadataMachine, entity_key: EntityKey) -> Entity | None:  # noqa: ARG002  # for all queues
        """The default exchange has a binding to each queue, with the name of the queue as its key."""
        _, source, kind, destination, routing_key, _ = entity_key.key
        if source or kind != "queue" or routing_key != destination:
            return None
        return dict(zip(self.identity, entity_key.key, strict=True)) | {"arguments": {}}

    def commands(self, entity: Entity) -> list[Command]:
        if not entity["source"] or not entity["destination"]:
            raise PreconditionFailed("the default exchange cannot have further bindings")
        _check_name(entity, "routing_key")
        if entity["destination_type"] == "exchange" and is_event_exchange(
            entity["vhost"], entity["destination"]
        ):
            raise PreconditionFailed(NOT_A_DESTINATION_TEXT.format(entity["destination"]))
        return [partial(_bind, entity)]

    def try_encoding(self, entity: Entity, commands: list[Command]) -> None:
        """Its ends exist, and `commands` has tried its key."""
        if entity["arguments"]:
            super().try_encoding(entity, commands)

    def dependencies(self, entity: Entity) -> list[EntityKey]:
        vhost, target = entity["vhost"], f"{entity['destination_type']}s"
        ends = [
            EntityKey("exchanges", (vhost, entity["source"])),
            EntityKey(target, (vhost, entity["destination"])),
        ]
        return [*super().dependencies(entity), *ends]


def _queue_entity(metadata: MetadataMachine, record: QueueRecord | None) -> Entity | None:
    if record is None or not _is_exported(metadata, record):
        return None
    changed = decode_table(record.online)
    return {
        "name": record.name,
        "vhost": record.vhost,
        "durable": record.durable,
        "auto_delete": record.auto_delete,
        **write_table("arguments", record.arguments),
        **({ONLINE_ARGUMENTS_FIELD: dict(changed)} if changed else {}),
        **({BEFORE_1_1_FIELD: True} if _differs_before_1_1(record) else {}),
    }


def _differs_before_1_1(record: QueueRecord) -> bool:
    return record.declared_in <= OLD_QUEUE_VERSION and (
        record.table_without_dormant != record.table
        or implies_unlimited_returns(decode_table(record.effective_arguments))
    )


def _binding_entity(metadata: MetadataMachine, binding: BindingRecord) -> Entity | None:
    """Its queue may be deleted meanwhile. RabbitMQ rejects definitions with a binding to a missing queue."""
    if not binding.to_exchange:
        target = metadata.topology.queue(binding.vhost, binding.destination)
        if target is None or not _is_exported(metadata, target):
            return None
    return {
        "source": binding.source,
        "vhost": binding.vhost,
        "destination": binding.destination,
        "destination_type": "exchange" if binding.to_exchange else "queue",
        "routing_key": binding.routing_key,
        **write_table("arguments", binding.arguments),
    }


def _declare_queue(place: Callable[[str, str], int], entity: Entity, request_id: int) -> changes.Parts:
    vhost, name = entity["vhost"], entity["name"]
    return changes.declare_queue(
        request_id,
        vhost,
        name,
        durable=entity["durable"],
        exclusive=False,
        auto_delete=entity["auto_delete"],
        arguments=exact_table(entity, "arguments"),
        group=place(vhost, name),
        session=changes.LEGACY_IMPORT_SESSION if BEFORE_1_1_FIELD in entity else 0,
        server_named=changes.strip_name(name).startswith(RESERVED_PREFIX),
    )


def _bind(entity: Entity, request_id: int) -> changes.Parts:
    ends = entity["vhost"], entity["destination"], entity["source"]
    key, arguments = entity["routing_key"], exact_table(entity, "arguments")
    if entity["destination_type"] == "exchange":
        return changes.bind_exchange(request_id, *ends, key, arguments)
    return changes.bind_queue(request_id, *ends, key, arguments, 0)


def _is_exported(metadata: MetadataMachine, record: QueueRecord) -> bool:
    return not record.exclusive and metadata.subscribers.queue(record.uid) is None


def _check_name(entity: Entity, key: str) -> None:
    """Raise 406 for a name that no client could send."""
    if len(entity[key].encode("utf-8", "surrogateescape")) > NAME_BYTES_MAX:
        raise PreconditionFailed(f"its {key} has more than {NAME_BYTES_MAX} bytes")


def _name_warnings(raw: Entity) -> Iterator[str]:
    if changes.strip_name(raw["name"]) != raw["name"]:
        yield "line breaks are removed from its name, as in a declaration over AMQP"


def _without_invalid_hints(arguments: Entity) -> Entity:
    """A queue is not skipped for the value of an argument that has no effect: RabbitMQ accepts more of those."""
    invalid = [
        key
        for key, value in arguments.items()
        if key in QUEUE_ARGUMENTS
        and not has_effect(key)
        and QUEUE_ARGUMENTS[key].values.check(value, arguments)
    ]
    return {key: value for key, value in arguments.items() if key not in invalid}


def _without_default_type(queue: Entity) -> Entity:
    arguments = queue["arguments"]
    if arguments.get(QUEUE_TYPE_KEY) not in ("classic", UNDEFINED_QUEUE_TYPE):
        return queue
    return queue | {"arguments": {key: value for key, value in arguments.items() if key != QUEUE_TYPE_KEY}}
