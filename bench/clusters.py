"""The clusters that are measured: a local Warren, or a remote broker."""

import base64
import ctypes
import http.client
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from types import TracebackType
from typing import Any, Protocol, Self

from bench.ports import PortBlock
from node.net.tls.ca import CertificateAuthority

WARREN = "Warren"
BASELINE = "Warren baseline"
NODES = 3
NODES_MAX = 9
PROCESSES_MAX = 4
PROCESS_PORT_STEP = 10
STOMP_OFFSET = 1
AMQP_OFFSET = 10
AMQPS_OFFSET = 19
HTTP_OFFSET = 20
MQTT_OFFSET = 30
WEB_STOMP_OFFSET = 50
CLUSTER_OFFSET = 60
STREAM_OFFSET = 70
"""Where the ports of the first node lie in the cluster's block. Its metrics take 40, and further processes 70 to 99."""
READY_S_MAX = 90.0
STOP_S_MAX = 30.0
SETTLED_S = 2.0
YOUNG_S = 7.0
"""For so long after it has settled, an idle cluster sends up to twice the frames that it sends later."""
AT_REST_S = 20.0
"""After so long without work, a node runs its passes only now and then."""
MIB = 1 << 20
GUEST = f"Basic {base64.b64encode(b'guest:guest').decode()}"
SCRATCH = Path("/var/tmp")
"""Where data goes: kept over a reboot, so never a file system in memory, on which fsync costs nothing."""


class ClusterError(Exception):
    """A cluster did not start: one line."""


class Cluster(Protocol):
    """What the benchmark knows of a cluster."""

    name: str
    hosts: list[str]

    def pids(self) -> list[int]:
        """Processes of the nodes, as far as they run here and are known."""

    def __enter__(self) -> Self: ...

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None: ...


