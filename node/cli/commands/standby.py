"""`warren standby`: shows how closely a standby follows, promotes it, and clears what a switch has left."""

import argparse
import contextlib
import threading
import time
from collections.abc import Iterator

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_json, add_name_completer
from node.cli.changes import make_change_command
from node.cli.destructive import ask_confirmation
from node.cli.http_client import Conflict, RequestError, Unavailable
from node.cli.output import Item, print_line, print_note, print_paragraph, show_json, show_list
from node.cli.standby_report import format_age, format_copy_time, problems, role_line
from node.cli.times import format_local_time
from node.units import format_size

EXIT_NEEDS_ATTENTION = 3
"""An exit code. 1 means that the node could not be asked."""
PROGRESS_S = 2.0
PROMOTION_S_MAX = 86_400.0
"""The last round of a planned switch may be a whole copy."""

_FORCEABLE_ERRORS = ("primary_unreachable", "not_followed", "retired_not_promoted")
_STREAM_COLUMNS = {"VHOST": "vhost", "STREAM": "name", "NEXT_OFFSET": "next_offset"}


def add_standby(commands: Commands) -> None:
    text = "show how closely a standby follows, and switch to it"
    parser = add_command(commands, "standby", lambda *_: None, text, "status")
    _set_up_status_parser(parser)
    group = parser.add_subparsers(title="commands", metavar="COMMAND")

    text = (
        "show the role of a cluster and the age of the copy; exit with "
        f"{EXIT_NEEDS_ATTENTION} unless a standby is close"
    )
    status = add_command(group, "status", lambda *_: None, text, "--json")
    _set_up_status_parser(status)
    status.add_argument("--wait", action="store_true", help="wait until a standby has a copy that is young")

    add_command(group, "role", _print_role, "print primary, standby or retired")

    text = "retire the primary, and let this standby serve in its place"
    promote = add_command(group, "promote", _promote, text, "--wait-for-replicas")
    promote.add_argument(
        "--force",
        action="store_true",
        help="go on if the primary has not handed over within 15 s, and lose what it has confirmed since the copy",
    )
    promote.add_argument(
        "--wait-for-replicas", action="store_true", help="wait until every queue has all its replicas"
    )
    add_json(promote)

    text = "let a retired cluster serve again, after a switch was abandoned"
    unretire = add_command(group, "unretire", _unretire, text)
    unretire.add_argument("--yes", "-y", action="store_true", help="do not ask")

    run = make_change_command("DELETE", "standby/standbys/{name}", "forgot the standby {name}")
    text = "make a primary forget a standby that is gone, which ends its alarm"
    forget = add_command(group, "forget", run, text, "west")
    add_name_completer(forget.add_argument("name", help="as `warren standby status` shows it"), "standbys")


def _set_up_status_parser(parser: argparse.ArgumentParser) -> None:
    add_json(parser)
    parser.set_defaults(run=_status, wait=False)


def _status(options: argparse.Namespace) -> int:
    api = ApiClient(options.url)
    site = _await_copy(api) if options.wait else api.get("standby")
    if options.json:
        show_json(site)
    else:
        for label, text in _status_rows(site):
            print_paragraph(f"{label:<10}{text}", indent=10)
    return EXIT_NEEDS_ATTENTION if problems(site) else 0


def _await_copy(api: ApiClient) -> Item:
    """A standby that has stopped following needs an operator, so the wait ends there too."""
    site: Item
    progress = _WaitDisplay()
    for site in api.poll("standby", report=progress.show):
        following = site.get("following") or {}
        if not problems(site) or following.get("state") == "stopped":
            break
        progress.show(f"waiting: {'; '.join(filter(None, [role_line(site), following.get('error')]))}")
    return site


def _status_rows(site: Item) -> Iterator[tuple[str, str]]:
    yield "role", role_line(site)
    if following := site.get("following"):
        yield "state", f"{following['state']}, as {following['name']}, on the node {following['node']}"
        if following["instant_ms"] is not None and following["state"] == "copying":
            yield "new copy", format_size(following["copied_bytes"])
        if following["error"]:
            yield "error", following["error"]
    if predecessor := site["predecessor"]:
        kind = "planned" if predecessor["is_planned"] else "forced"
        yield "promoted", f"by a {kind} switch, with a copy of {format_local_time(predecessor['instant_ms'])}"
    if site["role"] == "primary" and not site["has_replicas"]:
        yield "replicas", _describe_replicas(site)
    for text in problems(site):
        yield "problem", text


def _describe_replicas(site: Item) -> str:
    replicas = site["replicas"]
    return f"{replicas['groups_complete']} of {replicas['groups']} groups have all their replicas"


def _print_role(api: ApiClient, _options: argparse.Namespace) -> None:
    print_line(api.get("standby")["role"])


