"""Drives a MetadataMachine by commands, as a host would: one entry a call, behind an origin header."""

from collections.abc import Iterable
from typing import Any

from cluster.replication.state_machine import ApplyContext
from node.broker.effects import Reply
from node.broker.exchanges.routable import DecodedMessage
from node.broker.metadata import changes as commands
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import ExchangeRecord, Owner, QueueRecord, RouteTrace
from node.errors import AmqpError
from node.message.properties import BasicProperties

NODE = 1
SESSION = 7
HEADER = b"origin header, 18b"


def message(headers: dict[str, Any] | None = None, **properties: Any) -> DecodedMessage:
    """A message with these headers and properties; its random bytes are all zero."""
    return DecodedMessage(BasicProperties(headers=headers, **properties), bytes)


class MetadataDriver:
    """A machine with the position of its log; `run` returns the values of the replies."""

    def __init__(self) -> None:
        self.machine = MetadataMachine(NODE)
        self.index = self.now_ms = 0
        self.effects: list[Any] = []

    def run(self, *command: tuple[bytes, ...], origin: int = NODE) -> list[Any]:
        self.index += 1
        data = HEADER + b"".join(part for parts in command for part in parts)
        self.effects = self.machine.apply(ApplyContext(self.index, self.now_ms, origin), data, len(HEADER))
        return [effect.value for effect in self.effects if isinstance(effect, Reply)]

    def one(self, command: tuple[bytes, ...], origin: int = NODE) -> Any:
        values = self.run(command, origin=origin)
        return values[0] if values else None

    def error(self, command: tuple[bytes, ...], origin: int = NODE) -> str:
        value = self.one(command, origin)
        assert isinstance(value, AmqpError), value
        return f"{value.reply_code} {value.text}"

    def queue(self, name: str, **changes: Any) -> QueueRecord:
        origin = changes.pop("origin", NODE)
        self.run(queue(name, **changes), origin=origin)
        record = self.machine.topology.queue(changes.get("vhost", "/"), name)
        assert record is not None
        return record

    def exchange(self, name: str, kind: str = "direct", **changes: Any) -> ExchangeRecord:
        self.run(exchange(name, kind, **changes))
        record = self.machine.topology.exchange("/", name)
        assert record is not None
        return record

    def bind(self, exchange: str, queue: str, key: str = "", arguments: dict[str, Any] | None = None) -> None:
        assert self.one(commands.bind_queue(1, "/", queue, exchange, key, arguments or {}, SESSION)) is None

    def unbind(
        self, exchange: str, queue: str, key: str = "", arguments: dict[str, Any] | None = None
    ) -> None:
        assert self.one(commands.unbind_queue(1, "/", queue, exchange, key, arguments or {}, SESSION)) is None

    def link(self, source: str, destination: str, key: str = "") -> None:
        assert self.one(commands.bind_exchange(1, "/", destination, source, key, {})) is None

    def route(self, exchange: str, key: str = "", headers: dict[str, Any] | None = None) -> list[str] | None:
        records = self.machine.topology.route("/", exchange, key, message(headers))
        return None if records is None else [record.name for record in records]

    def trace(self, exchange: str, *keys: str, headers: dict[str, Any] | None = None) -> RouteTrace:
        way = self.machine.topology.trace("/", exchange, keys, message(headers), bindings_max=100)
        assert way is not None
        return way

    def route_all(self, exchange: str, *keys: str, headers: dict[str, Any] | None = None) -> list[str] | None:
        records = self.machine.topology.route_all("/", exchange, keys, message(headers))
        return None if records is None else [record.name for record in records]


def queue(name: str, **changes: Any) -> tuple[bytes, ...]:
    values: dict[str, Any] = {
        "vhost": "/",
        "durable": True,
        "exclusive": False,
        "auto_delete": False,
        "arguments": {},
        "group": 3,
        "session": SESSION,
    }
    values.update(changes)
    return commands.declare_queue(1, values.pop("vhost"), name, **values)


def exchange(name: str, kind: str = "direct", **changes: Any) -> tuple[bytes, ...]:
    values: dict[str, Any] = {"durable": True, "auto_delete": False, "internal": False, "arguments": {}}
    values.update(changes)
    return commands.declare_exchange(1, "/", name, kind, **values)


def owner(session: int = SESSION, node: int = NODE) -> Owner:
    return Owner(node, session)


def names(records: Iterable[QueueRecord | ExchangeRecord]) -> list[str]:
    return [record.name for record in records]
