"""The pages of the manual and their code blocks.

A test takes the blocks that it runs with `find_block` or `find_blocks`, and gives them literal arguments. These calls
are also the record of what is run: test_examples_run.py finds them in the tests' source.
"""

import re
import textwrap
from collections.abc import Iterator
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGES = (
    "README.md",
    "deploy/helm/warren/README.md",
    *sorted(
        str(file.relative_to(ROOT))
        for file in (ROOT / "docs").rglob("*.md")
        if not file.is_relative_to(ROOT / "docs/internals")
    ),
)
PART = re.compile(
    r"^ *(?P<fence>```+|~~~+) *(?P<language>[\w-]*)[^\n]*\n(?P<code>(?s:.*?))^ *(?P=fence) *$"
    r"|^(?P<level>#+) (?P<heading>.*)"
    r"|^(?P<prose>.+)",
    re.MULTILINE,
)


class Passage(str):
    """The text of a code block or of a line of prose, which knows where it stands."""

    __slots__ = ("headings", "language", "line", "page")

    page: str
    line: int
    headings: tuple[str, ...]
    """From the page's title down to the nearest heading."""
    language: str | None
    """None for prose."""

    @property
    def place(self) -> str:
        return f"{self.page}:{self.line}"


def find_block(page: str, containing: str) -> Passage:
    """The one block of the page that contains this text."""
    found = [block for block in all_blocks() if block.page == page and containing in block]
    assert len(found) == 1, f"{len(found)} blocks of {page} contain {containing!r}"
    return found[0]


def find_blocks(pages: str, language: str, heading: str | None = None) -> list[Passage]:
    """All blocks of this language, in their order. Args: pages: a path, in which `*` is any text."""
    found = [
        block
        for block in all_blocks()
        if fnmatchcase(block.page, pages)
        and block.language == language
        and (heading is None or heading in block.headings)
    ]
    assert found, f"{pages} has no block of {language} under {heading or 'any heading'}"
    return found


def all_blocks() -> list[Passage]:
    """For checks of the text. Taking a block from here does not count as running it."""
    return [each for each in all_passages() if each.language is not None]


@cache
def all_passages() -> tuple[Passage, ...]:
    return tuple(each for page in PAGES for each in split_page(page, (ROOT / page).read_text()))


def split_page(page: str, text: str) -> Iterator[Passage]:
    headings: tuple[str, ...] = ()
    for part in PART.finditer(text):
        if part["level"]:
            headings = (*headings[: len(part["level"]) - 1], part["heading"])
            continue
        passage = Passage(part["prose"] or textwrap.dedent(part["code"]))
        passage.page, passage.line = page, text.count("\n", 0, part.start()) + 1
        passage.headings, passage.language = headings, part["language"]
        yield passage
