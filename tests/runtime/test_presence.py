"""The other processes of a node know for certain whether the first one runs."""

import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from node.runtime.processes.presence import Presence, create_presence_file

FIRST_PROCESS = """
import os, sys
from node.runtime.processes.presence import Presence
presence = Presence(int(sys.argv[1]), is_first=True)
for line in sys.stdin:
    exec(line)
    print(flush=True)
"""


class Processes:
    """The first one runs the lines that it is given. This process is the second one."""

    def __init__(self, first: subprocess.Popen[str], file: int) -> None:
        self.first = first
        self.is_absent = Presence(file, is_first=False).is_first_of_single_node_absent

    def run(self, line: str) -> None:
        assert self.first.stdin and self.first.stdout
        print(line, file=self.first.stdin, flush=True)
        self.first.stdout.readline()


@pytest.fixture
def processes() -> Iterator[Processes]:
    file, pipe = create_presence_file(), subprocess.PIPE
    command = [sys.executable, "-c", FIRST_PROCESS, str(file)]
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, pass_fds=[file]) as first:
        yield Processes(first, file)
        first.kill()
    os.close(file)


@pytest.mark.parametrize(
    "end",
    [
        "presence.leave()",
        "os.execv(sys.executable, [sys.executable, '-c', 'print(flush=True); input()'])",
        "os.kill(os.getpid(), 9)",
    ],
    ids=["stop", "restart", "crash"],
)
def test_first_process_is_absent_before_it_enters_and_after_any_end(processes: Processes, end: str) -> None:
    assert processes.is_absent()
    processes.run("presence.enter()")
    assert not processes.is_absent()
    processes.run(end)
    if "kill" in end:
        processes.first.wait()
    assert processes.is_absent()


def test_absence_proves_nothing_once_the_first_process_has_known_another_node(processes: Processes) -> None:
    processes.run("presence.enter(); presence.note_other_nodes(exist=True); presence.leave()")
    assert not processes.is_absent()
