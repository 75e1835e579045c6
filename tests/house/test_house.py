"""The rules of the house that a machine can check, on the real tree. See docs/internals/style.md."""

import ast
import builtins
import importlib.metadata
import keyword
import os
import re
import tomllib
from collections import Counter
from collections.abc import Iterator
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path
from typing import NamedTuple

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[2]
CODE = ("node", "cluster", "tests", "integration", "bench", "examples")
PRODUCT = ("node", "cluster")
FUNCTION_LINES_MAX = 60
ARCHITECTURE_LINES_MAX = 180

# Complete as the specification is, also where nothing here uses a row yet.
TABLES = ("node/protocols/amqp091/wire/methods.py", "node/broker/metadata/changes.py")

# Word: what to say instead.
BANNED = {
    r"\bFIXME\b": "an issue",
    r"\bXXX\b": "an issue",
    r"\bTODO\b": "an issue",
    r"\bmaster\b(?!-locator| hub)": "leader",  # RabbitMQ has settings of this name, and `ip link` a keyword
    r"\bslave\b": "follower",
    r"\bwhitelist\b": "allowed",
    r"\bblacklist\b": "refused",
    r"/(?<![\w.$}/-]/)(home|Users|work|tmp)/": "a path of the repository, or a temporary directory",
}
STRING_OR_COMMENT = re.compile(
    "|".join([r"#[^\n]*", *(rf"{quote}(?:[^\\]|\\.)*?{quote}" for quote in ('"' * 3, "'" * 3, '"', "'"))]),
    re.DOTALL,
)
FAR_FROM_NEXT_DEFINITION = re.compile(
    rf"(?m)^( *)(?:async )?def .*\n(?:(?!\1(?:async def|def|class) ).*\n){{{FUNCTION_LINES_MAX}}}"
)
"""A file without a match has no long function, and need not be parsed."""
DOCSTRING_OR_NOTHING = re.compile(r'(?:#.*|\s)*+(?:r?"""\s*[^"\s]|\Z)')
TEXT_SUFFIXES = (
    ".py",
    ".pyx",
    ".pyi",
    ".md",
    ".toml",
    ".yaml",
    ".yml",
    ".sh",
    ".proto",
    ".tpl",
    ".json",
    ".js",
    ".ts",
    ".tsx",
    ".css",
    ".html",
    ".c",
    ".txt",
)


def sources(*folders: str) -> list[Path]:
    files = [file for folder in folders for file in sorted((ROOT / folder).rglob("*.py"))]
    return [file for file in files if "node_modules" not in file.parts]


def name(file: Path) -> str:
    return str(file.relative_to(ROOT))


@cache
def texts() -> dict[Path, str]:
    skipped = {
        ".git",
        ".venv",
        "node_modules",
        "build",
        "warren-data",
        "warren-standby",
        ".mypy_cache",
        ".ruff_cache",
        ".hypothesis",
    }
    found, results = {}, ROOT / "bench/results"
    for folder, inner, names in os.walk(ROOT):
        inner[:] = [each for each in inner if each not in skipped and not each.endswith(".egg-info")]
        for file in (Path(folder, each) for each in names):
            if file.is_relative_to(results) and file.name != "published.json":
                continue
            if file.suffix in TEXT_SUFFIXES or file.name in ("Makefile", "Dockerfile", "run"):
                found[file] = file.read_text(errors="replace")
    return found


def statements(parent: ast.AST) -> Iterator[ast.AST]:
    for field in ("body", "handlers", "orelse", "finalbody", "cases"):
        for child in getattr(parent, field, ()):
            yield child
            yield from statements(child)


class Outline(NamedTuple):
    """What the rules need of a module. Each is parsed once, and the trees of all are too large to keep."""

    docstring: str
    function_lines: dict[str, int]  # by line and name
    definitions: dict[str, int]  # the line of each; a class with keywords registers itself, and is left out
    docstring_starts: set[int]
    imports: list[str]  # each with the name that it takes, wherever it stands


@cache
def outline(file: Path) -> Outline:
    tree = ast.parse(file.read_text())
    found = Outline(ast.get_docstring(tree) or "", {}, {}, set(), [])
    for item in statements(tree):
        if isinstance(item, ast.FunctionDef | ast.AsyncFunctionDef):
            body = item.body[1:] if ast.get_docstring(item, clean=False) is not None else item.body
            lines = (item.end_lineno or 0) - (body[0].lineno if body else item.lineno) + 1
            found.function_lines[f"{item.lineno} {item.name}"] = lines
        elif isinstance(item, ast.Expr) and isinstance(item.value, ast.Constant):
            found.docstring_starts.add(item.value.lineno)
        elif isinstance(item, ast.ImportFrom):
            found.imports.extend(f"{item.module}.{alias.name}" for alias in item.names)
        elif isinstance(item, ast.Import):
            found.imports.extend(alias.name for alias in item.names)
    for item in tree.body:
        if isinstance(item, ast.FunctionDef | ast.ClassDef) and not getattr(item, "keywords", []):
            found.definitions[item.name] = item.lineno
    return found


