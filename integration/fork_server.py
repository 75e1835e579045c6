"""Starts `warren` by a fork of a process that has imported it already: the imports are most of a short test's work.

A forked program is a process like any other, with its own group, signals and exit code. It shares the hash seed of its
server, so the nodes of a cluster come from two servers: a replica that depends on the order of a set must differ.
"""

import atexit
import functools
import gc
import json
import os
import runpy
import select
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from typing import IO, Any, Self

SERVERS = 2
REQUEST_BYTES_MAX = 1 << 20
PROGRAM = ("-m", "node")
"""What a node runs, as arguments of Python."""
COMMAND = (sys.executable, "-P", *PROGRAM)
HOSTS_VARIABLE = "PYTEST_HOSTS_FILE"
"""Names a JSON file with the addresses of host names. A forked program then knows no other names."""
_READ_AFTER_THE_FORK = ("PYTEST_", "WARREN_", "RABBITMQ_", "ADDRESSES_FILE", "AWS_", "XDG_")


def _read_at_import(environment: Mapping[str, str]) -> dict[str, str]:
    """The variables that Python or a library may have read before the fork."""
    return {k: v for k, v in environment.items() if not k.startswith(_READ_AFTER_THE_FORK)}


_ENVIRONMENT = _read_at_import(os.environ)


class Release(tuple[str, ...]):
    """The program of an earlier release, which has a server of its own. `prelude` makes Python import that release."""

    __slots__ = ()
    _RUN = "; import runpy; runpy.run_module('node', run_name='__main__')"

    def __new__(cls, prelude: str) -> Self:
        return super().__new__(cls, ("-c", prelude + cls._RUN))

    @property
    def prelude(self) -> str:
        return self[1].removesuffix(self._RUN)


class Forked:
    """A program that a server has started, with the part of `Popen`'s interface that tests use."""

    def __init__(self, command: list[str], reports: socket.socket) -> None:
        self.args = command
        self.returncode: int | None = None
        self._reports = reports

    @functools.cached_property
    def pid(self) -> int:
        """Waits for the fork, and so at first for the server's imports."""
        return self._read_report()

    def _read_report(self) -> int:
        report = self._reports.recv(32)
        assert report, "the fork server has ended; its traceback is on stderr"
        return int(report)

    def wait(self, timeout: float | None = None) -> int:
        if self.returncode is None and self.pid:
            poller = select.poll()
            poller.register(self._reports, select.POLLIN)
            if not poller.poll(None if timeout is None else timeout * 1000):
                raise subprocess.TimeoutExpired(self.args, timeout or 0)
            self.returncode = self._read_report()
            self._reports.close()
        assert self.returncode is not None
        return self.returncode

    def poll(self) -> int | None:
        try:
            return self.wait(0)
        except subprocess.TimeoutExpired:
            return None

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


Process = Forked | subprocess.Popen[bytes]


def start(
    arguments: Sequence[str],
    stdout: IO[Any],
    stderr: IO[Any],
    *,
    variables: Mapping[str, str] | None = None,
    program: tuple[str, ...] = PROGRAM,
    server: int = 0,
) -> Process:
    """Start `warren` without input, in a process group of its own. Args: server: any number."""
    command = [sys.executable, "-P", *program, *arguments]
    environment = {**os.environ, **(variables or {})}
    has_server = program == PROGRAM or isinstance(program, Release)
    if not has_server or (_read_at_import(environment) != _ENVIRONMENT and HOSTS_VARIABLE not in environment):
        return subprocess.Popen(
            command,
            env=environment, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, process_group=0,
        )  # fmt: skip
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    request = json.dumps([command, list(arguments), environment, os.getcwd()]).encode()
    requests = _server(program.prelude, 0) if isinstance(program, Release) else _server("", server % SERVERS)
    with theirs:
        socket.send_fds(requests, [request], [theirs.fileno(), stdout.fileno(), stderr.fileno()])
    return Forked(command, ours)


def run(
    arguments: Sequence[object], timeout_s: float, variables: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run `warren` to its end, and capture what it prints."""
    with tempfile.TemporaryFile("w+") as stdout, tempfile.TemporaryFile("w+") as stderr:
        process = start([str(each) for each in arguments], stdout, stderr, variables=variables)
        try:
            code = process.wait(timeout_s)
        finally:
            process.kill()
            process.wait()
        stdout.seek(0)
        stderr.seek(0)
        return subprocess.CompletedProcess(process.args, code, stdout.read(), stderr.read())


@functools.cache
def _server(prelude: str, _number: int) -> socket.socket:
    """The socket of a server, which ends when this process does."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        process = subprocess.Popen(
            [sys.executable, "-P", __file__, prelude],
            env=_ENVIRONMENT,
            stdin=theirs,
            stdout=subprocess.DEVNULL,
            process_group=0,
        )
    atexit.register(process.wait)
    atexit.register(ours.close)
    return ours


def _serve() -> None:
    """Take requests until the tests end. Returns only in a forked program."""
    gc.freeze()
    gc.enable()
    requests = socket.socket(fileno=os.dup(0))
    os.dup2(null := os.open(os.devnull, os.O_RDONLY), 0)
    os.close(null)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # so that no parent of a program stays as a zombie
    while True:
        request, descriptors, _, _ = socket.recv_fds(requests, REQUEST_BYTES_MAX, 3)
        if not request:
            os._exit(0)
        if os.fork() == 0:
            break
        for descriptor in descriptors:
            os.close(descriptor)
    requests.close()
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    reports, stdout, stderr = descriptors
    if pid := os.fork():
        _report(pid, reports)
    os.setpgid(0, 0)
    os.dup2(stdout, 1)
    os.dup2(stderr, 2)
    for descriptor in descriptors:
        os.close(descriptor)
    command, arguments, environment, directory = json.loads(request)
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv[1:], sys.orig_argv[:] = arguments, command


def _resolve_from_file(host: str) -> list[str]:
    with open(os.environ[HOSTS_VARIABLE], encoding="utf-8") as file:
        if addresses := json.load(file).get(host):
            return addresses
    raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")


def _report(pid: int, reports: int) -> None:
    """Be the program's parent. Its id is not given to another process before the test has read its exit code."""
    try:
        os.write(reports, b"%d" % pid)
        ended = os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        assert ended is not None
        os.write(reports, b"%d" % (ended.si_status if ended.si_code == os.CLD_EXITED else -ended.si_status))
        os.read(reports, 1)
        os.waitpid(pid, 0)
    finally:
        os._exit(0)


def _serve_release(prelude: str) -> None:
    exec(prelude, {})
    import node.app  # noqa: F401

    _serve()
    runpy.run_module("node", run_name="__main__")


def _serve_present_program() -> None:
    import node.app
    import node.cli.main
    import node.protocols.amqp091.session.session
    import node.protocols.amqp10.session.session
    from cluster.transport import resolver
    from node.__main__ import main
    from node.cli.commands.registry import load_commands

    load_commands(())

    sys.argv[0] = node.__main__.__file__
    _serve()
    if HOSTS_VARIABLE in os.environ:
        resolver.resolve = _resolve_from_file
    sys.exit(main())


if __name__ == "__main__":
    gc.disable()  # imports make many objects and no garbage
    if sys.argv[1]:
        _serve_release(sys.argv[1])
    else:
        _serve_present_program()