def _promote(api: ApiClient, options: argparse.Namespace) -> None:
    # With --json, the answer is all that a pipe gets.
    say = print_note if options.json else print_line
    if (site := api.get("standby"))["role"] == "standby":
        say(f"promoting the {role_line(site)}")
    promotion = _request_promotion(api, options)
    # Before the wait, which may fail: a second command would not list the streams again.
    if options.json:
        show_json(promotion)
    else:
        _show_promotion(promotion)
    site = _await_service(api)
    say("this cluster serves now: move DNS names and load balancers to it, unless clients know both sites")
    if options.wait_for_replicas:
        site = _await_replicas(api)
    if site["has_replicas"]:
        say("every group has all its replicas")
    else:
        say(
            f"{_describe_replicas(site)}; the others may have their only copy on {promotion.get('node', 'one node')}: "
            "`warren standby promote --wait-for-replicas` waits for them"
        )


def _request_promotion(api: ApiClient, options: argparse.Namespace) -> Item:
    try:
        with _showing_progress(api):
            patient = ApiClient(options.url, timeout_s=PROMOTION_S_MAX)
            promotion: Item = patient.post("standby", "promotion", body={"force": options.force})
    except Conflict as refusal:
        answer = refusal.answer
        if answer.get("error") in _FORCEABLE_ERRORS and answer.get("instant_ms") is not None:
            print_note(
                f"the copy is of {format_copy_time(answer)}: "
                "--force promotes it, without what the primary has confirmed since"
            )
        raise
    except Unavailable as error:
        raise RequestError(f"{error}; the promotion may go on: run the same command again") from error
    except KeyboardInterrupt:
        print_note("interrupted: the promotion may go on; `warren standby status` shows it")
        raise
    return promotion


@contextlib.contextmanager
def _showing_progress(api: ApiClient) -> Iterator[None]:
    """A promotion is one request, so another one asks how far it has come."""
    ended, began_s = threading.Event(), time.monotonic()

    def show() -> None:
        while not ended.wait(PROGRESS_S):
            with contextlib.suppress(RequestError):  # the promotion's own request reports it
                following = api.get("standby").get("following")
                if following and not ended.is_set():
                    copied = following["copied_bytes"]
                    step = (
                        f"{format_size(copied)} of a round received" if copied else "waiting for the primary"
                    )
                    print_note(f"after {time.monotonic() - began_s:.0f} s: {step}")

    threading.Thread(target=show, daemon=True).start()
    try:
        yield
    finally:
        ended.set()


def _show_promotion(promotion: Item) -> None:
    predecessor = promotion["predecessor"]
    if predecessor["is_planned"]:
        print_line(
            "planned switch: the primary was retired first, and nothing is lost "
            "but the queues that end with their clients"
        )
    else:
        age = f", {format_age(promotion['age_ms'])} ago" if promotion["age_ms"] else ""
        print_line(
            f"forced switch: this is the primary as of {format_local_time(predecessor['instant_ms'])}{age}"
        )
        print_line("what it confirmed later is missing here, and what was acked later is delivered again")
    if promotion["streams"]:
        print_line("streams lack what they had from these offsets on, and go on at much higher ones")
        show_list(promotion["streams"], _STREAM_COLUMNS, of="streams")
    for note in promotion["notes"]:
        print_line(note)


def _await_service(api: ApiClient) -> Item:
    """The node does not answer while it opens its store, which is no news."""
    site: Item
    progress = _WaitDisplay()
    try:
        for site in api.poll("standby", report=lambda _: None):
            if site["role"] != "standby":
                break
            progress.show("waiting for this node to join the promoted cluster")
    except Unavailable as error:
        raise RequestError(f"the standby is promoted, but this node does not serve yet: {error}") from error
    return site


def _await_replicas(api: ApiClient) -> Item:
    site: Item
    progress = _WaitDisplay()
    for site in api.poll("standby", report=progress.show):
        if site["has_replicas"]:
            break
        if site["role"] != "primary":
            raise RequestError(f"the cluster is no primary any more, but {role_line(site)}")
        progress.show(_describe_replicas(site))
    return site


def _unretire(api: ApiClient, options: argparse.Namespace) -> None:
    site = api.get("standby")
    if site["role"] == "standby":
        raise RequestError("this cluster is a standby: `warren standby promote` lets it serve")
    if (retirement := site["retirement"]) is None:
        print_line("this cluster is not retired")
        return
    successor = retirement["successor"]
    known = f"{successor} has been promoted. If it still" if retirement["is_forced"] else f"If {successor}"
    print_line(f"{known} serves, there will be two primaries, and their messages cannot be merged.")
    if not options.yes and not ask_confirmation(api, "Let this cluster serve again?"):
        raise RequestError("nothing was changed: answer yes, or use --yes")
    api.delete("standby", "retirement")
    print_line("this cluster serves again")


class _WaitDisplay:
    """Shows the state of a wait now and then, and nothing of a short one."""

    def __init__(self) -> None:
        self._shown_s, self._text = time.monotonic(), ""

    def show(self, text: str) -> None:
        if text != self._text and time.monotonic() - self._shown_s >= PROGRESS_S:
            self._shown_s, self._text = time.monotonic(), text
            print_note(text)