def line_of(match: re.Match[str]) -> int:
    return match.string.count("\n", 0, match.start()) + 1


def test_functions_are_short() -> None:
    assert [
        f"{name(file)}:{function}: {lines} lines"
        for file in sources(*CODE)
        if FAR_FROM_NEXT_DEFINITION.search(file.read_text())
        for function, lines in outline(file).function_lines.items()
        if lines > FUNCTION_LINES_MAX
    ] == []


def test_modules_say_what_they_are() -> None:
    """A module opens with a docstring; an empty one needs none."""
    assert [name(file) for file in sources(*CODE) if not DOCSTRING_OR_NOTHING.match(file.read_text())] == []


def test_first_sentence_ends() -> None:
    """The first paragraph of a module's docstring is a sentence, of any length."""
    wrong = []
    for file in sources(*PRODUCT):
        first = outline(file).docstring.split("\n\n")[0].strip()
        if first and first[-1] not in ".:;)":
            wrong.append(name(file))
    assert wrong == []


@pytest.mark.parametrize("pattern", BANNED)
def test_words_are_ours(pattern: str) -> None:
    # A search is far quicker for a pattern that begins with a letter.
    hint = re.compile(pattern.removeprefix(r"\b"))
    assert [
        f"{name(file)}:{line_of(match)}: say {BANNED[pattern]}"
        for file, text in texts().items()
        if hint.search(text)
        for match in re.finditer(pattern, text)
    ] == []


def test_no_path_leads_out_of_the_repository() -> None:
    """Tests are exempt: they send such paths as input, and use them in temporary directories."""
    assert [
        f"{name(file)}:{line_of(match)}: {match[0]}"
        for file, text in texts().items()
        if "../" in text and not name(file).startswith(("tests/", "integration/", "examples/"))
        for match in re.finditer(r"(?<![\w./-])((?:\.\./)+)([\w-]+)", text)
        if not (folder := (file.parent / match[1]).resolve()).is_relative_to(ROOT)
        or not any(folder.glob(f"{match[2]}*"))
    ] == []


def test_imports_form_no_circle() -> None:
    """Those for types and those in functions count: the modules of a circle can only be read together."""
    files = {
        name(file).removesuffix(".py").removesuffix("/__init__").replace("/", "."): file
        for file in sources(*PRODUCT)
    }
    graph = {
        module: {each if each in files else each.rpartition(".")[0] for each in outline(file).imports}
        - {module}
        for module, file in files.items()
    }
    TopologicalSorter(graph).prepare()  # raises with the modules of a circle


def test_core_knows_no_client_protocol() -> None:
    """A protocol plugs in by its folders and by tables. The core speaks of topics and their subscribers."""
    core = sources(
        "cluster",
        "node/net",
        "node/relay",
        "node/storage",
        "node/message",
        "node/broker",
        "node/session",
        "node/control",
    )
    naming = [
        name(file)
        for file in (ROOT / "node/core.py", *core)
        if not re.search(r"/(mqtt|topics)/|/(mqtt|parts)\.py$", name(file))
        and re.search(r"(?i)mqtt|node\.protocols", file.read_text())
    ]
    assert naming == []


def test_proto_holds_no_python() -> None:
    """With an `__init__.py`, proto/ would hide another well-known package of that name."""
    assert [name(file) for file in (ROOT / "proto").rglob("*.py")] == []


def test_names_are_claimed_by_nobody_else() -> None:
    """Other distributions install packages called `node` and `cluster`; here only ours may."""
    owners = importlib.metadata.packages_distributions()
    for package in PRODUCT:
        assert set(owners.get(package, [])) <= {"warren-broker"}
        assert Path(__import__(package).__file__).is_relative_to(ROOT)


