"""Namespaces without a link to the host's network, of which nothing is left afterwards: see sandbox.sh."""

import os
import subprocess
import tempfile
from pathlib import Path
from typing import Any, Self

HERE = Path(__file__).parent
COMMAND_S_MAX = 500
"""It only ends a command that hangs. Helm and kubectl wait for pods."""
LOG_LINES = 15


class Sandbox:
    """Runs commands in its namespaces while it is entered. They end with it, or with the process that entered it.

    Any user but root gets a user namespace too, and is root in that.

    Attributes:
        enter: what stands before a command that shall run in it.
    """

    def __init__(self, programs: str) -> None:
        """Args: programs: directories that come first on the PATH."""
        self.directory = Path(tempfile.mkdtemp(prefix="warren-kubernetes-"))
        self._environment = {
            "PATH": f"{programs}:{os.environ['PATH']}",
            "HOME": str(self.directory),
            "KUBECONFIG": str(self.directory / "kubeconfig"),
        }
        self._daemons: dict[str, subprocess.Popen[str]] = {}

    def __enter__(self) -> Self:
        # In a session of its own, the signal that ends the tests does not end the one who cleans up.
        self._keeper = subprocess.Popen(
            [HERE / "sandbox.sh", self.directory],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True,
        )  # fmt: skip
        assert self._keeper.stdout is not None
        pid = self._keeper.stdout.readline().strip()
        assert pid, "the namespaces could not be made"
        self.enter = ["nsenter", f"--target={pid}", "--net", "--mount", "--uts", "--ipc"]
        if os.geteuid() != 0:
            self.enter += ["--user", "--preserve-credentials"]
        self.enter += [f"--pid=/proc/{pid}/ns/pid_for_children", "env", f"--chdir={self.directory}"]
        return self

    def __exit__(self, *_exception: object) -> None:
        self._keeper.communicate(timeout=COMMAND_S_MAX)
        for daemon in self._daemons.values():
            daemon.wait(COMMAND_S_MAX)

    def popen(self, *command: str | Path, **options: Any) -> subprocess.Popen[str]:
        """Start a command; `options` are those of Popen."""
        return subprocess.Popen([*self.enter, *command], env=self._environment, text=True, **options)

    def attempt(self, *command: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run a command that may fail."""
        return subprocess.run(
            [*self.enter, *command],
            env=self._environment, input=stdin, capture_output=True, text=True, timeout=COMMAND_S_MAX,
        )  # fmt: skip

    def run(self, *command: str | Path, stdin: str = "") -> str:
        """Run a command that must succeed, and return its output."""
        result = self.attempt(*command, stdin=stdin)
        assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
        return result.stdout

    def start(self, name: str, *command: str | Path) -> None:
        """Start a daemon, with its output in NAME.log."""
        with (self.directory / f"{name}.log").open("w") as log:
            self._daemons[name] = self.popen(*command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def check_daemons(self) -> None:
        """Fail if one has ended."""
        ended = [name for name, daemon in self._daemons.items() if daemon.poll() is not None]
        assert not ended, f"{ended[0]} has ended\n{self.logs(ended[0])}"

    def logs(self, name: str = "*") -> str:
        """The ends of the logs of a daemon and of its children; of all, if none is named."""
        files = sorted([*self.directory.glob(f"{name}.log"), *self.directory.glob(f"{name}/*.log")])
        return "\n".join(
            f"{file.relative_to(self.directory)}: {line[:400]}"
            for file in files
            for line in file.read_text(errors="replace").splitlines()[-LOG_LINES:]
        )
