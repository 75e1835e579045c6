"""The examples of the documentation, each taken from its page and run twice as it stands there.

A comment `# prints: TEXT` gives a line of the output.
"""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.harness import ANSWER_S_MAX, HOST, Cluster

DOCS = Path(__file__).parents[2] / "docs"
PAGES = [
    *sorted((DOCS / "concepts").glob("*.md")),
    DOCS / "getting-started.md",
]
WITHOUT_EXAMPLE = ("README", "failover", "replication")
CONNECT = re.compile(r'(ConnectionParameters\()"localhost"')


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster")) as running:
        yield running


def examples(page: Path) -> list[str]:
    """The Python blocks of a page."""
    return re.findall(r"^```python\n(.*?)^```$", page.read_text(), re.DOTALL | re.MULTILINE)


def test_every_page_has_one_example() -> None:
    counts = {page.stem: len(examples(page)) for page in PAGES}
    assert counts == {page.stem: int(page.stem not in WITHOUT_EXAMPLE) for page in PAGES}


@pytest.mark.parametrize(
    "page", [page for page in PAGES if page.stem not in WITHOUT_EXAMPLE], ids=lambda page: page.stem
)
def test_example_runs(cluster: Cluster, page: Path) -> None:
    """With the address of a node for `localhost`: the next page's example talks to the next node."""
    nodes = cluster.nodes
    port = nodes[PAGES.index(page) % len(nodes)].amqp
    (example,) = examples(page)
    program = CONNECT.sub(rf'\1"{HOST}", port={port}', example).replace("localhost:5672", f"{HOST}:{port}")
    assert program != example
    command = [sys.executable, "-W", "error::DeprecationWarning", "-c", program]
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    env = os.environ | {"PATH": path, "WARREN_URL": f"http://{HOST}:{nodes[0].http}"}
    for _ in range(2):
        done = subprocess.run(
            command, env=env, capture_output=True, text=True, timeout=ANSWER_S_MAX, check=False
        )
        assert done.returncode == 0, done.stderr
        assert done.stdout.splitlines() == re.findall(r"# prints: (.*)", example)


def test_no_page_silences_a_warning() -> None:
    """Nor does one look a deprecated name up at run time. A wrapper may pass its attributes on."""
    silencing = re.compile(r"warnings|getattr\((?!self\.)")
    pages = (DOCS.parent / "README.md", *DOCS.rglob("*.md"))
    assert [page for page in pages if silencing.search("".join(examples(page)))] == []


def test_no_example_silences_a_warning() -> None:
    assert [each for each in DOCS.parent.glob("examples/*/*.py") if "warnings" in each.read_text()] == []
