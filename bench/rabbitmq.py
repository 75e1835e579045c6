"""RabbitMQ 4.2 as a cluster of three nodes on this machine, to be measured beside; or as one, to be compared with.

python -m bench.rabbitmq start|stop     (`python -m bench --against rabbitmq` does both by itself)

It has ports, a directory, cookies and an epmd of its own, and meddles with no other RabbitMQ. Its programs
are taken from PATH; conda-forge has them. A node may open as many files as this process.
"""

import argparse
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

from bench.clusters import SCRATCH, ClusterError
from bench.ports import is_listening

AMQP_PORT = 26480
NODES = 3
REFERENCE = (4, 2)
"""The series that Warren is compared with. An older one is refused."""
INSTALL = "micromamba create -p DIR -c conda-forge rabbitmq-server=4.2, and put DIR/bin on PATH"
START_S_MAX = 120
END_POLL_S = 0.01
FOLDER = SCRATCH / "warren-bench-rabbitmq"


class Missing(ClusterError):
    """RabbitMQ is not installed, or is too old: one line that says what to do."""


def installed_version() -> str:
    """The version of the RabbitMQ on PATH. Raises Missing if there is none, or if it is too old."""
    control = shutil.which("rabbitmqctl")
    if control is None:
        raise Missing(f"RabbitMQ is not on PATH: {INSTALL}")
    done = subprocess.run(
        [control, "version"], capture_output=True, text=True, timeout=START_S_MAX, check=False
    )
    found = re.search(r"^(\d+)\.(\d+)\.\S+", done.stdout, re.MULTILINE)
    if found is None:
        raise Missing(f"`{control} version` names no version: {INSTALL}")
    if (int(found[1]), int(found[2])) < REFERENCE:
        raise Missing(f"RabbitMQ {found[0]} is older than {REFERENCE[0]}.{REFERENCE[1]}: {INSTALL}")
    return found[0]


