"""Each odd value at each place where a broker reads a value: a short sequence for every pair.

Chance would need many thousand sequences to meet them all.
"""

from collections.abc import Callable, Iterator
from functools import partial

from integration.differential.steps import Step
from integration.differential.unusual_values import KEYS, NOT_UTF_8_TEXT, TEXT_PROPERTIES, VALUES
from node.message.field_types import FieldValue, Table
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire.methods import (
    BasicConsume,
    BasicGet,
    BasicPublish,
    BasicReject,
    ExchangeDeclare,
    QueueBind,
    QueueDeclare,
    QueueUnbind,
)

QUEUE_ARGUMENTS = (
    *("x-message-ttl", "x-max-length", "x-max-length-bytes", "x-max-priority", "x-overflow", "x-queue-type"),
    *(
        "x-dead-letter-exchange",
        "x-single-active-consumer",
        "x-queue-mode",
        "x-queue-version",
        "x-unheard-of",
    ),
    *("x-queue-leader-locator", "x-queue-master-locator", "x-consumer-timeout"),
)
QUORUM_ARGUMENTS = (
    *("x-delivery-limit", "x-dead-letter-strategy", "x-quorum-initial-group-size", "x-max-in-memory-length"),
    *("x-max-priority", "x-unheard-of"),
)
CONSUMER_ARGUMENTS = ("x-priority", "x-cancel-on-ha-failover", "x-consumer-timeout", "x-unheard-of")
HEADERS = (
    "h",
    "x-h",
    "CC",
    "BCC",
    "x-death",
    "x-first-death-queue",
    "x-last-death-reason",
    "x-delivery-count",
)


def _publish(exchange: str, key: str, properties: BasicProperties | None = None) -> Step:
    return Step(
        BasicPublish(exchange=exchange, routing_key=key, mandatory=True), properties=properties, body=b"m"
    )


def _declared_again(name: str, arguments: Table) -> list[Step]:
    """With the arguments, the same again, and with the arguments cleared."""
    return [
        Step(QueueDeclare(queue=name, durable=True, arguments=each)) for each in (arguments, arguments, {})
    ]


def _queue_argument(argument: str, name: str, value: FieldValue) -> list[Step]:
    return _declared_again(name, {argument: value})


def _quorum_argument(argument: str, name: str, value: FieldValue) -> list[Step]:
    quorum: Table = {"x-queue-type": "quorum"}
    return [
        Step(QueueDeclare(queue=name, durable=True, arguments=each))
        for each in (quorum | {argument: value}, quorum)
    ]


def _dead_letter_key(name: str, value: FieldValue) -> list[Step]:
    return _declared_again(name, {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": value})


def _exchange_argument(argument: str, name: str, value: FieldValue) -> list[Step]:
    tables: tuple[Table, ...] = ({argument: value}, {argument: value}, {})
    declared = [Step(ExchangeDeclare(exchange=name, type="direct", arguments=each)) for each in tables]
    return [*declared, _publish(name, "k")]


def _consumer_argument(argument: str, name: str, value: FieldValue) -> list[Step]:
    """Without acks, because some of the values are timeouts that end at once."""
    consume = BasicConsume(queue=name, consumer_tag="t", no_ack=True, arguments={argument: value})
    return [Step(QueueDeclare(queue=name, durable=True)), Step(consume), _publish("", name)]


def _bound(name: str, kind: str, key: str, arguments: Table, messages: list[Step]) -> list[Step]:
    """Messages to an exchange while a binding is there, and the first of them again when it is gone."""
    return [
        Step(QueueDeclare(queue=name, durable=True)),
        Step(ExchangeDeclare(exchange=name, type=kind)),
        Step(QueueBind(queue=name, exchange=name, routing_key=key, arguments=arguments)),
        *messages,
        Step(QueueUnbind(queue=name, exchange=name, routing_key=key, arguments=arguments)),
        messages[0],
    ]


def _condition(mode: str, name: str, value: FieldValue) -> list[Step]:
    tables: list[Table | None] = [{"h": value}, None, {}, *({"h": each} for each in VALUES.values())]
    messages = [_publish(name, "", BasicProperties(headers=each)) for each in tables]
    return _bound(name, "headers", "", {"x-match": mode, "h": value}, messages)


def _match_mode(name: str, value: FieldValue) -> list[Step]:
    return _bound(name, "headers", "", {"x-match": value}, [_publish(name, "")])


def _key(kind: str, name: str, key: str) -> list[Step]:
    return _bound(name, kind, key, {}, [_publish(name, each) for each in (key, *KEYS)])


def _delivered_and_dead(name: str, properties: BasicProperties) -> list[Step]:
    """A message is got, rejected, and got again as a dead letter."""
    dead = f"{name}.dead"
    arguments: Table = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
    return [
        Step(QueueDeclare(queue=dead, durable=True)),
        Step(QueueDeclare(queue=name, durable=True, arguments=arguments)),
        _publish("", name, properties),
        Step(BasicGet(queue=name)),
        Step(BasicReject(requeue=False), unacked_index=0),
        Step(BasicGet(queue=dead, no_ack=True)),
    ]


def _header(header: str, name: str, value: FieldValue) -> list[Step]:
    return _delivered_and_dead(name, BasicProperties(headers={header: value}))


def _places() -> Iterator[tuple[str, Callable[[str, FieldValue], list[Step]]]]:
    for each in QUEUE_ARGUMENTS:
        yield f"queue argument {each}", partial(_queue_argument, each)
    for each in QUORUM_ARGUMENTS:
        yield f"quorum argument {each}", partial(_quorum_argument, each)
    yield "queue argument x-dead-letter-routing-key", _dead_letter_key
    for each in ("alternate-exchange", "x-unheard-of"):
        yield f"exchange argument {each}", partial(_exchange_argument, each)
    for each in CONSUMER_ARGUMENTS:
        yield f"consumer argument {each}", partial(_consumer_argument, each)
    for each in ("all", "any"):
        yield f"binding condition of {each}", partial(_condition, each)
    yield "binding argument x-match", _match_mode
    for each in HEADERS:
        yield f"header {each}", partial(_header, each)


def _makers() -> Iterator[tuple[str, Callable[[str], list[Step]]]]:
    for place, make in _places():
        for title, value in VALUES.items():
            yield f"{place}: {title}", partial(make, value=value)  # type: ignore[call-arg]  # all call it so
    for key in KEYS:
        for kind in ("direct", "topic"):
            yield f"key of {kind}: {key[:9]!r}", partial(_key, kind, key=key)
    for key in (*KEYS, NOT_UTF_8_TEXT):
        yield f"name of a header: {key[:9]!r}", partial(_header, key, value=1)
    for field in (*TEXT_PROPERTIES, "expiration", "user_id", "cluster_id"):
        for text in ("", NOT_UTF_8_TEXT):
            properties = BasicProperties(**{field: text})  # type: ignore[arg-type]  # these fields are texts
            yield f"property {field}: {text!r}", partial(_delivered_and_dead, properties=properties)
    yield "headers: empty table", partial(_delivered_and_dead, properties=BasicProperties(headers={}))


def grid() -> dict[str, list[Step]]:
    """All sequences by their titles. Each has queues and exchanges of its own."""
    return {title: make(f"g{number}") for number, (title, make) in enumerate(_makers())}