class Remote:
    """A cluster that somebody else runs."""

    def __init__(self, name: str, hosts: list[str]) -> None:
        self.name = name
        self.hosts = hosts

    def pids(self) -> list[int]:
        """Unknown."""
        return []

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Leave it running."""


class Warren:
    """Nodes on this machine, in a temporary data directory."""

    def __init__(
        self,
        nodes: int = NODES,
        *,
        processes: int = 1,
        checkout: Path | None = None,
        environment: dict[str, str] | None = None,
        has_amqps: bool = False,
        has_mqtt: bool = False,
        has_stomp: bool = False,
        has_stream: bool = False,
    ) -> None:
        """`checkout`: another one, with its own .venv, to run as the baseline. `environment`: of every node."""
        assert nodes <= NODES_MAX and processes <= (1 if has_stream else PROCESSES_MAX)
        self.name = WARREN if checkout is None else BASELINE
        self._python = sys.executable if checkout is None else str(checkout / ".venv/bin/python")
        self._ports = PortBlock()
        self.nodes = range(nodes)
        self.processes = processes
        self.hosts = self._hosts(AMQP_OFFSET)
        self.mqtt_hosts = self._hosts(MQTT_OFFSET)
        self.stomp_hosts = self._hosts(STOMP_OFFSET)
        self.web_stomp_hosts = self._hosts(WEB_STOMP_OFFSET)
        self.stream_hosts = self._hosts(STREAM_OFFSET)
        self.cluster_ports = [self._ports.base + CLUSTER_OFFSET + node for node in self.nodes]
        self._environment = dict(environment or {})
        self._shape = [f"--nodes={nodes}"]
        if has_mqtt:
            self._shape.append(f"--mqtt-port={self._ports.base + MQTT_OFFSET}")
        if has_stomp:
            self._shape.append(f"--stomp-port={self._ports.base + STOMP_OFFSET}")
            self._shape.append(f"--web-stomp-port={self._ports.base + WEB_STOMP_OFFSET}")
        if has_stream:
            self._shape.append(f"--stream-port={self._ports.base + STREAM_OFFSET}")
        if processes > 1:  # a baseline may not know the flag
            self._shape.append(f"--processes={processes}")
            self._environment["WARREN_CLUSTER_PORT_STEP"] = str(PROCESS_PORT_STEP)
        self._folder = tempfile.TemporaryDirectory(
            prefix="warren-bench-", dir=SCRATCH, ignore_cleanup_errors=True
        )
        self._process: subprocess.Popen[bytes] | None = None
        self.amqps_hosts = self._open_amqps() if has_amqps else []

    def _open_amqps(self) -> list[str]:
        """By the environment, which suits only one node. `warren dev --tls` would also encrypt between processes."""
        (host,) = self._hosts(AMQPS_OFFSET)
        certificate, key = CertificateAuthority(Path(self._folder.name) / "certs").make("n1", ("127.0.0.1",))
        self._environment |= {
            "WARREN_AMQPS": host,
            "WARREN_TLS_CERTIFICATE_FILE": str(certificate),
            "WARREN_TLS_KEY_FILE": str(key),
        }
        return [host]

    def _hosts(self, offset: int) -> list[str]:
        return [f"127.0.0.1:{self._ports.base + offset + node}" for node in self.nodes]

    @property
    def environment(self) -> dict[str, str]:
        return {**os.environ, **self._environment}

    @property
    def data(self) -> Path:
        """Data directory of the cluster."""
        return Path(self._folder.name) / "data"

    def pids(self) -> list[int]:
        """Process of each node."""
        return [self.pid(node) for node in self.nodes]

    def pid(self, node: int) -> int:
        """Process of a node, from 0."""
        return int((self.data / f"n{node + 1}" / "warren.pid").read_text())

    def children(self, node: int) -> list[int]:
        """The processes that a node of several processes supervises."""
        return children_of(self.pid(node))

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self._remove()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._remove()

    def _remove(self) -> None:
        self.stop()
        self._folder.cleanup()
        self._ports.release()

    def start(self) -> None:
        """Start all nodes and wait until they serve."""
        log = Path(self._folder.name) / "warren.log"
        with log.open("ab") as output:
            self._process = subprocess.Popen(
                [*self._command(), *self._shape],
                stdout=output,
                stderr=output,
                env=self.environment,
                process_group=0,
            )
        deadline = time.monotonic() + READY_S_MAX
        while not all(self.is_ready(node) for node in self.nodes):
            if self._process.poll() is not None or time.monotonic() > deadline:
                self.stop()
                raise ClusterError(f"Warren did not start: {log.read_text(errors='replace').strip()[-300:]}")
            time.sleep(0.05)

    def wait_until_settled(self) -> None:
        """Wait until no replica or vote moves, and the same nodes have led the shards for `SETTLED_S`."""
        deadline = time.monotonic() + READY_S_MAX
        leaders, since = None, time.monotonic()
        while time.monotonic() - since < SETTLED_S:
            if time.monotonic() > deadline:
                raise ClusterError(f"{len(self.nodes)} nodes have not settled after {READY_S_MAX:.0f} s")
            time.sleep(SETTLED_S / 4)
            now = self._leaders_at_rest()
            if now is None or now != leaders:
                leaders, since = now, time.monotonic()

    def _leaders_at_rest(self) -> list[str] | None:
        """None while something moves."""
        request = urllib.request.Request(f"{self.http(0)}/api/cluster", headers={"Authorization": GUEST})
        try:
            with urllib.request.urlopen(request, timeout=STOP_S_MAX) as answer:
                cluster = json.load(answer)
        except (OSError, http.client.HTTPException) as error:
            raise ClusterError(f"GET {request.full_url}: {error}") from error
        status = self.status(0)
        if status is None or cluster["moves"] or not cluster["is_current"]:
            return None
        return [shard["leader"] for shard in status["shards"]]

    def stop(self) -> None:
        """Stop all nodes; the data stays."""
        process, self._process = self._process, None
        if process is None:
            return
        process.send_signal(signal.SIGTERM)
        try:
            process.wait(STOP_S_MAX)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    def kill(self, node: int) -> None:
        """Kill one node, from 0."""
        os.kill(self.pid(node), signal.SIGKILL)
        while self.status(node) is not None:
            time.sleep(0.01)

    def is_ready(self, node: int) -> bool:
        """Whether a node serves, and knows a leader of every shard."""
        status = self.status(node)
        return status is not None and bool(status["is_ready"]) and all(s["leader"] for s in status["shards"])

    def http(self, node: int) -> str:
        """The address of a node's HTTP, from 0."""
        return f"http://127.0.0.1:{self._ports.base + HTTP_OFFSET + node}"

    def shards_of_queues(self) -> dict[str, int]:
        """By name, of the first hundred."""
        status = self.status(0, queues=100, timeout_s=STOP_S_MAX)
        if status is None:
            raise ClusterError("the first node does not answer")
        return {queue["name"]: queue["shard"] for queue in status["queues"]}

    def status(self, node: int, *, queues: int = 0, timeout_s: float = 1) -> dict[str, Any] | None:
        """The /status of a node; None if it does not answer."""
        try:
            with urllib.request.urlopen(
                f"{self.http(node)}/status?queues={queues}", timeout=timeout_s
            ) as answer:
                status: dict[str, Any] = json.load(answer)
        except OSError, ValueError, http.client.HTTPException:
            return None
        return status

    def command(self, *words: str) -> list[str]:
        """`warren` of this cluster's checkout. Without -P, a baseline would import that of the working directory."""
        return [self._python, "-P", "-m", "node", *words]

    def _command(self) -> list[str]:
        offsets = {"--amqp-port": AMQP_OFFSET, "--http-port": HTTP_OFFSET, "--cluster-port": CLUSTER_OFFSET}
        ports = [f"{flag}={self._ports.base + offset}" for flag, offset in offsets.items()]
        return self.command("dev", "--data", str(self.data), *ports)


def children_of(pid: int) -> list[int]:
    """Those that its main thread started."""
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def cpu_s(pid: int) -> float:
    """CPU time that a process has used. Its clock counts nanoseconds, where /proc has hundredths of a second."""
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, f"process {pid}: {os.strerror(error)}")
    return time.clock_gettime(clock.value)


def private_bytes(pid: int) -> int:
    """Resident memory of the process alone; pages of the store's file map are page cache and not counted."""
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Anonymous:"):
            return int(line.split()[1]) * 1024
    raise ClusterError("the kernel reports no private memory")


def written_bytes(pid: int) -> int:
    """Bytes that a process has caused to be written to disk."""
    return _io_count(pid, "write_bytes")


def read_bytes(pid: int) -> int:
    """Bytes that a process has caused to be read from disk. What the page cache had is not among them."""
    return _io_count(pid, "read_bytes")


def _io_count(pid: int, name: str) -> int:
    lines = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(lines[name])


def folder_bytes(folder: Path) -> int:
    """Disk space that a folder takes."""
    return sum(file.stat().st_blocks * 512 for file in folder.rglob("*") if file.is_file())
