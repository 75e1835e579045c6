"""Management only reads what the view of its node hands out. See docs/internals/management.md.

An import contract keeps it from naming the core and its parts. But sessions and state machines keep their own types,
so they lead there without an import, and the type checker lets anybody change them.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

MANAGEMENT = Path(__file__).parents[2] / "node" / "management"
ACTING = ("actions.py", "administration.py")

WAY_INTO_CORE = re.compile(r"(\.(context|frontend|loops|raft)|core\.host|session\.node\.\w+)$")
PRIVATE_OF_VIEW = re.compile(r"\b_?(view|cluster|health|actions|changes)(\.\w+)*\._[a-z]\w*$")
LIVE_STATE = re.compile(
    r"\b_?(view|host|loops|context|membership|detector|metadata|topology|machine|session|consumer|counters)\."
)
MUTATOR = re.compile(
    r"(apply|restore|origin_gone)(_in_steps)?|take_\w+|adopt|checkpoint|rolled_back|submit|tick|close"
    r"|add|append|clear|discard|extend|pop|remove|setdefault|update"
)


def violations(source: str, *, is_view: bool = False) -> Iterator[str]:
    """The view may reach into the core, but it may change nothing either."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Attribute | ast.Subscript):
            text = ast.unparse(node)
            is_reach = not is_view and (WAY_INTO_CORE.search(text) or PRIVATE_OF_VIEW.search(text))
            is_change = not isinstance(node.ctx, ast.Load) or MUTATOR.fullmatch(getattr(node, "attr", ""))
            if is_reach or (is_change and LIVE_STATE.search(_owner_of(node))):
                yield f"{node.lineno}: {text}"


def _owner_of(node: ast.Attribute | ast.Subscript) -> str:
    """The chain of names that leads to it, without arguments and indexes, and with a dot after each."""
    each, chain = node.value, ""
    while isinstance(each, ast.Attribute | ast.Subscript | ast.Call):
        chain = f"{each.attr}.{chain}" if isinstance(each, ast.Attribute) else chain
        each = each.func if isinstance(each, ast.Call) else each.value
    return f"{getattr(each, 'id', '')}.{chain}"


def test_management_neither_passes_the_view_nor_changes_what_it_shows() -> None:
    files = {str(file.relative_to(MANAGEMENT)): file for file in MANAGEMENT.rglob("*.py")}
    assert files.keys() > set(ACTING)
    assert not [
        f"{name}:{found}"
        for name, file in files.items()
        if name not in ACTING
        for found in violations(file.read_text(), is_view=name.startswith("view/"))
    ], "add a question to NodeView, or an action to NodeActions"


@pytest.mark.parametrize(
    "line",
    ["request.view._core", "each.writer.session.context.taps", "session.node.place", "core.host.peers"],
)
def test_only_the_view_may_reach_into_the_core(line: str) -> None:
    assert any(violations(line))
    assert not any(violations(line, is_view=True))


@pytest.mark.parametrize(
    "line",
    [
        "request.metadata.version = 3",
        "del view.metadata.moves.plans[uid]",
        "self._view.shards[1].apply(meta, data, 0)",
        "view.clients.sessions()[0].close()",
        "self._core.loops.moves.transfers.sent_bytes += 1",
    ],
)
def test_not_even_the_view_may_change_anything(line: str) -> None:
    assert any(violations(line, is_view=True))
