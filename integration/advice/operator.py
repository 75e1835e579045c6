"""An operator who pastes what Warren prints into a shell."""

import functools
import os
import shlex
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from integration import fork_server
from integration.advice.in_use import ClusterInUse
from integration.harness import END_S_MAX, HOST, READY_S_MAX, Node, wait_for
from tests.management.advice_texts import PLACEHOLDER, ROOT, advice_in, commands_in, fits


class Operator:
    """`taken`: each command that it has taken from an output and run, after that output."""

    def __init__(self, cluster: ClusterInUse, home: Path) -> None:
        self.cluster, self.home = cluster, home
        self.variables = {"WARREN_URL": url_of(cluster.node), "XDG_CONFIG_HOME": str(home)}
        self.taken: list[tuple[str, str]] = []

    def run(self, command: str, *, succeeds: bool | None = True, **variables: str) -> str:
        """Run `warren` with these words, and return all that it prints. `succeeds` is None if either is right."""
        variables = self.variables | variables
        done = fork_server.run(split_by_shell(command, variables), 2 * READY_S_MAX, variables)
        printed = done.stdout + done.stderr
        assert succeeds in (None, done.returncode == 0), f"warren {command}: {done.returncode}\n{printed}"
        return printed

    @contextmanager
    def start(self, command: str, *, until: str) -> Iterator[str]:
        """For a command that does not end by itself. Yields what it has printed when `until` has come."""
        output = self.home / f"started-{len(list(self.home.glob('started-*')))}.log"
        with output.open("w") as log:
            process = fork_server.start(
                split_by_shell(command, self.variables), log, log, variables=self.variables
            )
        try:
            wait_for(lambda: until in output.read_text() or process.poll() is not None, READY_S_MAX)
            assert until in output.read_text()
            yield output.read_text().replace(f"{shlex.quote(sys.executable)} -m node", "warren")
        finally:
            process.terminate()
            process.wait(END_S_MAX)

    def interrupt(self, command: str, *, at: str) -> str:
        """Press Ctrl-C when the command has printed `at`. Returns all that it prints."""
        output = self.home / "interrupted.log"
        with output.open("w") as log:
            words = split_by_shell(command, self.variables)
            process = fork_server.start(words, log, log, variables=self.variables)
        has_come = wait_for(lambda: at in output.read_text(), READY_S_MAX)
        process.send_signal(signal.SIGINT)
        process.wait(END_S_MAX)
        assert has_come, output.read_text()
        return output.read_text()

    def run_in_terminal(self, command: str, *, typed: str = "") -> tuple[int, str]:
        """The exit code, and what the terminal has shown."""
        screen, device = os.openpty()
        words, variables = (
            split_by_shell(command, self.variables),
            os.environ | self.variables | {"TERM": "xterm"},
        )
        with subprocess.Popen(
            [*fork_server.COMMAND, *words], stdin=device, stdout=device, stderr=device, env=variables
        ) as process:
            os.close(device)
            os.write(screen, typed.encode())
            shown = b""
            with suppress(OSError):  # the end of a terminal's output is EIO
                while data := os.read(screen, 1 << 16):
                    shown += data
            os.close(screen)
        return process.returncode, shown.decode()

    def fail(self, command: str, **variables: str) -> str:
        return self.run(command, succeeds=False, **variables)

    def follow(
        self, printed: str, start: str, then: str = "", *, succeeds: bool | None = True, **fill: str
    ) -> str:
        """Run each command of an output that begins so, in their order.

        Args:
            then: the words that the text leaves to the reader.
            fill: for each placeholder its value, and variables for the shell, which begin with WARREN_.
        """
        variables = {name: value for name, value in fill.items() if name.startswith("WARREN_")}
        outputs = []
        for command in self.take(printed, start):
            filled = PLACEHOLDER.sub(lambda word: fill.get(word[0], word[0]), command)
            outputs.append(self.run(f"{filled} {then}", succeeds=succeeds, **variables))
        return "".join(outputs)

    def take(self, printed: str, start: str) -> list[str]:
        """The commands of an output that begin so. The caller runs them."""
        commands = list(dict.fromkeys(each for each in commands_in(printed) if fits(start, each)))
        assert commands, f"there is no `warren {start}` in:\n{printed}"
        self.taken += [(printed, command) for command in commands]
        return commands

    def alarm(self, name: str, node: Node | None = None) -> str:
        """Its text. Empty if it is off."""
        alarms = (node or self.cluster.node).status()["alarms"]
        return " ".join(each["text"] for each in alarms if each["name"] == name)

    def await_alarm(self, name: str, node: Node | None = None, *, having: str = "`warren ") -> str:
        assert wait_for(lambda: having in self.alarm(name, node), READY_S_MAX), (name, self.alarm(name, node))
        return self.alarm(name, node)

    def await_end(self, name: str) -> None:
        assert wait_for(lambda: not self.alarm(name), READY_S_MAX), self.alarm(name)

    def doctor(self, *items: str) -> str:
        """What `warren doctor` prints of its findings about these items."""
        paragraphs = self.run("doctor", succeeds=None).split("\n\n")
        return "\n".join(each for each in paragraphs if each.partition(":")[0] in items)


def follows(*rows: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Declare the texts whose commands a test takes from an output, but for those that only read.

    Afterwards, each flow must still work. The test has an argument `operator`.
    tests/management/test_advice_table.py reads these rows.
    """

    def decorate(test: Callable[..., None]) -> Callable[..., None]:
        @functools.wraps(test)
        def checked(*, operator: Operator, **fixtures: Any) -> None:
            test(operator=operator, **fixtures)
            files = {row.partition(":")[0] for row in rows}
            followed = Counter(
                advice.row
                for file in files
                for advice in set(advice_in(file, (ROOT / file).read_text()))
                if any(advice.is_source_of(*each) for each in operator.taken)
            )
            assert list(Counter(rows) - followed) == [], "the test has not followed these"
            operator.cluster.check_flows()

        return checked

    return decorate


def url_of(node: Node, login: str = "guest:guest") -> str:
    return f"http://{login}@{HOST}:{node.http}"


def split_by_shell(command: str, variables: dict[str, str]) -> list[str]:
    """The words that bash would hand to `warren`."""
    shell = ["bash", "-uc", f"printf '%s\\0' {command}"]
    done = subprocess.run(shell, env=os.environ | variables, capture_output=True, text=True, check=True)
    return done.stdout.split("\0")[:-1]
