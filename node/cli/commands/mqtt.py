"""`warren mqtt`: sessions, subscriptions and retained messages, and publishing and subscribing to topics."""

import argparse
import os
from base64 import b64encode
from collections.abc import Iterator
from itertools import islice
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_list_command, allow_empty, count
from node.cli.commands.mosquitto import add_import
from node.cli.listing import show_fields
from node.cli.output import Item, is_terminal, print_line, print_note, show_item, show_json, show_list
from node.cli.quantities import duration_s
from node.cli.watching import PAYLOAD_BYTES_MAX, add_watch_options, watch
from node.config.input_files import MESSAGE, read_standard_input
from node.fatal_errors import ConfigError

PAGE_SIZE = 500
PREVIEW_BYTES = 60
"""Of a payload in a table."""
FULL_PAYLOAD_BYTES = 1 << 28
"""No packet is larger."""

_SESSION_COLUMNS = {
    "CLIENT ID": "client_id",
    "USER": "user",
    "NODE": "node",
    "PROTOCOL": "protocol",
    "KEPT FOR S": "session_expiry_s",
    "SUBSCRIPTIONS": "subscription_count",
    "WILL": "has_will",
}
_SUBSCRIPTION_COLUMNS = {
    "FILTER": "filter",
    "QOS": "qos",
    "NO LOCAL": "no_local",
    "RETAIN AS PUBLISHED": "retain_as_published",
    "IDENTIFIER": "identifier",
}
_RETAINED_COLUMNS = {
    "TOPIC": "topic",
    "QOS": "qos",
    "BYTES": "payload_bytes",
    "AS": "payload_encoding",
    "PAYLOAD": "payload",
}


def add_mqtt(commands: Commands) -> None:
    parser = commands.add_parser("mqtt", help="sessions and retained messages of MQTT", allow_abbrev=False)
    group = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    _add_list_commands(group)
    publish = add_command(
        group, "publish", _publish, "send a message to a topic", "home/hall/lamp on --retain", has_vhost=True
    )
    publish.add_argument("topic", help="the topic, with slashes")
    allow_empty(publish.add_argument("text", nargs="?", help="the message (default: all of standard input)"))
    publish.add_argument("--qos", type=int, choices=(0, 1, 2), default=1, help="quality of service (1)")
    publish.add_argument("--retain", action="store_true", help="keep it for later subscribers")
    publish.add_argument(
        "--expiry", type=duration_s, metavar="DURATION", help="when the message expires, such as 1h (never)"
    )
    text = "show the messages of a topic filter as they are published"
    subscribe = add_command(group, "subscribe", _subscribe, text, "'home/#' --count 10", has_vhost=True)
    subscribe.add_argument("filter", nargs="?", default="#", help="a topic filter (#)")
    subscribe.add_argument(
        "--no-retained", action="store_true", help="do not begin with the retained messages"
    )
    add_watch_options(subscribe)
    delete = add_command(
        group, "delete", _delete, "delete a session or a retained message", "session door-17", has_vhost=True
    )
    delete.add_argument("kind", choices=("session", "retained"), help="what to delete")
    delete.add_argument("name", help="the client id of the session, or the topic of the message")
    add_import(group)


def _add_list_commands(group: Commands) -> None:
    sessions = add_list_command(
        group, "sessions", _sessions, "list sessions, or show one", "door-17", has_vhost=True
    )
    sessions.add_argument("client_id", nargs="?", help="show this one, with its subscriptions")
    subscriptions = add_list_command(
        group, "subscriptions", _subscriptions, "list the filters of all sessions", has_vhost=True
    )
    retained = add_list_command(
        group, "retained", _list_retained, "list retained messages", "'home/#'", has_vhost=True
    )
    retained.add_argument(
        "filter", nargs="?", default="#", help="a topic filter (#); --json has whole payloads"
    )
    for each in (sessions, subscriptions, retained):
        each.add_argument("--count", type=count, help="how many at most (all)")


def _sessions(api: ApiClient, options: argparse.Namespace) -> None:
    if options.client_id is None:
        columns = _SESSION_COLUMNS
        if is_terminal():  # there each value has its own unit
            columns = {header.removesuffix(" S"): field for header, field in columns.items()}
        show_fields(options, _fetch_all_pages(api, options, "sessions"), columns, of="sessions")
        return
    session = api.get("mqtt", "sessions", options.vhost or "/", options.client_id)
    if options.json:
        show_json(session)
        return
    subscriptions = session.pop("subscriptions")
    show_item(session)
    print()
    if subscriptions is None:
        print_note(f"only node {session['node']} knows its subscriptions, and it does not respond")
    else:
        show_list(subscriptions, _SUBSCRIPTION_COLUMNS, of="subscriptions")


def _subscriptions(api: ApiClient, options: argparse.Namespace) -> None:
    columns = {"CLIENT ID": "client_id", **_SUBSCRIPTION_COLUMNS}
    show_fields(options, _fetch_all_pages(api, options, "subscriptions"), columns, of="subscriptions")


def _list_retained(api: ApiClient, options: argparse.Namespace) -> None:
    truncate = str(FULL_PAYLOAD_BYTES if options.json else PREVIEW_BYTES)
    items = _fetch_all_pages(api, options, "retained", filter=options.filter, truncate=truncate)
    show_fields(options, items, _RETAINED_COLUMNS, of="retained messages")


def _fetch_all_pages(api: ApiClient, options: argparse.Namespace, collection: str, **query: str) -> list[Any]:
    return list(islice(_iterate_pages(api, options, collection, **query), options.count))


def _iterate_pages(
    api: ApiClient, options: argparse.Namespace, collection: str, **query: str
) -> Iterator[Any]:
    cursor: str | None = ""
    size = str(min(options.count or PAGE_SIZE, PAGE_SIZE))
    while cursor is not None:
        page = api.get("mqtt", collection, options.vhost or "/", count=size, cursor=cursor, **query)
        yield from page["items"]
        cursor = page["next"]


def _subscribe(api: ApiClient, options: argparse.Namespace) -> None:
    def retained() -> Iterator[Item]:
        for each in _iterate_pages(
            api, options, "retained", filter=options.filter, truncate=str(PAYLOAD_BYTES_MAX)
        ):
            is_cut = each["payload_bytes"] > PAYLOAD_BYTES_MAX
            yield {**each, "retain": True, "published_at_ms": None, "truncated": is_cut}

    if options.filter.partition("/")[0] == "$SYS":
        raise ConfigError("only an MQTT client gets the topics below $SYS: use one, or see warren status")
    path, earlier = ("mqtt", "tap", options.vhost or "/"), () if options.no_retained else retained()
    watch(api, options, path, {"filter": options.filter}, what=f"topics {options.filter}", earlier=earlier)


def _publish(api: ApiClient, options: argparse.Namespace) -> None:
    payload = read_standard_input(MESSAGE) if options.text is None else os.fsencode(options.text)
    message = {
        "topic": options.topic,
        "payload": b64encode(payload).decode(),
        "payload_encoding": "base64",
        "qos": options.qos,
        "retain": options.retain,
        "message_expiry_s": options.expiry,
    }
    is_routed = api.post("mqtt", "publish", options.vhost or "/", body=message)["routed"]
    print_line("message sent")
    if is_routed is False and not options.retain:
        print_note("no subscriber and no queue has got it: see warren mqtt subscriptions")


def _delete(api: ApiClient, options: argparse.Namespace) -> None:
    is_session = options.kind == "session"
    api.delete("mqtt", "sessions" if is_session else "retained", options.vhost or "/", options.name)
    print_line(f"{'session' if is_session else 'retained message'} {options.name} deleted")
