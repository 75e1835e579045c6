"""The code blocks of the manual's pages, and the environment in which tests run them."""

import os
import sys
from pathlib import Path

from integration.libraries.runner import SHORT_LIVED_JVM
from tests.docs.manual import Passage, find_blocks

GUIDE = Path(__file__).parents[2] / "docs" / "guide"
ENVIRONMENT = os.environ | {
    "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
    "JAVA_TOOL_OPTIONS": " ".join(SHORT_LIVED_JVM),
}


def block(page: str, language: str) -> Passage:
    """The first block of this language."""
    return find_blocks(f"docs/guide/{page}.md", language)[0]


def commands(page: str) -> list[Passage]:
    """The shell blocks of a page."""
    return find_blocks(f"docs/operations/{page}.md", "sh")
