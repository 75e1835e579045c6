"""Each command and example of the manual is run by a test, or its page has a mark that no test runs it.

To run a block, take it with `find_block` (manual.py). If it needs what a test cannot have, say so and why in a comment
under the same heading: `<!-- No test runs these commands, because ... -->`. With "on this page", it holds for a page.
"""

import re
from collections.abc import Iterable, Sequence
from itertools import pairwise

import pytest

from tests.docs.manual import Passage, all_blocks, all_passages, find_block, find_blocks, split_page
from tests.docs.takers import find_takers, read_sources

NOT_RUN = re.compile(r"^<!-- No test runs ([^,.]*).* -->$")
NO_COMMANDS = ("text", "mermaid")
"""The languages of output, formats and diagrams."""
GUIDES = ("python", "javascript", "java", "go")


@pytest.fixture(scope="module")
def run() -> set[str]:
    """The places of the blocks that tests run."""
    sources = read_sources()
    return {*find_takers(sources), *(block.place for block in found_by_search(sources))}


def found_by_search(sources: dict[str, str]) -> Iterable[Passage]:
    """Two files search their pages themselves. What they find counts for as long as they search in this way."""
    concepts, guide = (sources[f"integration.docs.test_{name}"] for name in ("concept_pages", "guide"))
    if all(each in concepts for each in ('"concepts").glob("*.md")', '"getting-started.md"', "^```python")):
        for pages in ("docs/concepts/*", "docs/getting-started.md"):
            yield from find_blocks(pages, "python")
    if all(each in guide for each in ('block(self.language, "sh")', r" as `([\w.]+)`[^\n]*:\n\n```")):
        for language in GUIDES:
            page = f"docs/guide/{language}.md"
            yield find_blocks(page, "sh")[0]
            for before, block in pairwise(each for each in all_passages() if each.page == page):
                if block.language and re.search(r" as `[\w.]+`.*:$", before):
                    yield block


def is_example(block: Passage) -> bool:
    return block.language not in NO_COMMANDS or bool(re.search(r"(?m)^(\$|warren) ", block))


def blocks_meant(passages: Sequence[Passage]) -> dict[str, set[str]]:
    """The place of each mark which says that examples are not run, and the places of those examples."""
    examples = [each for each in passages if each.language is not None and is_example(each)]
    return {
        prose.place: {
            block.place
            for block in examples
            if block.page == prose.page and ("on this page" in said[1] or block.headings == prose.headings)
        }
        for prose in passages
        if prose.language is None and (said := NOT_RUN.search(prose))
    }


def test_each_example_is_run_or_says_that_it_is_not(run: set[str]) -> None:
    examples = {block.place for block in all_blocks() if is_example(block)}
    left = sorted(examples.difference(run, *blocks_meant(all_passages()).values()))
    assert not left, "\n".join([__doc__, *left])


def test_readers_see_no_mark() -> None:
    said = [each for each in all_passages() if "no test runs" in each.lower()]
    assert [each.place for each in said if not NOT_RUN.search(each)] == []


def test_no_page_says_so_without_such_an_example(run: set[str]) -> None:
    assert [place for place, meant in blocks_meant(all_passages()).items() if meant <= run] == []


@pytest.mark.parametrize(
    ("subject", "lines"), [("these commands", {3}), ("the commands on this page", {3, 10})]
)
def test_mark_holds_for_its_section_or_its_page(subject: str, lines: set[int]) -> None:
    blocks = "```sh\n# no heading\n```\n```text\nok\n```\n## B\n```text\n$ ls\n```"
    text = f"# A\n<!-- No test runs {subject}. -->\n{blocks}"
    assert blocks_meant(list(split_page("a.md", text))) == {"a.md:2": {f"a.md:{line}" for line in lines}}


@pytest.mark.parametrize(
    ("helper", "test", "is_taken"),
    [
        ("", "def test_a(): run(CALL)", True),
        (
            "BLOCK = CALL\ndef start(): run(BLOCK)",
            "from sample.helper import start\ndef test_a(): start()",
            True,
        ),
        ("", "def block(): return CALL\ndef test_a(block): pass", True),
        ("", "def test_a(): pass  # CALL", False),
        ("", "BLOCK = CALL\ndef test_a(): pass", False),
        ("", "def retired_test_a(): run(CALL)", False),
        ("", "def test_a(): run(CALL[0])", False),
        ("def start(): run(CALL)", "def start(): pass\ndef test_a(): start()", False),
    ],
)
def test_block_counts_only_while_a_test_uses_it(helper: str, test: str, is_taken: bool) -> None:
    page, text = "README.md", "import pika"
    sources = {
        module: "from tests.docs.manual import find_block\n"
        + source.replace("CALL", f"find_block{page, text}")
        for module, source in (("sample.helper", helper), ("sample.test_a", test))
    }
    expected = {find_block(page, text).place: {("sample.test_a", "test_a")}}
    assert find_takers(sources) == (expected if is_taken else {})