def test_the_lock_has_what_pyproject_asks_for() -> None:
    """After a change of a dependency: `make lock`."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    asked = [*project["build-system"]["requires"], *project["project"]["dependencies"]]
    extras = project["project"]["optional-dependencies"]
    asked += extras["test"] + extras["dev"]
    locked = dict(re.findall(r"(?m)^(\S+)==(\S+)", (ROOT / "requirements.lock").read_text()))
    missing = []
    for each in map(Requirement, asked):
        version = locked.get(canonicalize_name(each.name))
        if version is None or version not in each.specifier:
            missing.append(str(each))
    assert missing == []


def test_the_lock_names_no_server() -> None:
    """Each machine gets packages from where its own pip is told to."""
    assert "://" not in (ROOT / "requirements.lock").read_text()


def test_asserts_are_on() -> None:
    assert __debug__


def test_every_function_of_the_product_is_used() -> None:
    """A name that stands nowhere else is dead; tests do not count as use, the simulator and the benchmarks do."""
    users = [
        *sources(*PRODUCT, "bench"),
        *(ROOT / "node").rglob("*.pyx"),
        *(ROOT / "tests/sim").rglob("*.py"),
        ROOT / "pyproject.toml",
    ]
    uses = Counter(re.findall(r"[A-Za-z_]\w*", "\n".join([file.read_text() for file in users])))
    assert [
        f"{name(file)}:{line} {defined}"
        for file in sources(*PRODUCT)
        for defined, line in outline(file).definitions.items()
        if uses[defined] < 2 and name(file) not in TABLES
    ] == []


def test_names_in_comments_exist() -> None:
    """What a comment or a docstring puts in backticks is a name, or a word, that the code has."""
    words = {*dir(builtins), *keyword.kwlist}
    for folder in PRODUCT:
        words.update(part for file in (ROOT / folder).rglob("*.*") for part in file.name.split("."))
    remarks: list[tuple[str, str]] = []
    for file in sources(*PRODUCT):
        text, end = file.read_text(), 0
        for match in STRING_OR_COMMENT.finditer(text):
            if match[0].startswith("#") or line_of(match) in outline(file).docstring_starts:
                remarks.append((f"{name(file)}:{line_of(match)}", match[0]))
                words.update(re.findall(r"\w+", text[end : match.start()]))
                end = match.end()
        words.update(re.findall(r"\w+", text[end:]))
    missing = [
        f"{place}: {quoted}"
        for place, text in remarks
        for quoted in re.findall(r"`([A-Za-z_]\w*(?:\.[A-Za-z_]\w*)*)(?:\(\))?`", text)
        if not words.issuperset(quoted.split("."))
    ]
    assert missing == []


ARCHITECTURE = [
    "ARCHITECTURE.md",
    *(name(file) for file in sorted((ROOT / "docs/internals").glob("*.md"))),
]


@pytest.mark.parametrize("page", ARCHITECTURE)
def test_architecture_names_what_exists(page: str) -> None:
    """Each module, and each function named with its module, is there; the page stays readable."""
    text = (ROOT / page).read_text()
    assert len(text.splitlines()) <= ARCHITECTURE_LINES_MAX
    missing = [
        path for path in re.findall(r"`([\w/]+\.(?:pyx?|proto))`", text) if not (ROOT / path).is_file()
    ]
    for module, owner, function in re.findall(
        r"`((?:node|cluster)/[\w/]+\.pyx?)`[:,]? `(?:(\w+)\.)?(\w+)`", text
    ):
        source = (ROOT / module).read_text()
        if not re.search(rf"\b{function}\b", source) or not re.search(rf"\b{owner}\b", source):
            missing.append(f"{module}: {owner} {function}")
    assert missing == []


def test_architecture_leaves_no_package_out() -> None:
    text = (ROOT / "ARCHITECTURE.md").read_text()
    packages = [file.parent for folder in PRODUCT for file in sorted((ROOT / folder).glob("*/__init__.py"))]
    assert [name(package) for package in packages if f"{name(package)}/" not in text] == []


def test_each_decision_that_is_cited_has_one_record() -> None:
    page = (ROOT / "docs/internals/decisions.md").read_text()
    records = re.findall(r"(?m)^\*\*ADR (\d+)\. ", page)
    cited = {number for text in texts().values() for number in re.findall(r"ADR (\d+)", text)}
    assert sorted(records) == sorted(cited)


def test_links_between_documents_lead_somewhere() -> None:
    pages = [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md"), *(ROOT / "examples").rglob("*.md")]
    broken = []
    for page in (page for page in pages if "node_modules" not in page.parts):
        for target in re.findall(r"\]\(([^)#:\s]+)(?:#[^)]*)?\)", page.read_text()):
            if not (page.parent / target).exists():
                broken.append(f"{name(page)}: {target}")
    assert broken == []


def test_changelog_has_an_unreleased_part() -> None:
    assert "## [Unreleased]" in (ROOT / "CHANGELOG.md").read_text()
