"""`warren exchanges` and `warren bindings`: where messages go."""

import argparse
import json
from collections.abc import Mapping

from node.cli.api_client import ApiClient
from node.cli.arguments import (
    Commands,
    add_command,
    add_group,
    add_name_completer,
    add_name_value_pairs,
    allow_empty,
)
from node.cli.http_client import RequestError
from node.cli.name_values import is_text_header
from node.cli.output import format_count, print_line
from node.cli.watching import add_watch_options, watch

_EXCHANGE_COLUMNS = {
    "EXCHANGE": "name",
    "VHOST": "vhost",
    "TYPE": "type",
    "DURABLE": "durable",
    "IN/S": "message_stats.publish_in_details.rate",
    "POLICY": "policy",
    "ARGUMENTS": "arguments",
}
_BINDING_COLUMNS = {
    "SOURCE": "source",
    "DESTINATION": "destination",
    "KIND": "destination_type",
    "VHOST": "vhost",
    "KEY": "routing_key",
    "ARGUMENTS": "arguments",
}


def add_exchanges(commands: Commands) -> None:
    group = add_group(
        commands, "exchanges", _EXCHANGE_COLUMNS, "list exchanges, or change them", has_vhost=True
    )
    declare = add_command(
        group, "declare", _declare, "declare an exchange", "shop --type topic", has_vhost=True
    )
    declare.add_argument("exchange", help="name of the exchange")
    declare.add_argument(
        "--type", default="direct", help="direct, fanout, topic, headers or another (direct)"
    )
    declare.add_argument(
        "--transient",
        action="store_true",
        help="declare it as not durable; it survives a restart all the same",
    )
    declare.add_argument("--auto-delete", action="store_true", help="delete it after its last binding")
    declare.add_argument("--internal", action="store_true", help="only other exchanges may send to it")
    add_name_value_pairs(declare, "--argument", "argument of the exchange, such as alternate-exchange=lost")
    delete = add_command(group, "delete", _delete, "delete an exchange", "shop", of="exchange")
    delete.add_argument("--if-unused", action="store_true", help="only if nothing is bound to it")
    text = "show what is published to an exchange, without taking any message"
    watch_ = add_command(group, "watch", _watch, text, "shop --key 'order.#' --count 10", of="exchange")
    watch_.add_argument(
        "--key", default="#", metavar="PATTERN", help="only these routing keys, with * and # (#)"
    )
    add_watch_options(watch_)


def _declare(api: ApiClient, options: argparse.Namespace) -> None:
    body = {
        "type": options.type,
        "durable": not options.transient,
        "auto_delete": options.auto_delete,
        "internal": options.internal,
        "arguments": dict(options.argument),
    }
    is_new = api.put("exchanges", options.vhost or "/", options.exchange, body=body)
    print_line(f"exchange {options.exchange} {'declared' if is_new else 'was there already'}")


def _delete(api: ApiClient, options: argparse.Namespace) -> None:
    query = {"if-unused": "true"} if options.if_unused else {}
    api.delete("exchanges", options.vhost or "/", options.exchange, **query)
    print_line(f"exchange {options.exchange} deleted")


def _watch(api: ApiClient, options: argparse.Namespace) -> None:
    path = ("exchanges", options.vhost or "/", options.exchange, "tap")
    watch(api, options, path, {"routing_key": options.key}, what=f"exchange {options.exchange}")


def add_bindings(commands: Commands) -> None:
    group = add_group(commands, "bindings", _BINDING_COLUMNS, "list bindings, or change them", has_vhost=True)
    words = (
        ("add", _bind, "bind a queue to an exchange"),
        ("delete", _unbind, "delete a binding"),
    )
    for word, run, text in words:
        parser = add_command(group, word, run, text, 'shop invoices --key "invoice.*"', has_vhost=True)
        add_name_completer(parser.add_argument("exchange", help="where the messages come from"), "exchanges")
        add_name_completer(parser.add_argument("destination", help="the queue that gets them"), "queues")
        parser.add_argument("--to-exchange", action="store_true", help="the destination is an exchange")
        allow_empty(parser.add_argument("--key", default="", help="routing key or pattern (empty)"))
        add_name_value_pairs(
            parser, "--argument", "argument of the binding, such as x-match=any", is_text_header
        )


def _binding_api_path(options: argparse.Namespace) -> tuple[str, ...]:
    kind = "e" if options.to_exchange else "q"
    return "bindings", options.vhost or "/", "e", options.exchange, kind, options.destination


def _bind(api: ApiClient, options: argparse.Namespace) -> None:
    api.change(
        "POST",
        *_binding_api_path(options),
        body={"routing_key": options.key, "arguments": dict(options.argument)},
    )
    print_line(f"{options.destination} is bound to {options.exchange}")


def _unbind(api: ApiClient, options: argparse.Namespace) -> None:
    """Clients write one number in several types, so several bindings can look alike. All of those are deleted."""
    path, expected = _binding_api_path(options), _spelling(options.key, dict(options.argument))
    bindings = api.get(*path)
    alike = [each for each in bindings if _spelling(each["routing_key"], each["arguments"]) == expected]
    if not alike:
        raise RequestError(
            f"{options.destination} is not bound to {options.exchange} with this key and these arguments: "
            "see warren bindings"
        )
    for binding in alike:
        api.delete(*path, binding["properties_key"])
    if others := len(bindings) - len(alike):
        print_line(
            f"{format_count(len(alike), 'binding')} deleted; {options.destination} is still bound to "
            f"{options.exchange} by {format_count(others, 'other binding')}"
        )
    else:
        print_line(f"{options.destination} is no longer bound to {options.exchange}")


def _spelling(key: str, arguments: Mapping[str, object]) -> str:
    """Python would take 1, 1.0 and true for equal."""
    return json.dumps([key, arguments], sort_keys=True)
