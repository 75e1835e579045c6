"""Odd values across the two protocols: what is sent over AMQP, as the HTTP API shows it, and the other way round."""

import contextlib
import re
from collections.abc import Iterable, Iterator
from typing import Any

from integration.differential.api.known_deviations import INTEGERS
from integration.differential.api.play import Played, play
from integration.differential.api.requests import ODD, Request
from integration.differential.api.responses import Broker
from integration.differential.lockstep import Lockstep
from integration.differential.steps import Step
from integration.differential.unusual_values import KEYS, NOT_UTF_8_TEXT, VALUES
from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire.methods import (
    BasicGet,
    BasicPublish,
    ExchangeDeclare,
    QueueBind,
    QueueDeclare,
)

Crossing = list[Step | Request]
GET = {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}
_LONG = re.compile(r"Long\((\d+)\)")


def _declared(name: str, key: str, arguments: Table) -> Crossing:
    return [
        Step(QueueDeclare(queue=name, durable=True, arguments=arguments)),
        Step(ExchangeDeclare(exchange=name, type="headers", durable=True, arguments=arguments)),
        Step(QueueBind(queue=name, exchange=name, routing_key=key, arguments=arguments)),
        Request("GET", f"queues/%2F/{name}"),
        Request("GET", f"exchanges/%2F/{name}"),
        Request("GET", f"bindings/%2F/e/{name}/q/{name}"),
        Request("GET", "definitions/%2F"),
    ]


def _published(name: str, properties: BasicProperties, body: bytes = b"m") -> Crossing:
    return [
        Step(QueueDeclare(queue=name, durable=True)),
        Step(BasicPublish(routing_key=name), properties=properties, body=body),
        Request("POST", f"queues/%2F/{name}/get", GET),
    ]


def _posted(name: str, properties: Any) -> Crossing:
    message = {"properties": properties, "routing_key": name, "payload": "m", "payload_encoding": "string"}
    return [
        Step(QueueDeclare(queue=name, durable=True)),
        Request("POST", "exchanges/%2F/amq.default/publish", message),
        Step(BasicGet(queue=name, no_ack=True)),
    ]


def crossings() -> Iterator[tuple[str, Crossing]]:
    """All sequences with their titles."""
    name = "shown"
    for title, value in VALUES.items():
        yield f"argument: {title}", _declared(name, "", {"a": value})
        yield f"header: {title}", _published(name, BasicProperties(headers={"h": value}))
    for key in KEYS:
        yield f"binding key: {key[:9]!r}", _declared(name, key, {})
        yield f"name of an argument: {key[:9]!r}", _declared(name, "", {key: 1})
    for text in ("", NOT_UTF_8_TEXT):
        yield f"name of a header: {text!r}", _published(name, BasicProperties(headers={text: 1}))
        yield f"property: {text!r}", _published(name, BasicProperties(correlation_id=text))
        yield f"body: {text!r}", _published(name, BasicProperties(), text.encode(errors="surrogateescape"))
    yield "empty headers", _published(name, BasicProperties(headers={}))
    for given in ODD:
        yield f"header in JSON: {given!r}", _posted(name, {"headers": {"h": given}})
        yield f"headers in JSON: {given!r}", _posted(name, {"headers": given})
        yield f"property in JSON: {given!r}", _posted(name, {"correlation_id": given})
        yield f"properties in JSON: {given!r}", _posted(name, given)


def cross(title: str, crossing: Crossing, rabbitmq: Broker, warren: Broker) -> Played:
    """Play a sequence until the brokers are in different states."""
    played, unexplained = Played(), []
    with contextlib.closing(Lockstep(rabbitmq.amqp, warren.amqp)) as lockstep:
        for each in crossing:
            if isinstance(each, Step):
                for difference in lockstep.differences(each):
                    if _LONG.sub(r"\1", f"{difference.reference}") == _LONG.sub(
                        r"\1", f"{difference.warren}"
                    ):
                        played.known[INTEGERS] += 1
                    else:
                        unexplained.append(f"  {each}\n{difference}")
                continue
            answers = rabbitmq.ask(each), warren.ask(each)
            if lines := played.compare(each, *answers):
                unexplained += [f"  {each}", *lines]
            if answers[0].is_done != answers[1].is_done:
                break
        lockstep.clean([each for each in crossing if isinstance(each, Step)])
    played.difference = "\n".join([f"{title}:", *unexplained]) if unexplained else ""
    return played


def play_all(seeds: Iterable[int], rabbitmq: Broker, warren: Broker) -> Iterator[Played]:
    """The sequences of these seeds, then those across the protocols, whose connections linger in RabbitMQ's lists."""
    for seed in seeds:
        yield play(seed, rabbitmq, warren)
    for title, crossing in crossings():
        yield cross(title, crossing, rabbitmq, warren)
