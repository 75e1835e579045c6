"""`warren publish`, `get` and `consume`: messages over HTTP, for experiments and repairs."""

import argparse
import json
import os
import select
import sys
import textwrap
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import fields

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
from node.cli.name_values import is_text_header
from node.cli.output import Item, print_line, print_note, printable
from node.cli.taking import Taker
from node.config.input_files import MESSAGE, read_standard_input
from node.fatal_errors import ConfigError
from node.message.properties import BasicProperties

DEFAULT_EXCHANGE = "amq.default"
"""How the API calls the exchange without a name."""
PERSISTENT = 2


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
    add_name_value_pairs(publish, "--header", "header of the message", is_text_header)
    add_name_value_pairs(
        publish, "--property", "property, such as priority=5 or content_type=text/plain", _is_text_property
    )
    get = add_command(commands, "get", _get, "show messages of a queue", "orders --count 10", of="queue")
    get.add_argument("--count", type=count, default=1, help="how many at most (1)")
    get.add_argument("--ack", action="store_true", help="remove each from the queue once it is written")
    add_json(get)
    consume = add_command(
        commands, "consume", _consume, "consume messages, until Ctrl-C", "orders", of="queue"
    )
    consume.add_argument("--count", type=count, help="end after this many")


def _is_text_property(name: str) -> bool:
    return name not in ("delivery_mode", "headers", "priority", "timestamp")


def _publish(api: ApiClient, options: argparse.Namespace) -> None:
    valid = [each.name for each in fields(BasicProperties)]
    for name, _ in options.property:
        if name not in valid:  # the API would ignore it
            raise RequestError(f"there is no property {name!r}, only {', '.join(valid)}")
    if options.header and "headers" in dict(options.property):
        raise ConfigError("--header does not go with --property headers: give all headers in one way")
    body = read_standard_input(MESSAGE) if options.text is None else os.fsencode(options.text)
    properties = {"delivery_mode": PERSISTENT, **dict(options.property)}
    if options.header:
        properties["headers"] = dict(options.header)
    message = {
        "properties": properties,
        "routing_key": options.queue,
        "payload": b64encode(body).decode(),
        "payload_encoding": "base64",
    }
    response = api.change(
        "POST", "exchanges", options.vhost or "/", options.exchange, "publish", body=message
    )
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
    vhost = options.vhost or "/"
    with _json_list() if options.json else nullcontext(_print_body) as write:
        if options.ack:
            taker = Taker(api, vhost, options.queue, write)
            taker.take(options.count, waits=False)
            shown = taker.count
        else:
            request = {"count": options.count, "ackmode": "ack_requeue_true", "encoding": "auto"}
            messages = api.post("queues", vhost, options.queue, "get", body=request)
            for message in messages:
                write(message)
            shown = len(messages)
    if shown or options.json:
        return
    if options.ack and api.get("queues", vhost, options.queue, columns="messages_ready").get(
        "messages_ready"
    ):
        print_note(
            f"{options.queue} has ready messages, but gave none: a pause or a limit may hold them back"
        )
    else:
        print_note(f"no message is ready in {options.queue}")


def _consume(api: ApiClient, options: argparse.Namespace) -> None:
    Taker(api, options.vhost or "/", options.queue, _print_body).take(options.count, waits=True)


@contextmanager
def _json_list() -> Iterator[Callable[[Item], None]]:
    """Gives a function that prints the next member. What was printed before a failure is a whole list too."""
    is_empty = True

    def print_member(member: Item) -> None:
        nonlocal is_empty
        text = textwrap.indent(json.dumps(member, indent=2), "  ")
        _write_output((b"[\n" if is_empty else b",\n") + text.encode())
        is_empty = False

    try:
        yield print_member
    finally:
        if not is_empty:
            _write_output(b"\n]\n")
    if is_empty:
        _write_output(b"[]\n")


def _print_body(message: Item) -> None:
    """Print the body of a message, one a line; a terminal gets no control characters."""
    payload = message["payload"]
    body = b64decode(payload) if message["payload_encoding"] == "base64" else payload.encode()
    if sys.stdout.isatty():
        lines = body.decode("utf-8", "backslashreplace").splitlines()
        body = "\n".join(map(printable, lines)).encode(sys.stdout.encoding, "backslashreplace")
    _write_output(body + b"\n")


def _write_output(data: bytes) -> None:
    """It passes by Python's buffer, which would write the rest of a failed message at the exit."""
    output = getattr(sys.stdout.buffer, "raw", sys.stdout.buffer)
    rest = memoryview(data)
    while rest:
        if (written := output.write(rest)) is None:  # the reader has made its pipe non-blocking
            select.select([], [output], [])
        else:
            rest = rest[written:]
