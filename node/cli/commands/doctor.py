"""`warren doctor`: checks a running cluster against the production checklist."""

import argparse
import shutil
import sys
import textwrap
from collections import defaultdict

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_json
from node.cli.http_client import RequestError
from node.cli.output import Item, format_count, print_line, printable, show_json
from node.cli.same_cluster import SameCluster

WIDTH_MAX = 110


def add_doctor(commands: Commands) -> None:
    parser = add_command(commands, "doctor", _doctor, "check the cluster against the production checklist")
    outcome = "It changes nothing, and exits with 1 if it finds something or cannot check an item."
    parser.description = f"{parser.description}\n{outcome}"
    add_json(parser)


def _doctor(api: ApiClient, options: argparse.Namespace) -> None:
    report = api.get("doctor")
    if options.json:
        show_json(report)
    else:
        _print_report(report, api.same_cluster)
    if report["findings"]:
        raise RequestError(format_count(len(report["findings"]), "finding"))
    if unchecked := {each["item"] for each in report["unchecked"]}:
        count, reason = format_count(len(unchecked), "item"), report["unchecked"][0]["reason"]
        raise RequestError(f"{count} could not be checked fully: {reason}")


def _print_report(report: Item, cluster: SameCluster) -> None:
    _print_findings(report["findings"], cluster)
    if not report["findings"]:
        print_line("Nothing was found" + " in what could be checked" * bool(report["unchecked"]) + ".")
        print_line("")
    items_by_reason = defaultdict(list)
    for each in report["unchecked"]:
        items_by_reason[each["reason"]].append(each["item"])
    for reason, items in items_by_reason.items():
        _print_wrapped(f"Not fully checked ({reason}): {', '.join(items)}")
    if report["passed"]:
        _print_wrapped(f"Passed: {', '.join(report['passed'])}")
    print_line("Not checked. No node can know these, so check them yourself:")
    for each in report["unknown"]:
        _print_wrapped(f"{each['item']}: {each['text']}", indent="  ")


def _print_findings(findings: list[Item], cluster: SameCluster) -> None:
    """Several findings can end by the same commands, which are printed once."""
    item_by_command: dict[str, str] = {}
    for each in findings:
        _print_wrapped(f"{each['item']}: {each['problem']}")
        _print_wrapped(each["remedy"], indent="  ")
        if earlier := [item_by_command[line] for line in each["commands"] if line in item_by_command]:
            share = "this" if len(earlier) == len(each["commands"]) else "a part of this"
            print_line(f"    (the commands under {earlier[0]} do {share} too)")
        for command in each["commands"]:
            if command not in item_by_command:
                item_by_command[command] = each["item"]
                print_line(f"    {cluster.command(command)}")
        print_line("")
    if cluster.options and any("`warren " in each["remedy"] for each in findings):
        _print_wrapped(f"To run a command that a sentence names on this cluster, add {cluster.options}")
        print_line("")


def _print_wrapped(text: str, indent: str = "") -> None:
    """A pipe gets one line."""
    width = min(shutil.get_terminal_size().columns, WIDTH_MAX) if sys.stdout.isatty() else sys.maxsize
    lines = textwrap.wrap(
        printable(text), width, initial_indent=indent, subsequent_indent="  ", break_on_hyphens=False
    )
    print("\n".join(lines), flush=True)
