"""A plugin of pytest with which a stage of .ci/run goes on where it stopped: `-p tests.resume --gate-record=FILE`.

It notes in that file on which state of the sources each test has passed, and leaves out those that have passed on the
present one. A change of a test file costs only the tests in it, and any other change costs all. A test that failed or
was skipped runs again. `python -m tests.resume` prints the state of all files, by which .ci/run leaves out whole
stages.
"""

import hashlib
import subprocess
from pathlib import Path

import pytest

ALL_BUT_TEST_FILES = (".", ":(exclude,glob)**/test_*.py")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--gate-record", metavar="FILE", help="the tests that have passed")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Resume(config))


def state_of_sources(root: Path, sources: tuple[str, ...]) -> str:
    """The last commit that has changed them, followed by a digest of what differs from it."""

    def git(*arguments: str) -> bytes:
        return subprocess.check_output(["git", *arguments], cwd=root)

    commit = git("log", "-1", "--format=%h", "--abbrev=12", "--", *sources).decode().strip()
    untracked = (
        git("ls-files", "-z", "--others", "--exclude-standard", "--", *sources).decode().split("\0")[:-1]
    )
    changes = git("diff", "--binary", "HEAD", "--", *sources) + b"".join(
        name.encode() + git("hash-object", "--", name) for name in untracked
    )
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:8]}" if changes else commit


class Resume:
    def __init__(self, config: pytest.Config) -> None:
        self._state = state_of_sources(config.rootpath, ALL_BUT_TEST_FILES)
        self._root = config.rootpath
        self._digests: dict[str, str] = {}
        self._record = config.rootpath / config.getoption("--gate-record")
        lines = self._record.read_text().splitlines() if self._record.exists() else []
        self._passed = {line.partition("\t")[2] for line in lines if line.startswith(f"{self._state}\t")}
        self._before_teardown: set[str] = set()

    def _key(self, test: str) -> str:
        """With a digest of its file, as that was when the run first looked at it."""
        file = test.partition("::")[0]
        if file not in self._digests:
            self._digests[file] = hashlib.sha256((self._root / file).read_bytes()).hexdigest()[:8]
        return f"{self._digests[file]}\t{test}"

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        config.hook.pytest_deselected(
            items=[each for each in items if self._key(each.nodeid) in self._passed]
        )
        items[:] = [each for each in items if self._key(each.nodeid) not in self._passed]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" and (report.passed or hasattr(report, "wasxfail")):
            self._before_teardown.add(report.nodeid)
        elif report.when == "teardown" and report.passed and report.nodeid in self._before_teardown:
            self._record.parent.mkdir(parents=True, exist_ok=True)
            with self._record.open("a") as file:
                file.write(f"{self._state}\t{self._key(report.nodeid)}\n")

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self._passed:
            session.exitstatus = pytest.ExitCode.OK

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._passed:
            terminalreporter.write_line(
                f"{len(self._passed)} tests had passed on {self._state} before: see {self._record}"
            )


if __name__ == "__main__":
    print(state_of_sources(Path.cwd(), (".",)))
