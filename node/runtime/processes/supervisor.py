"""The supervisor of a node's processes: it starts them, restarts those that die, and stops them together.

It takes no part in the cluster. It holds the lock and the pid file of the node's directory, and passes on what the
processes report. If it is killed, the kernel kills them.
"""

import errno
import logging
import os
import secrets
import select
import signal
import socket
import time
from types import FrameType

from cluster.roster import LeaveReason
from node.config.addresses import Address, Member
from node.config.settings import Config
from node.fatal_errors import describe
from node.net.sockets import check_distinct, listen
from node.runtime.processes.channel import Report, Reports, make_channel, receive, send
from node.runtime.processes.child import Child
from node.runtime.processes.directories import directory_of, empty_trash, is_member, retire, stored_processes
from node.runtime.processes.presence import create_presence_file
from node.runtime.processes.shares import address_of, check_shares
from node.runtime.protocols import all_listeners, configured_ports
from node.storage.data_directory import StartupError, claim
from node.storage.roster_file import NO_SECRET_TEXT, has_stored_peers, read_roster
from node.storage.site_record import finish_leaving, is_leaving
from node.system import logs
from node.system.restart import forbid_restart, restart

logger = logging.getLogger(__name__)

POLL_S = 1.0
"""Reports and signals end the wait earlier."""
UNREADY_S = 5.0
"""A process that has not reported for so long is not ready."""
SILENT_S_MAX = 30.0
"""A process that is frozen still gets its share of new connections, so after this time it is killed."""
STOP_S_MAX = 25.0
"""Less than the 30 s after which Kubernetes would kill the whole node."""


def needs_supervisor(config: Config) -> bool:
    return config.processes > 1 or bool(stored_processes(config.data))


def process_numbers(config: Config) -> list[int]:
    """Those that the settings ask for, and the surplus ones that still have a directory."""
    return sorted({*range(1, config.processes + 1), *stored_processes(config.data)})


def supervise(config: Config) -> int:
    """Run a node until a signal stops it, it is drained, or a process fails. Returns the exit code.

    Raises:
        StartupError, ConfigError
    """
    logs.configure(config.log_level, config.log_format, config.name)
    finish_leaving(config.data)
    numbers = process_numbers(config)
    check_shares(config, numbers[-1])
    config = _with_secret(config)
    claims = claim_ports(config, numbers)
    directory = claim(config)
    try:
        empty_trash(config.data)
        assert directory.lock is not None
        supervisor = Supervisor(config, numbers, directory.lock)
        code = supervisor.run()
        if supervisor.must_restart:
            restart()
        return code
    finally:
        directory.close()
        for each in claims:
            each.close()


def _with_secret(config: Config) -> Config:
    """The processes of a single node need a secret even if no other node is to join. They then talk over loopback."""
    if config.cluster_secret:
        return config
    if has_stored_peers(config.data):
        raise StartupError(NO_SECRET_TEXT)
    logger.info("no node can join this one: for that, give all of them the same cluster_secret")
    update: dict[str, object] = {"cluster_secret": secrets.token_hex(32), "bootstrap_wait_ms": 0}
    if config.cluster_certificate_file is None:  # it would not name that address
        address = Address("127.0.0.1", config.cluster.port) if config.cluster.is_wildcard else config.cluster
        update |= {"cluster": address, "advertise": None, "peers": (Member(config.name, address),)}
    return config.model_copy(update=update)


