"""Starts the nodes of `warren dev`, reports their ends, starts nodes on request, and ends them all."""

import signal
import subprocess
import time
from dataclasses import dataclass
from types import FrameType
from typing import Any

from cluster.roster import LeaveReason, State
from node.cli.dev.child import (
    POLL_S,
    START_REQUEST_FILE,
    Child,
    is_full_member,
    is_ready,
    is_standby_or_retired,
    standby_status_of,
)
from node.cli.dev.deadline import ProgressDeadline
from node.cli.dev.directory import DevDirectory
from node.cli.dev.welcome import role_lines, serve_line, welcome, welcome_without_service
from node.fatal_errors import ConfigError, StartupError
from node.storage.data_directory import is_running

STOP_TIMEOUT_S = 15.0
FIRST_COPY_WAIT_S = 5.0
"""So long the welcome of a standby waits for its first copy or error."""
ROLE_POLL_S = 2.0


@dataclass(slots=True)
class Supervisor:
    """Args: children: the nodes to start; later those that run."""

    directory: DevDirectory
    children: list[Child]
    _is_stopping: bool = False
    _site_role: str = "primary"
    _role_asked_s: float = 0.0

    def run(self) -> int:
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, self._on_signal)
        try:
            return self._run()
        finally:
            _stop_all(self.children)

    def _on_signal(self, _number: int, _frame: FrameType | None) -> None:
        self._is_stopping = True

    def _run(self) -> int:
        started = time.monotonic()
        is_new = self.directory.roster() is None
        for child in self.children:
            child.start_request_file.unlink(missing_ok=True)
            child.start()
        if not self._wait_until_ready(is_new=is_new):
            return 0
        self._welcome(self._serving_children() or self.children, started)
        while not self._is_stopping:
            self._report_exits()
            self._start_requested_nodes()
            self._report_role()
            time.sleep(POLL_S)
        return 0

    def _welcome(self, children: list[Child], started_s: float) -> None:
        deadline_s = time.monotonic() + FIRST_COPY_WAIT_S
        while (
            _awaits_first_copy(site := standby_status_of(children[0].status()))
            and time.monotonic() < deadline_s
        ):
            time.sleep(POLL_S)
        took_s = time.monotonic() - started_s
        if site is None or site["role"] == "primary":
            print(welcome(children, took_s), flush=True)
        else:
            self._site_role = site["role"]
            print(welcome_without_service(children, site, took_s), flush=True)

    def _report_role(self) -> None:
        """Only a cluster that knows of another site is asked, so that any other may rest."""
        if not self.children or time.monotonic() < self._role_asked_s + ROLE_POLL_S:
            return
        self._role_asked_s, first = time.monotonic(), self.children[0]
        if (
            first.config.standby_of
            and (site := standby_status_of(first.status()))
            and site["role"] != self._site_role
        ):
            self._site_role = site["role"]
            print("\n".join(role_lines(site)), flush=True)

    def _serving_children(self) -> list[Child]:
        """The children that should get ready soon. One that joins may take long, and one that leaves never does."""
        roster = self.directory.roster()
        if roster is None:
            return self.children
        active = [roster.members[node].name for node in roster.ids(State.ACTIVE)]
        return [child for child in self.children if child.name in active]

    def _wait_until_ready(self, *, is_new: bool) -> bool:
        """False if a signal comes first. A new cluster needs all its nodes: after a restore, all but one join."""
        ready: set[str] = set()
        deadline = ProgressDeadline()
        while not self._is_stopping:
            serving = self._serving_children()
            waiting = [child for child in (self.children if is_new else serving) if child.name not in ready]
            if not waiting:
                return True
            for child in waiting:
                if child.process is not None and child.process.poll() is not None:
                    _raise_exited(child, child.process.returncode)
                status = child.status()
                serves = is_full_member(child.name, status) if is_new else is_ready(status)
                if is_standby_or_retired(status) or (child in serving and serves):
                    ready.add(child.name)
                else:
                    deadline.check(child, status)
            time.sleep(POLL_S)
        return False

    def _report_exits(self) -> None:
        for child in list(self.children):
            if child.process is not None and (code := child.process.poll()) is not None:
                self.children.remove(child)
                print(self._exit_line(child, code), flush=True)

    def _exit_line(self, child: Child, code: int) -> str:
        tombstone = self.directory.departure(child.name)
        if code == 0 and tombstone is not None and tombstone.departure is LeaveReason.DRAINED:
            return f"node {child.name} was drained, and has ended"
        how = f"by signal {-code}" if code < 0 else f"with code {code}"
        return f"node {child.name} ended {how}; to start it again: {serve_line(child)}"

    def _start_requested_nodes(self) -> None:
        for request in sorted(self.directory.path.glob(f"*/{START_REQUEST_FILE}")):
            name = request.parent.name
            # A child that has just died is reported in the next pass, and started then.
            if all(child.name != name for child in self.children):
                request.unlink()
                if not is_running(request.parent):
                    self._start(name)

    def _start(self, name: str) -> None:
        try:
            child = Child.load(self.directory.config_file(name))
        except ConfigError as error:
            print(f"node {name} was not started: {error}", flush=True)
            return
        child.start()
        self.children.append(child)
        print(f"node {name} was started", flush=True)


def _awaits_first_copy(site: dict[str, Any] | None) -> bool:
    following = site and site.get("following")
    return bool(following and following["instant_ms"] is None and not following["error"])


def _raise_exited(child: Child, code: int) -> None:
    line = child.startup_error() or f"ended with code {code}, see {child.log}"
    raise (ConfigError if code == 2 else StartupError)(f"node {child.name}: {line}")


def _stop_all(children: list[Child]) -> None:
    running = [
        child.process for child in children if child.process is not None and child.process.poll() is None
    ]
    for process in running:
        process.send_signal(signal.SIGTERM)
        process.send_signal(signal.SIGCONT)
    deadline = time.monotonic() + STOP_TIMEOUT_S
    for process in running:
        try:
            process.wait(max(0.0, deadline - time.monotonic()))
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