class RabbitMq:
    """Starts the nodes, joins them, ends them; the data goes with them."""

    def __init__(
        self,
        folder: Path = FOLDER,
        nodes: int = NODES,
        ports_from: int = AMQP_PORT,
        *,
        plugins: Sequence[str] = (),
        settings: Sequence[str] = (),
        settings_of: Callable[[int], Sequence[str]] = lambda _: (),
        flags: str = "",
        has_mqtt: bool = False,
        has_stomp: bool = False,
        has_stream: bool = False,
    ) -> None:
        """Choose the place of the nodes.

        Args:
            folder: for their data.
            nodes: how many.
            ports_from: first of the AMQP ports; those between nodes lie 10 above, that of epmd 20 above.
            plugins: their names.
            settings: more lines of each node's rabbitmq.conf.
            settings_of: those for one node only, by its AMQP port.
            flags: of the Erlang machine, for what that file cannot set.
            has_mqtt: whether the nodes serve MQTT too, on the ports from 30 above.
            has_stomp: the same for STOMP, from 40 above.
            has_stream: the same for the stream protocol, from 50 above. Streams then replicate from 60 above.
        """
        self.name = "RabbitMQ"
        self.version = ""  # known once it has started
        self.hosts = [f"127.0.0.1:{ports_from + i}" for i in range(nodes)]
        self.mqtt_hosts = [f"127.0.0.1:{ports_from + 30 + i}" for i in range(nodes) if has_mqtt]
        self.stomp_hosts = [f"127.0.0.1:{ports_from + 40 + i}" for i in range(nodes) if has_stomp]
        self.stream_hosts = [f"127.0.0.1:{ports_from + 50 + i}" for i in range(nodes) if has_stream]
        self._folder = folder
        self._nodes = nodes
        self._ports_from = ports_from
        self._plugins = [*plugins, *["rabbitmq_mqtt"] * has_mqtt, *["rabbitmq_stomp"] * has_stomp]
        self._plugins += ["rabbitmq_stream"] * has_stream
        self._settings = settings
        self._settings_of = settings_of
        self._flags = flags
        self._started: list[subprocess.Popen[bytes]] = []

    def pids(self) -> list[int]:
        """The Erlang machine of each node that runs; the file may be older than the process that has its number now."""
        found = []
        for node in range(1, self._nodes + 1):
            file = self._folder / f"n{node}" / "mnesia" / f"{_name(node)}.pid"
            with contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError):
                pid = int(file.read_text())
                if os.fsencode(file.parent) in Path(f"/proc/{pid}/environ").read_bytes():
                    found.append(pid)
        return found

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    def start(self) -> None:
        """Start the nodes together; they find each other by their configuration."""
        self.version = installed_version()
        shutil.rmtree(self._folder, ignore_errors=True)
        for node in range(1, self._nodes + 1):
            self._prepare(node)
        self._start_all()

    def kill_and_restart(self) -> None:
        """Kill all nodes, and start them with their data."""
        self._kill_all()
        self._start_all()

    def control(self, *command: str) -> str:
        """What rabbitmqctl prints for the first node. Raises ClusterError."""
        return self._control(1, *command) or ""

    def _start_all(self) -> None:
        for node in range(1, self._nodes + 1):
            self._start(node)
        for node in range(1, self._nodes + 1):
            self._wait_until_started(node)
        if self._nodes > 1:
            self._control(1, "await_online_nodes", str(self._nodes))

    def stop(self) -> None:
        """End the nodes and their epmd."""
        # Nobody needs the data: killed they are gone at once, where a node that is told to stop may take minutes.
        self._kill_all()
        if shutil.which("epmd"):
            # It ends only when it is asked to.
            subprocess.run(["epmd", "-kill"], env=self._environment(1), capture_output=True, check=False)
        shutil.rmtree(self._folder, ignore_errors=True)

    def _kill_all(self) -> None:
        for pid in self.pids():
            os.kill(pid, signal.SIGKILL)
            while _is_running(pid):
                time.sleep(END_POLL_S)
        while self._started:
            process = self._started.pop()
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def _prepare(self, node: int) -> None:
        home = self._folder / f"n{node}"
        (home / "log").mkdir(parents=True)
        lines = [
            f"listeners.tcp.1 = 127.0.0.1:{self._ports_from + node - 1}",
            "loopback_users = none",
            "log.console = false",
            *self._settings,
            *self._settings_of(self._ports_from + node - 1),
        ]
        if self._nodes > 1:
            lines.append("cluster_formation.peer_discovery_backend = classic_config")
            peers = range(1, self._nodes + 1)
            lines += [f"cluster_formation.classic_config.nodes.{peer} = {_name(peer)}" for peer in peers]
        if self.mqtt_hosts:
            lines.append(f"mqtt.listeners.tcp.1 = {self.mqtt_hosts[node - 1]}")
        if self.stomp_hosts:
            lines.append(f"stomp.listeners.tcp.1 = {self.stomp_hosts[node - 1]}")
        if self.stream_hosts:
            lines += [
                f"stream.listeners.tcp.1 = {self.stream_hosts[node - 1]}",
                f"stream.replication.port_range.min = {self._ports_from + 60}",
                f"stream.replication.port_range.max = {self._ports_from + 89}",
            ]
        (home / "rabbitmq.conf").write_text("\n".join(lines) + "\n")
        (home / "enabled_plugins").write_text(f"[{','.join(self._plugins)}].\n")
        cookie = self._folder / ".erlang.cookie"
        cookie.write_text("WARRENBENCH")
        cookie.chmod(0o400)

    def _environment(self, node: int) -> dict[str, str]:
        home = self._folder / f"n{node}"
        return {
            **os.environ,
            "HOME": str(self._folder),
            "ERL_EPMD_PORT": str(self._ports_from + 20),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            # Otherwise epmd refuses to end until it has noticed that its nodes are gone.
            "ERL_EPMD_RELAXED_COMMAND_CHECK": "1",
            "RABBITMQ_NODENAME": _name(node),
            "RABBITMQ_DIST_PORT": str(self._ports_from + 10 + node - 1),
            "RABBITMQ_CONFIG_FILE": str(home / "rabbitmq.conf"),
            "RABBITMQ_MNESIA_BASE": str(home / "mnesia"),
            "RABBITMQ_LOG_BASE": str(home / "log"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(home / "enabled_plugins"),
            "RABBITMQ_PID_FILE": str(home / "mnesia" / f"{_name(node)}.pid"),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": f"-setcookie {self._cookie()} {self._flags}",
            "RABBITMQ_CTL_ERL_ARGS": f"-setcookie {self._cookie()}",
        }

    @staticmethod
    def _cookie() -> str:
        return "WARRENBENCH"

    def _start(self, node: int) -> None:
        with (self._folder / f"n{node}.out").open("ab") as output:
            process = subprocess.Popen(
                ["rabbitmq-server"],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=self._environment(node),
                cwd=self._folder,
                start_new_session=True,
            )
        self._started.append(process)

    def _wait_until_started(self, node: int) -> None:
        """A node listens at the end of its start. To ask it sooner would take a second of CPU each time."""
        process, deadline = self._started[node - 1], time.monotonic() + START_S_MAX
        port = self._ports_from + node - 1
        while not is_listening(port) or self._control(node, "await_startup", must_succeed=False) is None:
            if process.poll() is not None or time.monotonic() > deadline:
                last = " ".join((self._folder / f"n{node}.out").read_text(errors="replace").split())[-300:]
                raise ClusterError(f"node {node} of RabbitMQ did not start: {last}")
            time.sleep(0.1)

    def _control(self, node: int, *command: str, must_succeed: bool = True) -> str | None:
        done = subprocess.run(
            ["rabbitmqctl", "--quiet", "--node", _name(node), "--erlang-cookie", self._cookie(), *command],
            env=self._environment(node),
            cwd=self._folder,
            capture_output=True,
            text=True,
            timeout=START_S_MAX,
            check=False,
        )
        if must_succeed and done.returncode != 0:
            raise ClusterError(
                f"rabbitmqctl {' '.join(command)}: {(done.stderr or done.stdout).strip()[:300]}"
            )
        return None if done.returncode else done.stdout


def _is_running(pid: int) -> bool:
    """An ended process is a zombie until its parent has waited for it."""
    try:
        return "\nState:\tZ" not in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False


def _name(node: int) -> str:
    return f"warrenbench{node}@localhost"


def main() -> int:
    """Start or stop, for use by hand."""
    parser = argparse.ArgumentParser(prog="python -m bench.rabbitmq", description="RabbitMQ on this machine")
    parser.add_argument("command", choices=("start", "stop"))
    cluster = RabbitMq()
    try:
        if parser.parse_args().command == "stop":
            cluster.stop()
        else:
            cluster.start()
            print(f"RabbitMQ {cluster.version}", file=sys.stderr)
            print(",".join(cluster.hosts))
    except ClusterError as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