class Supervisor:
    """Args: numbers: see `process_numbers`."""

    def __init__(self, config: Config, numbers: list[int], lock: int) -> None:
        self._config = config
        self._directory_lock_fd = lock
        self._children = {number: Child(config, number) for number in numbers}
        # The ends for taking and for putting; see node/net/handover.py. They outlast a restart of their process.
        self._inboxes = {number: make_channel() for number in numbers}
        self._presence_fd = create_presence_file()
        self._exit_code: int | None = None  # the exit code, once the node stops
        self.must_restart = False  # the node becomes a standby, for which all its processes must have ended
        self._now_s = 0.0  # does not count the times when the supervisor itself stood still
        self._last_sent_reports: Reports = {}
        self._next_broadcast_s = 0.0
        self._wakeup_fd, wake = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.set_wakeup_fd(wake, warn_on_full_buffer=False)

    def run(self) -> int:
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGCHLD):
            signal.signal(number, self._on_signal)
        try:
            while self._exit_code is None:
                for child in list(self._children.values()):
                    self._supervise_child(child)
                self._exchange_reports()
        finally:
            self._stop_all()
        return self._exit_code

    def _on_signal(self, number: int, _frame: FrameType | None) -> None:
        if number != signal.SIGCHLD:
            forbid_restart()
            self._exit_code = self._exit_code or 0

    def _supervise_child(self, child: Child) -> None:
        if (code := child.reap()) is not None and self._exit_code is None:
            self._on_exit(child, code)
        if self._exit_code is not None:
            return
        is_surplus = child.number > self._config.processes
        if child.process is None:
            if is_surplus and not is_member(directory_of(self._config.data, child.number)):
                self._retire(child)
            elif self._now_s >= child.start_due_s and self._may_start(child):
                self._start(child)
        elif child.last_report_s is not None and self._now_s - child.last_report_s > SILENT_S_MAX:
            logger.error("process %s has not responded for %d s, and is killed", child.name, SILENT_S_MAX)
            child.send_signal(signal.SIGKILL)
            child.last_report_s = None
        elif child.last_report_s is not None and self._now_s - child.last_report_s > UNREADY_S:
            child.report = Report("does not respond")
        elif is_surplus and child.last_report_s is None and self._has_left_cluster(child):
            # The process has learned that at its start, and would wait to be let in again.
            child.send_signal(signal.SIGTERM)

    def _may_start(self, child: Child) -> bool:
        """A member may have votes that the first process needs. Any other joins through that one."""
        is_needed = child.number == 1 or is_member(directory_of(self._config.data, child.number))
        if is_needed or self._children[1].report.may_admit:
            return True
        child.report = Report("waits to join", is_done=True)
        return False

    def _start(self, child: Child) -> None:
        inbox = self._inboxes[child.number][0].fileno()
        inboxes = {number: ends[1].fileno() for number, ends in self._inboxes.items()}
        try:
            child.start(self._directory_lock_fd, inbox, inboxes, self._presence_fd, self._now_s)
        except OSError as error:
            raise StartupError(f"cannot start process {child.name}: {describe(error)}") from error

    def _on_exit(self, child: Child, code: int) -> None:
        """A process that exits with an error has said why, and as on a node of one process, that ends the node."""
        if child.number == 1 and is_leaving(self._config.data):
            self._exit_code, self.must_restart = 0, True
        elif code > 0:
            logger.error("process %s has failed, so node %s stops", child.name, self._config.name)
            self._exit_code = code
        elif code == 0 and self._has_left_cluster(child) and child.number == 1:
            self._exit_code = 0
        elif not self._has_left_cluster(child) or child.number == 1:
            if child.back_off(self._now_s):
                logger.warning(
                    "process %s has ended %s, and is started again", child.name, _describe_exit(code)
                )
            else:
                logger.error(
                    "process %s has ended %s once more, so its node stops", child.name, _describe_exit(code)
                )
                self._exit_code = 1

    def _has_left_cluster(self, child: Child) -> bool:
        """Whether it was drained or given up. One that was removed for being dead joins again by itself."""
        stored = read_roster(directory_of(self._config.data, child.number))
        tombstone = stored.roster.tombstone(stored.node) if stored is not None else None
        return tombstone is not None and tombstone.departure is not LeaveReason.DEAD

    def _retire(self, child: Child) -> None:
        del self._children[child.number]
        try:
            retire(self._config.data, child.number)
        except OSError as error:
            logger.warning("the directory of process %s stays for now: %s", child.name, describe(error))
        else:
            logger.info("process %s is gone, because processes = %d", child.name, self._config.processes)

    def _exchange_reports(self) -> None:
        """Pass the reports on, and wait for new ones."""
        self._publish()
        channels = {
            child.channel.fileno(): child for child in self._children.values() if child.channel is not None
        }
        before_s = time.monotonic()
        readable = select.select([self._wakeup_fd, *channels], [], [], POLL_S)[0]
        self._now_s += min(time.monotonic() - before_s, POLL_S)
        if self._wakeup_fd in readable:
            os.read(self._wakeup_fd, 4096)
        for child in channels.values():
            if child.channel is not None and (received := receive(child.channel)) is not None:
                child.report = received[child.number]
                child.last_report_s = self._now_s if child.report.is_running else None

    def _publish(self) -> None:
        reports = {number: child.report for number, child in self._children.items()}
        if reports != self._last_sent_reports or self._now_s >= self._next_broadcast_s:
            self._last_sent_reports, self._next_broadcast_s = reports, self._now_s + POLL_S
            for child in self._children.values():
                if child.channel is not None:
                    send(child.channel, reports)

    def _stop_all(self) -> None:
        children, deadline_s = self._children.values(), self._now_s + STOP_S_MAX
        for child in children:
            child.send_signal(signal.SIGTERM)
            child.send_signal(signal.SIGCONT)
        while running := [child for child in children if child.process is not None]:
            for child in running:
                if (code := child.reap()) is not None and code > 0:
                    self._exit_code = self._exit_code or code
                elif code is None and self._now_s > deadline_s:
                    logger.error("process %s has not stopped in %d s, and is killed", child.name, STOP_S_MAX)
                    child.send_signal(signal.SIGKILL)
                    self._exit_code = self._exit_code or 1
            if any(child.process is not None for child in running):
                self._exchange_reports()


def _describe_exit(code: int) -> str:
    return f"by signal {-code}" if code else "by itself"


def claim_ports(config: Config, processes: list[int]) -> list[socket.socket]:
    """The supervisor's check that the ports of a node are free, and its claim to those that the processes share.

    Returns the claims, which hold while they are open. Raises StartupError.
    """
    check_distinct(all_listeners(config))
    claims = []
    for port, address in configured_ports(config):
        # Without SO_REUSEPORT, so that any listener is in the way.
        for probe in listen(address, port.setting):
            with probe:
                claims.append(_claim(Address(*probe.getsockname()[:2]), port.setting))
    for process in processes:
        purpose = "cluster" if process == 1 else f"cluster, process {process}; see cluster_port_step"
        for probe in listen(address_of(config, config.cluster, process), purpose):
            probe.close()
    return claims


def _claim(address: Address, purpose: str) -> socket.socket:
    """Two nodes that do not listen yet would both pass the probe, and then get half of each other's clients.

    An abstract socket is a lock with the scope of a port: the network namespace.
    """
    claim = socket.socket(socket.AF_UNIX)
    try:
        claim.bind(f"\0warren/{address}")
    except OSError as error:
        claim.close()
        if error.errno == errno.EADDRINUSE:
            raise StartupError(f"cannot listen on {address} ({purpose}): {describe(error)}") from error
    return claim
