"""`warren connections`, `channels` and `consumers`: list clients, and close their connections."""

import argparse

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_group, add_list, complete
from node.cli.http_client import RequestError
from node.cli.output import print_line

_CONNECTIONS = {
    "CONNECTION": "name",
    "USER": "user",
    "VHOST": "vhost",
    "NODE": "node",
    "CHANNELS": "channels",
    "IN B/S": "recv_oct_details.rate",
    "OUT B/S": "send_oct_details.rate",
    "STATE": "state",
    "PROTOCOL": "protocol",
}
_CHANNELS = {
    "CHANNEL": "name",
    "USER": "user",
    "VHOST": "vhost",
    "CONSUMERS": "consumer_count",
    "PREFETCH": "prefetch_count",
    "UNACKED": "messages_unacknowledged",
    "UNCONFIRMED": "messages_unconfirmed",
    "STATE": "state",
}
_CONSUMERS = {
    "CONSUMER": "consumer_tag",
    "QUEUE": "queue.name",
    "VHOST": "queue.vhost",
    "CHANNEL": "channel_details.name",
    "PREFETCH": "prefetch_count",
    "ACKS": "ack_required",
    "ACTIVE": "active",
    "LAG": "stream.lag",
}


def add_connections(commands: Commands) -> None:
    group = add_group(
        commands,
        "connections",
        _CONNECTIONS,
        "list connections of clients, or close them",
        "warren connections",
    )
    close = add_command(
        group,
        "close",
        _close,
        "close connections",
        "warren connections close --user anna --reason maintenance",
    )
    close.add_argument("connection", nargs="?", help="name of the connection, as in the list")
    complete(close.add_argument("--user", metavar="NAME", help="close all connections of this user"), "users")
    close.add_argument("--reason", metavar="TEXT", help="reason that the clients get")
    add_list(commands, "channels", _CHANNELS, "list the channels of all connections", "warren channels")
    add_list(commands, "consumers", _CONSUMERS, "list the consumers of all queues", "warren consumers")


def _close(api: ApiClient, options: argparse.Namespace) -> None:
    if (options.connection is None) == (options.user is None):
        raise RequestError("name a connection, or a user with --user: see warren connections")
    if options.user is None:
        names = [options.connection]
    else:
        connections = api.get("connections", columns="name,user")
        names = [each["name"] for each in connections if each["user"] == options.user]
    for name in names:
        api.change("DELETE", "connections", name, reason=options.reason)
        print_line(f"connection {name} closed")
    if not names:
        print_line(f"{options.user} has no connection")
