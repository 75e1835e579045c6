"""`warren queues`: list, declare, change, show, pause, purge and delete queues."""

import argparse
import sys
from itertools import chain

from node.cli.api_client import ApiClient, without_unset
from node.cli.arguments import (
    Commands,
    add_command,
    add_group,
    add_json,
    add_name_completer,
    add_name_value_pairs,
    count,
)
from node.cli.changes import add_dry_run, apply_or_preview, make_change_command
from node.cli.commands.forgetting import add_forget_ids
from node.cli.effects import describe_ignored_arguments
from node.cli.http_client import RequestError, Unavailable
from node.cli.key_sample import show_sample
from node.cli.listing import show
from node.cli.moves import describe_progress
from node.cli.output import Item, format_count, print_line, print_note, print_warnings, show_item, show_json
from node.cli.progress_line import ProgressLine
from node.cli.quantities import print_meanings
from node.cli.times import format_local_time, format_span
from node.fatal_errors import ConfigError
lazy from node.cli.queue_summary import summarize_queue  # it loads the table of the queue arguments

_COLUMNS = {
    "QUEUE": "name",
    "VHOST": "vhost",
    "READY": "messages_ready",
    "UNACKED": "messages_unacknowledged",
    "CONSUMERS": "consumers",
    "IN/S": "message_stats.publish_details.rate",
    "OUT/S": "message_stats.deliver_get_details.rate",
    "POLICY": "policy",
    "STATE": "state",
    "LEADER": "leader",
    "TYPE": "type",
    "LOST": "messages_lost",
    "DELAYED": "messages_delayed",
    "HELD BY": "held_by",
}
_KEY_COLUMNS = {
    "KEY": "key",
    "SINCE": "since",
    "STATE": "state",
    "RETURNS": "returns",
    "WAITING": "messages_waiting",
    "CONSUMER": "holder.consumer_tag",
    "CONNECTION": "holder.connection",
    "MESSAGE": "message_id",
}
_BACKLOG_COLUMNS = {
    "KEY": "key",
    "WAITING": "messages_waiting",
    "UNACKED": "messages_unacknowledged",
    "OLDEST": "oldest",
    "HELD BY": "held_by",
}
_PAUSE_COMMAND = make_change_command("PUT", "queues/{scope}/{queue}/pause", "queue {queue} paused")
_RESUME_COMMAND = make_change_command("DELETE", "queues/{scope}/{queue}/pause", "queue {queue} resumed")
_KEPT_BY_PURGE = {
    "messages_delayed": "delayed",
    "messages_unacknowledged": "unacked",
    "messages_dlx": "outgoing",
}
MOVE_CONTINUES_NOTE = "the move goes on: `warren nodes` shows it, and --cancel ends it"


def add_queues(commands: Commands) -> None:
    group = add_group(
        commands, "queues", _COLUMNS, "list queues, or change them", "--vhost /", has_vhost=True
    )
    declare = add_command(
        group, "declare", _declare, "declare a queue", "orders --argument x-max-length=1000", has_vhost=True
    )
    declare.add_argument("queue", help="name of the queue")
    declare.add_argument(
        "--transient",
        action="store_true",
        help="declare it as not durable; it survives a restart all the same",
    )
    declare.add_argument("--auto-delete", action="store_true", help="delete it after its last consumer")
    add_name_value_pairs(declare, "--argument", "argument of the queue, such as x-message-ttl=60000")
    change_ = add_command(
        group, "change", _change, "change arguments of a running queue",
        "orders x-max-length=1000 --dry-run", of="queue",
    )  # fmt: skip
    add_name_value_pairs(change_, "arguments", "such as x-max-length=1000; null restores the declared value")
    add_dry_run(change_)
    show_ = add_command(
        group, "show", _show, "show the state and the settings of a queue", "orders", of="queue"
    )
    show_.add_argument("--all", action="store_true", help="print every field, as into a pipe")
    add_json(show_)
    _add_keys_command(group)
    delete = add_command(
        group, "delete", _delete, "delete a queue with its messages", "orders --if-empty", of="queue"
    )
    delete.add_argument(
        "--if-empty",
        action="store_true",
        help="only if it has no ready, unacked, delayed or outgoing message",
    )
    delete.add_argument("--if-unused", action="store_true", help="only if it has no consumer")
    pause = "pause delivery from a queue; its consumers stay connected"
    add_command(group, "pause", _PAUSE_COMMAND, pause, "orders", of="queue")
    add_command(group, "resume", _RESUME_COMMAND, "resume delivery from a paused queue", "orders", of="queue")
    add_move(group)
    add_forget_ids(group)
    for parent in (group, commands):
        text = "remove all ready messages of a queue, and its waiting dead letters"
        add_command(parent, "purge", _purge, text, "orders", of="queue")


