"""`warren status`: fetches /status from a node, and prints it as a summary, as tables or as JSON."""

import json
import sys
from collections.abc import Mapping
from typing import cast

from node.cli.api_client import URL_VARIABLE, ApiClient, locate
from node.cli.arguments import Commands, add_cluster_options
from node.cli.contexts import Context
from node.cli.http_client import Request, RequestError, Target, Unavailable, send_request
from node.cli.waiting import send_and_wait
lazy from node.cli.status_summary import summarize_status
lazy from node.cli.status_tables import render, render_for_terminal

TIMEOUT_S = 10.0

Json = Mapping[str, "str | int | float | bool | list[Json] | None"]


def add_status(commands: Commands) -> None:
    parser = commands.add_parser(
        "status", help="show what is wrong, the nodes and the queues", allow_abbrev=False
    )
    parser.description = "Show the cluster as one node sees it."
    add_cluster_options(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.add_argument("--all", action="store_true", help="print all tables, as into a pipe")
    parser.set_defaults(
        run=lambda options: run_status(options.url, as_json=options.json, has_all=options.all)
    )


def run_status(url: str | Context | None, *, as_json: bool, has_all: bool) -> int:
    """Print the status as one node sees it. `url`: see `locate`."""
    given, is_summary = locate(url), sys.stdout.isatty() and not (as_json or has_all)
    path = "/status?peer_alarms=true" if sys.stdout.isatty() and not as_json else "/status"
    try:
        status = fetch(given or ApiClient(None).target, path, timeout_s=TIMEOUT_S, is_patient=True)
    except Unavailable as error:
        if given:
            raise
        raise Unavailable(f"{error}; to ask another node, give --url or set {URL_VARIABLE}") from error
    print(json.dumps(status, indent=2) if as_json else _format(status, is_summary=is_summary), flush=True)
    return 0


def _format(status: Json, *, is_summary: bool) -> str:
    if is_summary:
        return summarize_status(status)
    return render_for_terminal(status) if sys.stdout.isatty() else render(status)


def fetch(url: str | Target, path: str, *, timeout_s: float, is_patient: bool = False) -> Json:
    """Get JSON from a node. Raises ConfigError, RequestError."""
    target = Target.parse(url, "--url") if isinstance(url, str) else url
    send = send_and_wait if is_patient else send_request
    response = send(target, Request("GET", path), timeout_s=timeout_s)
    if response.status >= 300:
        problem = f"{target.where}{path}: {response.status} {_excerpt(response.body)}"
        if response.status == 401:
            # A node that still waits for its cluster has no users, and refuses the right password too.
            probe = send_request(target, Request("GET", "/health/ready?standbyok=true"), timeout_s=timeout_s)
            if probe.status == 503:
                problem += f"; the node is not ready, and may not know the users yet: {_excerpt(probe.body)}"
        raise RequestError(problem)
    try:
        return cast("Json", json.loads(response.body))
    except ValueError as error:
        raise RequestError(f"no node answers at {target.where}: {error}") from error


def _excerpt(body: bytes) -> str:
    return body[:200].decode("utf-8", "replace").strip()
