"""Each reason to hold a publisher, a channel or a socket names the limit or alarm behind it, or its longest time."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from node.broker.metadata.accounts.limits import LIMIT_NAMES
from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.config.model import Config
from node.management.alarms.table import ALARMS
from node.session.flow_control.read_gate import Hold
from tests.sim.checks.waits import CAUSES, CLUSTER, OF_THE_NODE, PACED, WAITS, Wait

ROOT = Path(__file__).parents[2]
REMEDY = "say in tests/sim/checks/waits.py who asks for it, or when it ends"
EACH_WAIT = pytest.mark.parametrize("name", WAITS)
WAITING_CALL = re.compile(
    r"yield from [^\n]*\.(?:wait|sleep)\(|gate\.(?:hold|pace|notify_blocked)\(|\.defer\(due_ms|context\.gate\.notified"
)
"""A script waits, a socket is held, a client is told that it is blocked, or its confirms or credit are kept back."""


def waiting_functions(source: str) -> Iterator[str]:
    lines = source.splitlines()
    for node in ast.walk(ast.parse(source)) if WAITING_CALL.search(source) else ():
        if isinstance(node, ast.FunctionDef) and WAITING_CALL.search(
            "\n".join(lines[node.lineno : node.end_lineno])
        ):
            yield node.name


@cache
def sites() -> list[str]:
    """Each as `/path:function`."""
    return [
        f"/{file.relative_to(ROOT).with_suffix('')}:{function}"
        for package in ("connection", "session", "protocols", "control")
        for file in sorted((ROOT / "node" / package).rglob("*.py"))
        for function in waiting_functions(file.read_text())
        if package != "control" or "gate." in file.read_text()
    ]


@cache
def table(page: str, heading: str) -> dict[str, str]:
    """The last cell of each row under a heading, by its first."""
    section = (ROOT / page).read_text().partition(f"## {heading}\n")[2].partition("\n#")[0]
    rows = re.findall(r"(?m)^\| `?([^|]+?)`? \|(?:.*\|)? ([^|]+) \|$", section)
    return dict(rows[1:])


def grounds_of(wait: Wait) -> set[str]:
    """As the manual writes them. It names the alarms of the cluster's work once, below the table."""
    times = [each.time for each in wait.ends]
    return {
        *[
            f"`{each}`"
            for each in (*wait.limits, *wait.alarms, *times)
            if isinstance(each, str) and each not in CLUSTER
        ],
        *[f"{each / 1000:g} s" for each in times if isinstance(each, int)],
        *["the cluster's work"] * (CLUSTER[0] in wait.alarms),
        *["the client itself"] * wait.is_own,
    }


def grounds_in(text: str) -> set[str]:
    return set(re.findall(r"`[^`]+`|[\d.]+ s\b|the cluster's work|the client itself", text))


@pytest.mark.parametrize("reason", Hold, ids=lambda reason: reason.name)
def test_each_hold_has_a_row_and_a_cause(reason: Hold) -> None:
    assert reason in CAUSES and WAITS.keys() >= ({*PACED} if reason is Hold.PACING else {reason.name}), REMEDY


def test_each_function_that_makes_a_client_wait_has_a_row() -> None:
    named = tuple(f"/{site}" for wait in WAITS.values() for site in wait.sites.split())
    of_clients = [site for site in sites() if not any(f"/{each}" in site for each in OF_THE_NODE)]
    assert [site for site in of_clients if not site.endswith((*named, "/pending_requests:shield"))] == [], (
        REMEDY
    )
    assert [each for each in named if not any(site.endswith(each) for site in sites())] == []


@pytest.mark.parametrize(
    "line",
    [
        "yield from task.wait(signal)",
        "self._gate.hold(session, reason)",
        "resume = context.gate.pace(session)",
    ],
)
def test_a_new_wait_is_noticed(line: str) -> None:
    assert list(waiting_functions(f"def new():\n    {line}\ndef other():\n    pass")) == ["new"]


@EACH_WAIT
def test_what_a_wait_names_exists(name: str) -> None:
    wait = WAITS[name]
    assert grounds_of(wait), REMEDY
    assert set(wait.limits) <= QUEUE_ARGUMENTS.keys() | set().union(*LIMIT_NAMES.values())
    assert set(wait.alarms) <= {alarm.name for alarm in ALARMS}
    assert {end.time for end in wait.ends if isinstance(end.time, str)} <= Config.model_fields.keys()


def test_each_time_is_checked_after_each_turn_or_by_a_test() -> None:
    known = {
        name
        for file in ROOT.glob("tests/**/test_*.py")
        for name in re.findall(r"def (test_\w+)", file.read_text())
    }
    assert {
        end.kept for wait in WAITS.values() for end in wait.ends if isinstance(end.kept, str)
    } - known == set()


def test_the_table_of_the_internals_says_the_same() -> None:
    rows = table("docs/internals/protocols.md", "Flow control")
    assert {name: grounds_in(text) for name, text in rows.items()} == {
        name: grounds_of(wait) for name, wait in WAITS.items()
    }


def test_users_are_told_each_limit_and_only_true_times() -> None:
    told = grounds_in(" ".join(table("docs/reference/guarantees.md", "When a publisher waits").values()))
    assert {f"`{each}`" for wait in WAITS.values() for each in wait.limits} <= told
    assert told <= {f"`{each}`" for each in CLUSTER}.union(*map(grounds_of, WAITS.values()))
