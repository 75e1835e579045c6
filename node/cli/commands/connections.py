"""`warren connections`, `channels` and `consumers`: list clients, and close their connections."""

import argparse
import time

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_group, add_list_command, add_name_completer
from node.cli.http_client import RequestError
from node.cli.listing import chosen_columns, show
from node.cli.output import Item, format_count, print_line, print_note
from node.cli.times import format_span
lazy from node.cli.latency import format_latency

_CONNECTION_COLUMNS = {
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
_CHANNEL_COLUMNS = {
    "CHANNEL": "name",
    "USER": "user",
    "VHOST": "vhost",
    "CONSUMERS": "consumer_count",
    "PREFETCH": "prefetch_count",
    "UNACKED": "messages_unacknowledged",
    "UNCONFIRMED": "messages_unconfirmed",
    "STATE": "state",
}
_CONSUMER_COLUMNS = {
    "CONSUMER": "consumer_tag",
    "QUEUE": "queue.name",
    "VHOST": "queue.vhost",
    "CHANNEL": "channel_details.name",
    "PREFETCH": "prefetch_count",
    "ACKS": "ack_required",
    "ACTIVE": "active",
    "LAG": "stream.lag",
    "STATE": "shown.state",
    "CLIENT": "client_name",
    "UNACKED": "messages_unacknowledged",
    "OLDEST": "shown.oldest",
    "ACK/S": "ack_rate",
    "WAIT P50": "shown.p50_ms",
    "WAIT P99": "shown.p99_ms",
}
_QUEUE_FIELDS = "vhost,name,state,messages_ready,head_message_timestamp,time_in_queue,held_by"
_STUCK_REASONS = {
    "no_acks": "has acknowledged nothing for {}",
    "requeues_all": "has requeued every message for {}",
    "not_reading": "does not read its socket, and has made no progress for {}",
    "blocked": "is blocked as a publisher, so no ack of it has been read for {}",
}
STUCK_NOTES_MAX = 5


def add_connections(commands: Commands) -> None:
    group = add_group(
        commands, "connections", _CONNECTION_COLUMNS, "list connections of clients, or close them"
    )
    close = add_command(group, "close", _close, "close connections", "--user anna --reason maintenance")
    close.add_argument("connection", nargs="?", help="name of the connection, as in the list")
    add_name_completer(
        close.add_argument("--user", metavar="NAME", help="close all connections of this user"), "users"
    )
    close.add_argument("--reason", metavar="TEXT", help="reason that the clients get")
    add_list_command(commands, "channels", _CHANNEL_COLUMNS, "list the channels of all connections")
    text = "list the consumers of all queues, the stuck ones first, and how long messages wait"
    consumers = add_list_command(commands, "consumers", _list_consumers, text)
    consumers.add_argument(
        "--state", choices=("stuck", "slow", "healthy", "idle"), help="only those in this state"
    )


def _list_consumers(api: ApiClient, options: argparse.Namespace) -> None:
    query = {"only": options.state} if options.state else {}
    if options.columns:
        query["columns"] = ",".join(chosen_columns(options, {}).values())
    consumers = sorted(api.get("consumers", **query), key=lambda each: each.get("state") != "stuck")
    if options.json or options.columns or not consumers:
        show(options, consumers, _CONSUMER_COLUMNS, of="consumers")
        return
    queues = {(each["vhost"], each["name"]): each for each in api.get("queues", columns=_QUEUE_FIELDS)}

    def queue_of(consumer: Item) -> Item:
        return queues.get((consumer["queue"]["vhost"], consumer["queue"]["name"])) or {}

    show(
        options,
        consumers,
        _CONSUMER_COLUMNS,
        of="consumers",
        derived=lambda each: _derived_columns(each, queue_of(each)),
    )
    stuck = [each for each in consumers if each.get("state") == "stuck"]
    for each in sorted(stuck, key=lambda each: -each["without_progress_ms"])[:STUCK_NOTES_MAX]:
        print_note(_stuck_text(each, queue_of(each)))
    if len(stuck) > STUCK_NOTES_MAX:
        print_note(f"{len(stuck):,} consumers are stuck in all")


def _derived_columns(consumer: Item, queue: Item) -> Item:
    state, wait = consumer.get("state"), queue.get("time_in_queue") or {}
    if state == "idle" and queue.get("state") == "paused":
        state = "paused"
    elif state == "idle" and consumer.get("activity_status") == "waiting":
        state = "waiting"
    elif state == "idle" and queue.get("held_by", "").endswith(("-rate", "-max-unacked")):
        state = "limited"
    shown = {name: format_latency(wait.get(name)) for name in ("p50_ms", "p99_ms")}
    shown["oldest"] = _format_duration(consumer.get("oldest_unacked_ms"))
    return {"shown": shown | {"state": "STUCK" if state == "stuck" else state}}


def _stuck_text(consumer: Item, queue: Item) -> str:
    client = f"{consumer['client_name'] or 'the client'} at {consumer['client_address']}"
    if beyond := consumer.get("beyond_end"):
        return (
            f"stuck: {client} waits for offset {beyond['offset']} of stream {consumer['queue']['name']}, whose next "
            f"offset is {beyond['next_offset']}, and skips the messages between; restart it at a lower offset"
        )
    reason = _STUCK_REASONS.get(consumer["state_reason"], "has made no progress for {}")
    text = (
        f"stuck: {client} holds "
        f"{format_count(consumer['messages_unacknowledged'], 'message')} of queue {consumer['queue']['name']}, and "
        f"{reason.format(_format_duration(consumer['without_progress_ms']))}"
    )
    if oldest_s := queue.get("head_message_timestamp"):
        waited = format_span(max(int(time.time()) - oldest_s, 0))
        text += f"; ready in the queue: {queue['messages_ready']:,}, the oldest for {waited}"
    if queue.get("held_by", "").endswith("-max-unacked"):
        text += f"; {queue['held_by']} holds them back"
    return text


def _format_duration(ms: float | None) -> str | None:
    if ms is None:
        return None
    return f"{ms:.0f} ms" if ms < 2_000 else format_span(round(ms / 1000))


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
