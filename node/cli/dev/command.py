"""The forms of `warren dev`: run a cluster, restart one of its nodes, add one."""

import os
import socket
import time
from pathlib import Path

from node.cli.dev.child import POLL_S, READY_S_MAX, Child, is_full_member, is_ready, is_standby_or_retired
from node.cli.dev.deadline import ProgressDeadline
from node.cli.dev.directory import HOST, DevDirectory, Ports, is_dev_file
from node.cli.dev.supervisor import Supervisor
from node.cli.dev.welcome import amqp_url
from node.fatal_errors import ConfigError, StartupError, describe
from node.storage.data_directory import is_running, lock_directory, write_file, write_pid
from node.storage.pid_file import PID_FILE, read_pid

NODES_DEFAULT = 3


def run_dev(
    data: Path, nodes: int | None, ports: Ports, processes: int | None = None, standby_of: str | None = None
) -> int:
    """Run the cluster until a signal stops it; returns the exit code.

    `nodes`, `processes`, `standby_of`: None for the default, or as it is.
    """
    directory = DevDirectory(data)
    lock = lock_directory(data, is_dev_file)
    try:
        write_pid(data, is_needed=False)
        founders = directory.founders() or [f"n{number + 1}" for number in range(nodes or NODES_DEFAULT)]
        members = directory.members() or founders
        # The line that has founded a cluster also starts it again, however it has changed.
        if nodes not in (None, len(founders), len(members)):
            raise ConfigError(f"--nodes: {data} holds a cluster of {len(members)} nodes, not {nodes}")
        ports.check_distinct(members)
        directory.make_secret()
        processes = processes or directory.processes()
        standby_of = directory.standby_of() if standby_of is None else standby_of
        for name in sorted({*directory.names(), *members}):
            directory.write_config(
                name, ports, founders=founders, members=members, processes=processes, standby_of=standby_of
            )
        return Supervisor(directory, [Child.load(directory.config_file(name)) for name in members]).run()
    finally:
        (data / PID_FILE).unlink(missing_ok=True)
        os.close(lock)


def restart_node(data: Path, name: str) -> int:
    """Have a dead node started by the `warren dev` that runs on the data, or run it here if there is none."""
    directory = DevDirectory(data)
    if name not in directory.names():
        raise ConfigError(f"--restart: there is no node {name!r} in {data}")
    child = Child.load(directory.updated_config_file(name))
    if is_running(child.config.data):
        raise StartupError(f"node {name} is running as process {read_pid(child.config.data)}")
    if (tombstone := directory.departure(name)) is not None and not tombstone.may_rejoin:
        raise StartupError(
            f"node {name} was removed: add another with --add, or first run `warren undrain {name}`"
        )
    if not is_running(data):
        lock = lock_directory(data, is_dev_file)
        try:
            return Supervisor(directory, [child]).run()
        finally:
            os.close(lock)
    _start_and_wait(directory, child)
    print(f"ready    {name} again, {amqp_url(child.config)}", flush=True)
    return 0


def add_node(data: Path) -> int:
    """Have one more node started by the `warren dev` that runs on the data, and wait until it is a full member."""
    directory = DevDirectory(data)
    ports = Ports.of(_find_ready_member(directory).config)
    name = directory.claim_name()
    try:
        for setting, address in ports.listeners(name).items():
            _check_port(name, setting, int(address.rpartition(":")[2]))
    except StartupError:
        (directory.path / name).rmdir()
        raise
    directory.write_config(
        name,
        ports,
        founders=directory.founders(),
        members=[*directory.members(), name],
        processes=directory.processes(),
        standby_of=directory.standby_of(),
    )
    child = Child.load(directory.config_file(name))
    _start_and_wait(directory, child)
    print(f"ready    {name} has joined, {amqp_url(child.config)}  http://{child.config.http}", flush=True)
    return 0


def _find_ready_member(directory: DevDirectory) -> Child:
    """Waits for a `warren dev` that is still starting."""
    deadline = time.monotonic() + READY_S_MAX
    while is_running(directory.path):
        for name in set(directory.members()).intersection(directory.names()):
            child = Child.load(directory.updated_config_file(name))
            status = child.status()
            if is_standby_or_retired(status):
                raise StartupError("--add: a standby or a retired cluster takes no new member")
            if is_ready(status):
                return child
        if time.monotonic() > deadline:
            raise StartupError(
                f"--add: no node in {directory.path} is ready: start dead ones with --restart NAME"
            )
        time.sleep(POLL_S)
    raise StartupError(f"--add: no cluster runs in {directory.path}: start `warren dev` there first")


def _check_port(name: str, setting: str, port: int) -> None:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
        except (OSError, OverflowError) as error:
            reason = describe(error) if isinstance(error, OSError) else "there is no such port"
            raise StartupError(
                f"--add: {name} needs port {port} for {setting}: {reason}; "
                "free it, or start `warren dev` again with other ports"
            ) from error


def _start_and_wait(directory: DevDirectory, child: Child) -> None:
    """Wait until the node serves and has its votes."""
    write_file(child.start_request_file, "")
    deadline, has_answered = ProgressDeadline(), False
    while not (is_full_member(child.name, status := child.status()) or is_standby_or_retired(status)):
        has_answered = has_answered or status is not None
        if not is_running(directory.path):
            raise StartupError(f"`warren dev` has ended before node {child.name} was ready")
        if status is None and (line := child.startup_error()):
            raise StartupError(f"node {child.name}: {line}")
        # Not earlier: the test takes the lock for a moment, and a node that starts just then would fail.
        if has_answered and not is_running(child.config.data):
            raise StartupError(f"node {child.name} has ended: see {child.log}")
        deadline.check(child, status)
        time.sleep(POLL_S)
