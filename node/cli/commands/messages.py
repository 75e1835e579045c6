"""`warren publish`, `get` and `consume`: messages over HTTP, for experiments and repairs.

Programs use AMQP: here a message that was taken and not printed is lost.
"""

import argparse
import os
import sys
import time
from base64 import b64decode, b64encode
from dataclasses import fields
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.arguments import (
    Commands,
    add_command,
    add_json,
    add_name_completer,
    add_name_value_pairs,
    allow_empty,
    count,
)
from node.cli.http_client import RequestError
from node.cli.output import print_line, print_note, printable, show_json
from node.message.properties import BasicProperties

DEFAULT_EXCHANGE = "amq.default"
"""How the API calls the exchange without a name."""
PERSISTENT = 2
EMPTY_QUEUE_POLL_S = 0.5
"""The API cannot wait for a message."""


def add_messages(commands: Commands) -> None:
    publish = add_command(
        commands, "publish", _publish, "send a message to a queue", 'orders "two cups"', has_vhost=True
    )
    add_name_completer(
        allow_empty(publish.add_argument("queue", help="the queue; with --exchange, the routing key")),
        "queues",
    )
    allow_empty(publish.add_argument("text", nargs="?", help="the message (default: all of standard input)"))
    exchange = publish.add_argument(
        "--exchange", default=DEFAULT_EXCHANGE, metavar="NAME", help="send to this exchange instead"
    )
    add_name_completer(exchange, "exchanges")
    add_name_value_pairs(publish, "--header", "header of the message")
    add_name_value_pairs(publish, "--property", "property, such as priority=5 or content_type=text/plain")
    get = add_command(commands, "get", _get, "show messages of a queue", "orders --count 10", of="queue")
    get.add_argument("--count", type=count, default=1, help="how many at most (1)")
    get.add_argument(
        "--ack", "--take", dest="ack", action="store_true", help="ack them, which removes them from the queue"
    )
    add_json(get)
    consume = add_command(
        commands, "consume", _consume, "consume messages, until Ctrl-C", "orders", of="queue"
    )
    consume.add_argument("--count", type=count, help="end after this many")


def _publish(api: ApiClient, options: argparse.Namespace) -> None:
    valid = [each.name for each in fields(BasicProperties)]
    for name, _ in options.property:
        if name not in valid:  # the API would ignore it
            raise RequestError(f"there is no property {name!r}, only {', '.join(valid)}")
    body = sys.stdin.buffer.read() if options.text is None else os.fsencode(options.text)
    properties = {"delivery_mode": PERSISTENT, **dict(options.property)}
    if options.header:
        properties["headers"] = dict(options.header)
    message = {
        "properties": properties,
        "routing_key": options.queue,
        "payload": b64encode(body).decode(),
        "payload_encoding": "base64",
    }
    response = api.post("exchanges", options.vhost or "/", options.exchange, "publish", body=message)
    if response["routed"]:
        print_line("message sent")
    elif options.exchange == DEFAULT_EXCHANGE:
        raise RequestError(
            f"there is no queue {options.queue!r} for the message: make it with warren queues declare"
        )
    else:
        raise RequestError(
            f"no queue is bound to {options.exchange} for {options.queue!r}: see warren bindings"
        )


def _get(api: ApiClient, options: argparse.Namespace) -> None:
    messages = _fetch(api, options, options.count, ack=options.ack)
    if options.json:
        show_json(messages)
        return
    for message in messages:
        _print_body(message)
    if not messages:
        print_note(f"no message is ready in {options.queue}")


def _consume(api: ApiClient, options: argparse.Namespace) -> None:
    consumed = 0
    while consumed != options.count:
        # One at a time: whoever ends the command in between loses no more than this one.
        messages = _fetch(api, options, 1, ack=True)
        for message in messages:
            _print_body(message)
        consumed += len(messages)
        if not messages:
            time.sleep(EMPTY_QUEUE_POLL_S)


def _fetch(api: ApiClient, options: argparse.Namespace, number: int, *, ack: bool) -> list[dict[str, Any]]:
    mode = "ack_requeue_false" if ack else "ack_requeue_true"
    request = {"count": number, "ackmode": mode, "encoding": "auto"}
    messages: list[dict[str, Any]] = api.post(
        "queues", options.vhost or "/", options.queue, "get", body=request
    )
    return messages


def _print_body(message: dict[str, Any]) -> None:
    """Print the body of a message, one a line; a terminal gets no control characters."""
    payload = message["payload"]
    body = b64decode(payload) if message["payload_encoding"] == "base64" else payload.encode()
    if sys.stdout.isatty():
        lines = body.decode("utf-8", "backslashreplace").splitlines()
        print("\n".join(map(printable, lines)), flush=True)
    else:
        sys.stdout.buffer.write(body + b"\n")
        sys.stdout.buffer.flush()