def _add_keys_command(group: Commands) -> None:
    text = "list whose messages wait: by the keys of a fair or ordered queue, or by any header"
    keys = add_command(group, "keys", _list_keys, text, "orders --by header:customer", of="queue")
    keys.add_argument(
        "--by",
        metavar="KEY",
        help="sample the ready messages of any queue by header:NAME, routing-key, exchange, "
        "or a property such as app-id, user-id or type",
    )
    keys.add_argument(
        "--sample", type=count, metavar="N", help="with --by: how many messages, up to 10000 (default: 1000)"
    )
    keys.add_argument("--count", type=count, default=50, help="how many, up to 500 (default: 50)")
    keys.add_argument("--key", help="only this key")
    keys.add_argument(
        "--backlog", action="store_true", help="the largest keys, if a fair queue is also ordered"
    )
    add_json(keys)


def _declare(api: ApiClient, options: argparse.Namespace) -> None:
    body = {
        "durable": not options.transient,
        "auto_delete": options.auto_delete,
        "arguments": dict(options.argument),
    }
    is_new = api.put("queues", options.vhost or "/", options.queue, body=body)
    print_line(f"queue {options.queue} {'declared' if is_new else 'was there already'}")
    print_meanings({name: value for name, value in options.argument if name.startswith("x-")})


def _change(api: ApiClient, options: argparse.Namespace) -> None:
    path, body = ("queues", options.vhost or "/", options.queue), {"arguments": dict(options.arguments)}
    apply_or_preview(api, options, "PATCH", *path, body=body, done=f"queue {options.queue} changed")


def _list_keys(api: ApiClient, options: argparse.Namespace) -> None:
    if options.by is not None and options.key is not None:
        raise ConfigError("--key does not go with --by: to find the messages of one key, use warren browse")
    if options.by is not None:
        show_sample(api, options)
    elif options.sample is not None:
        raise ConfigError("--sample needs --by, such as --by header:customer")
    else:
        _list_ordering_keys(api, options)


def _list_ordering_keys(api: ApiClient, options: argparse.Namespace) -> None:
    path = ("queues", options.vhost or "/", options.queue)
    query = without_unset({"key": options.key, "view": "backlog" if options.backlog else None})
    keys = api.get(*path, "keys", count=str(options.count), **query)
    queue = {} if options.json or (keys and "since_ms" in keys[0]) else api.get(*path)
    if "fairness" not in queue or ("order" in queue and not options.backlog):
        show(options, keys, _KEY_COLUMNS, of="busy keys", derived=_busy_since_column)
        return
    show(options, keys, _BACKLOG_COLUMNS, of="keys with messages", derived=_oldest_age_column)
    if left := queue["fairness"]["messages_unindexed"]:
        why = (
            "their keys are being read"
            if queue["fairness"]["rekeying"]
            else "they are not yet indexed by key"
        )
        print_note(f"{left:,} of {queue['messages_ready']:,} ready messages are not listed: {why}")


def _busy_since_column(key: Item) -> Item:
    return {"since": format_local_time(key["since_ms"])}


