"""Words for what the API says of a queue's settings, and of the effects of a change to them."""

import json
from collections.abc import Iterator, Sequence
from typing import Any, Final

from node.cli.output import Item, format_count, print_note
from node.cli.same_cluster import SameCluster
lazy from node.broker.quantities import spell_milliseconds

NAMES_MAX: Final = 5
LINES_MAX: Final = 10
"""Of each kind. The API lists all."""


def describe_ignored_arguments(queue: Item) -> list[str]:
    """A sentence for each argument of a queue that does nothing. RabbitMQ names none."""
    return [
        f"the argument {each['name']} has no effect: {each['reason']}"
        for each in queue.get("ignored_arguments", ())
    ]


def print_effects(outcome: Item, cluster: SameCluster, *, is_preview: bool) -> None:
    """Which settings change where, and what overrides the rest. RabbitMQ tells neither."""
    if "changed" in outcome and not outcome["changed"]:
        why = "" if outcome["matched"] else ": it matches no queue or exchange"
        print_note(f"no setting in force {'would change' if is_preview else 'has changed'}{why}")
    for line in describe_effects(outcome, cluster, is_preview=is_preview):
        print_note(line)


def describe_effects(outcome: Item, cluster: SameCluster, *, is_preview: bool) -> Iterator[str]:
    changed, overridden = outcome.get("changed", ()), outcome.get("overridden", ())
    verb = "would change" if is_preview else "changed"
    for change in changed[:LINES_MAX]:
        settings = [
            f"{each['key']} {_shown(each['key'], each['before'])} -> {_shown(each['key'], each['after'])}"
            for each in change["settings"]
        ]
        yield f"{verb} {_subject(change)}: {', '.join(settings)}"
    if rest := sum(len(each["names"]) for each in changed[LINES_MAX:]):
        yield f"{verb} {rest:,} more, in other ways"
    for override in overridden[:LINES_MAX]:
        yield f"warning: {_subject(override)}: {override['reason']}"
        if override["remedy"]:
            commands = " && ".join(map(cluster.command, override["commands"]))
            yield f"{override['remedy']}: {commands}" if commands else override["remedy"]
    if rest := len(overridden[LINES_MAX:]):
        yield f"warning: {format_count(rest, 'more setting')} not in force"


def describe_warnings(outcome: Item) -> Iterator[str]:
    """What a change has dropped or switched off. Each effect is among the first."""
    warnings = outcome.get("warnings", ())
    first = {each["effect"]: at for at, each in reversed(list(enumerate(warnings)))}
    named = list(dict.fromkeys([*sorted(first.values()), *range(min(len(warnings), LINES_MAX))]))[:LINES_MAX]
    for each in (warnings[at] for at in named):
        yield f"{each['kind']} {each['name']!r} in the virtual host {each['vhost']!r}: {each['reason']}"
    if rest := len(warnings) - len(named):
        yield f"and {rest:,} more; a dry run before a change lists all"


def _subject(group: Item) -> str:
    """Such as "queue 'a'", or "7 queues ('a', 'b', ...)"."""
    names: Sequence[str] = group["names"]
    listed = ", ".join([*map(repr, names[:NAMES_MAX]), *["..."] * (len(names) > NAMES_MAX)])
    text = (
        f"{group['kind']} {listed}"
        if len(names) == 1
        else f"{format_count(len(names), group['kind'])} ({listed})"
    )
    return text if group["vhost"] == "/" else f"{text} in the virtual host {group['vhost']!r}"


def _shown(key: str, value: Any) -> str:
    if words := spell_milliseconds(key, value):
        return words
    return "none" if value is None else value if isinstance(value, str) and value else json.dumps(value)
