"""Renders the generated parts of docs/reference/ as Markdown."""

import argparse
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, get_args

from prometheus_client.parser import text_string_to_metric_families
from pydantic.fields import FieldInfo

from node.config.sections import settings_by_section
from node.config.settings import SECRETS, Config
from node.management.metrics.links import LINK_LABELS

UNIVERSAL_OPTIONS = ("--help", "--url", "--context")
COMMON_OPTIONS = ("--vhost", "--json", "--columns")
"""The introduction of the page explains these once."""
LIST_PARAMETERS = {
    "columns",
    "page",
    "page_size",
    "name",
    "use_regex",
    "search",
    "sort",
    "sort_reverse",
    "format",
}
"""Likewise."""
TAGS = ("management", "policymaker", "monitoring", "standby", "administrator")


def configuration() -> Iterator[str]:
    for title, names in settings_by_section().items():
        yield from ("", f"## {title}", "", *_header("setting", "default", "range", "meaning"))
        for name in names:
            field = Config.model_fields[name]
            yield _row(f"`{name}`", _value(name, field.default), _range(name, field), field.description or "")
            if name in SECRETS:
                yield _row(f"`{name}_file`", "", "", f"file that holds `{name}`")


def _value(name: str, value: object) -> str:
    if value in (None, "", (), {}):
        return ""
    if "_bytes_" in name and isinstance(value, int):
        for unit, size in (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)):
            if value and value % size == 0:
                return f"`{value // size}{unit}`"
    if type(value) is tuple:
        value = ",".join(value)
    return f"`{str(value).lower() if isinstance(value, bool) else value}`"


def _range(name: str, field: FieldInfo) -> str:
    words = {"ge": "from", "le": "to"}
    bounds = [
        f"{word} {_value(name, getattr(limit, side))}"
        for limit in field.metadata
        for side, word in words.items()
        if hasattr(limit, side)
    ]
    choices = [f"`{choice}`" for choice in get_args(field.annotation) if isinstance(choice, str)]
    return " ".join(bounds) or ", ".join(choices)


def cli(parser: argparse.ArgumentParser, words: str = "warren") -> Iterator[str]:
    """A section for each command below `parser`."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for word, command in action.choices.items():
                if word != "list":  # a group without a command does the same
                    yield from _command(command, f"{words} {word}")
                    yield from cli(command, f"{words} {word}")


def _command(parser: argparse.ArgumentParser, words: str) -> Iterator[str]:
    common = [option for option in COMMON_OPTIONS if option in parser._option_string_actions]
    description = _one_line(parser.description or "") + (f" Takes {_names(common)}." if common else "")
    yield from ("", f"{'#' * len(words.split())} {words}", "", description)
    if (parser.epilog or "").startswith("example"):
        yield from ("", *(f"    {line.strip()}" for line in parser.epilog.splitlines()[1:]))
    rows = [
        _row(f"`{_usage(action)}`", _one_line((action.help or "") % vars(action)))
        for action in parser._actions
        if not isinstance(action, argparse._SubParsersAction)
        and action.help != argparse.SUPPRESS
        and not action.dest.startswith("setting_")  # they have their own page
        and set(action.option_strings).isdisjoint(UNIVERSAL_OPTIONS + COMMON_OPTIONS)
    ]
    if rows:
        yield from ("", *_header("argument", "meaning"), *rows)


def _usage(action: argparse.Action) -> str:
    choices = ",".join(map(str, action.choices or ()))
    value = f"{{{choices}}}" if choices else str(action.metavar or action.dest.upper())
    if action.option_strings:
        return action.option_strings[0] + ("" if action.nargs == 0 else f" {value}")
    return {"?": f"[{value}]", "*": f"[{value} ...]", "+": f"{value} ..."}.get(str(action.nargs), value)


def http_api(openapi: Mapping[str, Any]) -> Iterator[str]:
    """A table for each first segment of the paths."""
    sections: dict[str, list[str]] = {}
    for path, resource in sorted(openapi["paths"].items()):
        summary = resource.get("summary", "")
        for method, operation in resource.items():
            if isinstance(operation, dict) and not operation.get("deprecated"):
                row = _operation(f"`{method.upper()} {path}`", summary, operation)
                sections.setdefault(path.split("/")[1], []).append(row)
                summary = ""  # only in the first row of a path
    for section, rows in sections.items():
        yield from ("", f"## {section}", "", *_header("request", "meaning", "tag", "parameters"), *rows)


def _operation(request: str, summary: str, operation: Mapping[str, Any]) -> str:
    text, _, allowed = operation["description"].rpartition("\n\n")
    tags = [tag for tag in TAGS if tag in allowed]
    query = [parameter["name"] for parameter in operation["parameters"]]
    is_list = set(query) >= LIST_PARAMETERS
    query = [name for name in query if name not in (LIST_PARAMETERS if is_list else {"columns"})]
    contents = operation.get("requestBody", {}).get("content", {}).values()
    body = dict.fromkeys(key for content in contents for key in content["schema"].get("properties", ()))
    parameters = ["list"] * is_list
    parameters += [
        f"{place}: {_names(names)}" for place, names in (("query", query), ("body", body)) if names
    ]
    return _row(request, f"{summary} {text}".strip(), tags[0], "; ".join(parameters))


def metrics(scrapes: Mapping[str, str]) -> Iterator[str]:
    """A table for each path, with the metrics that no earlier path has in the same form."""
    listed: set[str] = set()
    for path, text in scrapes.items():
        rows = {}
        for family in text_string_to_metric_families(text):
            name = f"{family.name}_total" if family.type == "counter" else family.name
            labels = {label for sample in family.samples for label in sample.labels} - {"le"}
            if name == "warren_alarm":  # a healthy node has no sample of it
                labels = {"alarm"}
            elif name.startswith("warren_link_"):  # and one without links has none of these
                labels = {*LINK_LABELS, *["state"] * name.endswith("_state")}
            elif (
                name.startswith("warren_stream_")
                or name.endswith("_max_offset_lag")
                or (path != "/metrics" and "_queue_" in name and not family.samples)
            ):
                labels = {"vhost", "queue", *["reader"] * name.startswith("warren_stream_reader_")}
            rows[name] = _row(f"`{name}`", family.type, _names(sorted(labels)), family.documentation)
        yield from ("", f"## {path}", "", *_header("metric", "type", "labels", "meaning"))
        yield from sorted(set(rows.values()) - listed, key=lambda row: ("`warren_" not in row, row))
        listed.update(rows.values())


def _names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _one_line(text: str) -> str:
    return re.sub(r"\s+", " ", text).strip()


def _header(*titles: str) -> tuple[str, str]:
    return _row(*titles), "|---" * len(titles) + "|"


def _row(*cells: str) -> str:
    return "|" + "|".join(f" {_escaped(cell)} " if cell else " " for cell in cells) + "|"


def _escaped(cell: str) -> str:
    """Markdown's characters stand for themselves. No bar can be in code: GitHub needs its escape, the site shows it."""
    pieces = cell.split("`")
    assert not any("|" in code for code in pieces[1::2]), cell
    pieces[::2] = [re.sub(r"[|*{]", r"\\\g<0>", text).replace("<", "&lt;") for text in pieces[::2]]
    return "`".join(pieces)
