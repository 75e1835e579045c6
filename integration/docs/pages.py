"""The code blocks of the manual's pages, and the environment in which tests run them."""

import os
import re
import sys
from pathlib import Path

from integration.libraries.runner import SHORT_LIVED_JVM

GUIDE = Path(__file__).parents[2] / "docs" / "guide"
ENVIRONMENT = os.environ | {
    "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
    "JAVA_TOOL_OPTIONS": " ".join(SHORT_LIVED_JVM),
}
OPERATIONS = Path(__file__).parents[2] / "docs/operations"
RUN_S_MAX = 60


def block(page: str, language: str) -> str:
    """The first block of this language."""
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```$", (GUIDE / f"{page}.md").read_text())[0]


def commands(page: str) -> list[str]:
    """The shell blocks of a page."""
    return re.findall(
        r"^```sh\n(.*?)^```$", (OPERATIONS / f"{page}.md").read_text(), re.DOTALL | re.MULTILINE
    )
