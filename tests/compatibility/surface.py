"""The surface of the last release: all that programs can rely on, one promise a line.

    python -m tests.compatibility.surface RELEASE

records it from the real release, which must be the last of `releases.RELEASES`. Its file replaces that of the
release before.
"""

import argparse
import re
import subprocess
import sys
import time
from pathlib import Path

from integration.harness import temporary_directory
from tests.compatibility.chart_values import chart_values
from tests.compatibility.releases import NEWEST, PACKAGES, check_out
from tests.compatibility.removals import REMOVALS
from tests.compatibility.served import serving

HERE = Path(__file__).parent
DECLARED = ("command", "flag", "choice", "setting", "helm", "alarm", "log-area")
SERVED = ("route", "parameter", "body", "field", "metric", "label")
"""The kinds of line that a program declares, and those that only a running node shows."""
LOOKS = 3
"""What is not seen each time, a second apart, depends on the moment and is no promise."""


def recorded() -> set[str]:
    return set(_file(NEWEST).read_text().splitlines())


def offered(*kinds: str) -> set[str]:
    """The recorded lines of these kinds."""
    return {line for line in recorded() if line.split()[0] in kinds}


def removed(*kinds: str) -> set[str]:
    """The recorded lines of these kinds whose removal is announced."""
    return {line for line in offered(*kinds) if any(re.search(each, line) for each in REMOVALS.values())}


def declared(sources: Path) -> set[str]:
    command = [sys.executable, "-P", HERE / "declared.py", sources]
    printed = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    return set(printed.splitlines()) | chart_values(sources)


def record(release: str) -> None:
    with temporary_directory() as directory:
        sources = check_out(release, directory / "sources", (*PACKAGES, "deploy"))
        with serving(directory, sources) as served:
            seen = served.lines()
            for _ in range(LOOKS - 1):
                time.sleep(1)
                seen &= served.lines()
        typed = {line.rpartition(" ")[0] for line in seen if line.startswith("field ")}
        lines = (seen - typed) | declared(sources)
    for file in _file(release).parent.iterdir():
        file.unlink()
    _file(release).write_text("".join(f"{line}\n" for line in sorted(lines)))
    print(f"{_file(release)}: {len(lines)} lines")


def _file(release: str) -> Path:
    return HERE / "surfaces" / f"{release}.txt"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Record what programs can rely on in a release.")
    parser.add_argument("release", choices=[NEWEST])
    record(parser.parse_args().release)
