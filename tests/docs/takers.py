"""Which tests take which blocks of the manual, read from the source of the tests.

A test takes a block if a call with literal arguments of one of READERS stands in the test, or in a fixture, function,
class or constant that the test uses, directly or through others.
"""

import ast
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import cache

from integration.docs import pages
from tests.docs import manual
from tests.docs.manual import ROOT, Passage

Name = tuple[str, str]
"""A module, and a name at its top level."""

READERS = {
    (reader.__module__, reader.__name__): reader
    for reader in (manual.find_block, manual.find_blocks, pages.block, pages.commands)
}


def read_sources() -> dict[str, str]:
    files = [file for folder in ("tests", "integration") for file in (ROOT / folder).rglob("*.py")]
    return {".".join(file.relative_to(ROOT).with_suffix("").parts): file.read_text() for file in files}


def find_takers(sources: Mapping[str, str]) -> dict[str, set[Name]]:
    """The place of each block that is taken, and the tests that take it. Args: sources: by the module's name."""
    importers = defaultdict(list)
    for module, source in sources.items():
        for imported in set(re.findall(r"(?m)^from (\S+) import", source)):
            importers[imported].append(module)

    def users_of(name: Name) -> Iterator[tuple[Name, ast.stmt]]:
        home, word = name
        for module in (home, *importers[home]):
            if word in sources.get(module, "") and (module == home or name in _imports(sources[module])):
                for defined, statement, used in _definitions(sources[module]):
                    if word in used:
                        yield (module, defined), statement

    def tests_using(start: Name) -> set[Name]:
        found, waiting = {start}, [start]
        while waiting:
            users = {user for user, _ in users_of(waiting.pop())} - found
            found |= users
            waiting += users
        return {(module, name) for module, name in found if ".test_" in module and name.startswith("test_")}

    takers = defaultdict(set)
    for name, reader in READERS.items():
        for user, statement in users_of(name):
            for arguments in _literal_calls(statement, reader.__name__):
                taken = reader(*arguments)
                for block in [taken] if isinstance(taken, Passage) else taken:
                    takers[block.place] |= tests_using(user)
    return {place: tests for place, tests in takers.items() if tests}


def _literal_calls(statement: ast.stmt, function: str) -> Iterator[list[object]]:
    """The arguments of each call. One whose result is indexed does not count, since it uses only a part."""
    nodes = list(ast.walk(statement))
    indexed = [node.value for node in nodes if isinstance(node, ast.Subscript)]
    for node in nodes:
        is_call = isinstance(node, ast.Call) and getattr(node.func, "id", "") == function
        if is_call and node not in indexed and not node.keywords:
            arguments = [each.value for each in node.args if isinstance(each, ast.Constant)]
            if len(arguments) == len(node.args):
                yield arguments


@cache
def _imports(source: str) -> set[Name]:
    statements = [each for each in _parse(source).body if isinstance(each, ast.ImportFrom)]
    return {(each.module, alias.name) for each in statements for alias in each.names}


@cache
def _definitions(source: str) -> list[tuple[str, ast.stmt, set[str]]]:
    """Each name at the top level, its statement, and the names and fixtures which that statement uses."""
    found = []
    for statement in _parse(source).body:
        nodes = list(ast.walk(statement))
        names = [node for node in nodes if isinstance(node, ast.Name)]
        used = {name.id for name in names if isinstance(name.ctx, ast.Load)}
        used |= {node.arg for node in nodes if isinstance(node, ast.arg)}
        if isinstance(statement, ast.FunctionDef | ast.ClassDef):
            found.append((statement.name, statement, used))
        elif isinstance(statement, ast.Assign | ast.AnnAssign):
            stored = [name.id for name in names if isinstance(name.ctx, ast.Store) and name.id != "_"]
            found += [(name, statement, used) for name in stored]
    return found


_parse = cache(ast.parse)
