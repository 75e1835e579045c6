"""`warren queues forget-ids`, `warren streams forget-offsets` and `forget-publishers`, which free memory."""

import argparse
from functools import partial

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_name_completer
from node.cli.output import format_count, print_line
from node.cli.times import TIME_HELP, parse_time_ms


def add_forget_ids(queues: Commands) -> None:
    text = "forget the x-dedup-ids that queues remember"
    run = partial(_forget, "dedup-ids", "id")
    _add_scope(add_command(queues, "forget-ids", run, text, "orders", has_vhost=True), "queue")


def add_forget_names(streams: Commands) -> None:
    for word, resource, noun, text in (
        ("forget-offsets", "stored-offsets", "stored offset", "forget the offsets of readers that have left"),
        ("forget-publishers", "publisher-names", "name", "forget the names of publishers that have left"),
    ):
        example = "--all --before 7d"
        parser = add_command(streams, word, partial(_forget, resource, noun), text, example, has_vhost=True)
        _add_scope(parser, "stream")
        parser.add_argument(
            "--before",
            type=parse_time_ms,
            required=True,
            metavar="TIME",
            help=f"only those last used before this: now, {TIME_HELP}",
        )


def _add_scope(parser: argparse.ArgumentParser, kind: str) -> None:
    scope = parser.add_mutually_exclusive_group(required=True)
    add_name_completer(
        scope.add_argument("name", nargs="?", metavar=kind, help=f"name of the {kind}"), "queues"
    )
    scope.add_argument("--all", action="store_true", help=f"all {kind}s of the cluster, or of --vhost")


def _forget(resource: str, noun: str, api: ApiClient, options: argparse.Namespace) -> None:
    path = [options.vhost or "/", options.name] if not options.all else [options.vhost] * bool(options.vhost)
    query = {"before_ms": str(options.before)} if "before" in options else {}
    print_line(f"{format_count(api.delete(resource, *path, **query)['forgotten'], noun)} forgotten")
