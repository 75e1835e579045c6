"""The rules of queues as transcripts: pages of commands and what follows from them, readable without the code."""

from difflib import unified_diff
from pathlib import Path

import pytest

from tests.broker.queues.scene import Scene

FOLDER = Path(__file__).parent / "transcripts"
INDENT = "    "


def played(part: str) -> str:
    """A scene with what follows from each command as it is today; what the text says of it counts for nothing."""
    scene = Scene()
    lines = []
    for line in part.splitlines():
        if line.startswith(INDENT):
            continue
        lines.append(line)
        if line and not line.startswith("#"):
            lines += [INDENT + result for result in scene.run(line)]
    return "\n".join(lines)


SCENES = [
    pytest.param(file, number, id=f"{file.stem}-{part.lstrip('# ').splitlines()[0]}")
    for file in sorted(FOLDER.glob("*.txt"))
    for number, part in enumerate(file.read_text().strip().split("\n\n"))
]


@pytest.mark.parametrize(("file", "number"), SCENES)
def test_queue_does_what_its_transcript_says(file: Path, number: int, request: pytest.FixtureRequest) -> None:
    """`make golden` writes what follows from the commands now; explain each line that it changes."""
    parts = file.read_text().strip().split("\n\n")
    written, actual = parts[number], played(parts[number])
    if request.config.getoption("--rewrite", default=False):
        parts[number] = written = actual
        file.write_text("\n\n".join(parts) + "\n")
    difference = "\n".join(
        unified_diff(written.splitlines(), actual.splitlines(), "written", "now", lineterm="")
    )
    assert not difference, difference