def _oldest_age_column(key: Item) -> Item:
    return {} if key["oldest_age_ms"] is None else {"oldest": format_span(key["oldest_age_ms"] // 1000)}


def _show(api: ApiClient, options: argparse.Namespace) -> None:
    queue = api.get("queues", options.vhost or "/", options.queue)
    if options.json or options.all or not sys.stdout.isatty():
        (show_json if options.json else show_item)(queue)
        print_warnings(describe_ignored_arguments(queue))
        return
    print(summarize_queue(queue), flush=True)


def _delete(api: ApiClient, options: argparse.Namespace) -> None:
    conditions = {"if-empty": options.if_empty, "if-unused": options.if_unused}
    query = {name: "true" for name, is_set in conditions.items() if is_set}
    answer = api.delete("queues", options.vhost or "/", options.queue, **query, count="true")
    lost = f", with {format_count(answer['removed'], 'message')}" if answer and answer["removed"] else ""
    print_line(f"queue {options.queue} deleted{lost}")


def _purge(api: ApiClient, options: argparse.Namespace) -> None:
    path = ("queues", options.vhost or "/", options.queue)
    answer = api.delete(*path, "contents", count="true")
    if answer is None:  # RabbitMQ does not count
        print_line(f"the ready messages of queue {options.queue} are purged")
        return
    text = f"{format_count(answer['removed'], 'message')} purged from queue {options.queue}"
    queue = api.get(*path, columns=",".join(_KEPT_BY_PURGE))
    if kept := [f"{queue[field]:,} {state}" for field, state in _KEPT_BY_PURGE.items() if queue.get(field)]:
        text += f"; it still has {', '.join(kept)}"
    print_line(text)


def add_move(queues: Commands) -> None:
    """`warren queues move`: move a queue to another shard, and wait for it."""
    parser = add_command(
        queues, "move", _move, "move a queue or a stream to another shard, with its messages",
        "orders --with invoices", of="queue",
    )  # fmt: skip
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--to-shard", type=count, metavar="N", help="to this shard (default: one with room)")
    add_name_completer(
        where.add_argument("--with", dest="beside", metavar="QUEUE", help="to the shard of this queue"),
        "queues",
    )
    where.add_argument("--cancel", action="store_true", help="end its move, and leave it where it is")
    parser.add_argument("--no-wait", action="store_true", help="return once the move has begun")


def _move(api: ApiClient, options: argparse.Namespace) -> None:
    path, name = ("queues", options.vhost or "/", options.queue, "move"), f"queue {options.queue}"
    if options.cancel:
        api.delete(*path)
        print_line(f"the move of {name} is cancelled")
        return
    state = api.post(*path, body={"shard": options.to_shard, "with": options.beside})
    if (move := state["move"]) is not None:
        print_line(f"{name} is moving from shard {move['from_shard']} to shard {move['to_shard']}")
        if options.no_wait:
            return
        state = _wait(api, path, state)
        if state["shard"] != move["to_shard"]:
            raise RequestError(f"{name} is in shard {state['shard']}: {_why_move_ended(move, state)}")
    print_line(f"{name} is in shard {state['shard']}")


def _wait(api: ApiClient, path: tuple[str, ...], begun: Item) -> Item:
    """Returns the first answer without a move to the same shard."""
    try:
        with ProgressLine() as line:
            for state in chain([begun], api.poll(*path, report=line.note)):
                if state["move"] is None or state["move"]["to_shard"] != begun["move"]["to_shard"]:
                    break
                line.update(describe_progress(state["move"]))
    except KeyboardInterrupt:
        print_note(MOVE_CONTINUES_NOTE)
        raise
    except Unavailable as error:
        raise RequestError(f"{error}; {MOVE_CONTINUES_NOTE}") from None
    return dict(state)


def _why_move_ended(move: Item, state: Item) -> str:
    if state["given_up"] and state["given_up"]["since_ms"] == move["since_ms"]:
        return f"its move was given up, because {state['given_up']['cause']}"
    if state["move"] or state["shard"] != move["from_shard"]:
        return "another move has replaced this one"
    return "its move was cancelled: see `warren audit` and `warren logs`"
