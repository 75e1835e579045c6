"""Clusters of real processes for the tests and scripts of this directory.

Each node is an ordinary `warren serve` with a file of its own, started and ended here by its process id. Ports lie
below the range from which the kernel gives ports to clients, so that a node which was killed finds its own again.
"""

import base64
import contextlib
import fcntl
import json
import os
import re
import signal
import socket
import subprocess
import tempfile
import time
import tomllib
import urllib.request
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Self

from integration import fork_server
from integration.fork_server import PROGRAM

HOST = "127.0.0.1"
FIRST_PORT = int(os.environ.get("TEST_PORTS", "21000"))
"""AMQP ports begin here, HTTP 1000 and cluster ports 2000 above; those with TLS 3000 and 4000 above."""
BLOCK = 30
"""Between the first ports of two clusters. `warren dev` also listens just below its first port, and 20 above it."""
SECRET = "the-secret-of-a-test"
IS_RELAYED = bool(os.environ.get("TEST_RELAYED"))
"""Whether every cluster keeps its shards on three further nodes, so that all clients use them through the relay."""
RELAYED_PROGRAM = (str(Path(__file__).parent / "helpers" / "relayed_node.py"),)
STORAGE_OFFSETS = range(BLOCK - 4, BLOCK - 1)
NOT_FOR_STORAGE = dict.fromkeys(("amqps", "https", "metrics", "processes"))
"""Settings of a cluster that would make its storage nodes listen on ports which are not theirs."""
DISK_ALARM = {"store_size_bytes_max": "1GiB", "disk_free_bytes_min": (1 << 30) - 1}
"""Settings with which a node has its disk alarm from the start, however large the disk is."""
READY_S_MAX = 180.0
"""A node that a busy machine has starved stands aside for up to 80 s (`RECOVERY_MS_MAX`), and is not ready so long."""
END_S_MAX = 90.0
ANSWER_S_MAX = 90.0
"""Deadlines end a test that hangs, so a test that passes never waits for one. They say nothing about speed."""
POLL_S = 10.0
"""For a question that is asked again if there is no answer."""
BUG = re.compile(r"INTERNAL_ERROR - unexpected (?!MemoryError)")


class NotReady(Exception):
    """A node ended, or took too long."""


@dataclass(slots=True)
class Node:
    """One node and its process, if it runs."""

    name: str
    amqp: int
    http: int
    cluster: int
    home: Path
    program: tuple[str, ...] = PROGRAM
    process: fork_server.Process | None = None
    paused: bool = field(default=False)
    host: str = HOST

    @property
    def url(self) -> str:
        return f"amqp://guest:guest@{self.host}:{self.amqp}/%2F"

    @property
    def file(self) -> Path:
        return self.home / "warren.toml"

    @property
    def pid(self) -> int:
        assert self.process is not None, f"{self.name} does not run"
        return self.process.pid

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def log(self) -> str:
        """All that the node ever printed."""
        return (self.home / "warren.log").read_text(errors="replace")

    def last_words(self) -> str:
        """Why the process ended. A crash leaves its traceback in the data directory, and nothing in the log."""
        faults = "".join(file.read_text(errors="replace") for file in self.home.glob("data/**/faults"))
        code = self.process and self.process.returncode
        return f"{self.name} ended with {code}:\n{self.log()[-2000:]}{faults}"

    def start(self) -> None:
        """Start the process; does not wait."""
        self.home.mkdir(parents=True, exist_ok=True)
        self.paused = False
        arguments = ["serve", "--config", str(self.file)]
        if (
            not isinstance(self.program, fork_server.Release)
            and "bootstrap_wait_ms" not in self.file.read_text()
        ):
            arguments += ["--bootstrap-wait-ms", "0"]  # it would hold up each test of a single node
        with (self.home / "warren.log").open("ab") as log:
            self.process = fork_server.start(arguments, log, log, program=self.program, server=self.amqp)

    def kill(self) -> None:
        """SIGKILL, and wait until the process is gone."""
        assert self.process is not None
        self.process.kill()
        self.process.wait()
        self.process, self.paused = None, False

    def stop(self) -> int:
        """SIGTERM, and wait; returns the exit code."""
        assert self.process is not None
        self.resume()
        self.process.terminate()
        try:
            return self.process.wait(END_S_MAX)
        except subprocess.TimeoutExpired:
            self.kill()  # it would keep the ports of the next node
            raise
        finally:
            self.process = None

    def pause(self) -> None:
        os.kill(self.pid, signal.SIGSTOP)
        self.paused = True

    def resume(self) -> None:
        if self.is_running:
            os.kill(self.pid, signal.SIGCONT)
        self.paused = False

    def status(self, timeout_s: float = ANSWER_S_MAX) -> dict[str, Any]:
        """The node's /status; OSError where it does not answer."""
        request = urllib.request.Request(
            f"http://{self.host}:{self.http}/status", headers={"Prefer": "handling=lenient"}
        )
        with urllib.request.urlopen(request, timeout=timeout_s) as answer:
            result: dict[str, Any] = json.load(answer)
        return result

    def metric(self, name: str) -> float:
        """The sum of a metric's samples; 0.0 where there are none."""
        with urllib.request.urlopen(
            f"http://{self.host}:{self.http}/metrics", timeout=ANSWER_S_MAX
        ) as answer:
            lines = answer.read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if re.match(rf"{name}[{{ ]", line))

    def change_queue(self, name: str, arguments: Mapping[str, object]) -> None:
        """Change arguments of a queue while it runs."""
        self.api("PATCH", f"queues/%2F/{name}", {"arguments": arguments})

    def api(self, method: str, path: str, body: object = None) -> Any:
        """Ask the HTTP API; HTTPError if it refuses."""
        request = urllib.request.Request(
            f"http://{self.host}:{self.http}/api/{path}",
            None if body is None else json.dumps(body).encode(),
            {
                "Authorization": f"Basic {base64.b64encode(b'guest:guest').decode()}",
                "Content-Type": "application/json",
            },
            method=method,
        )
        with urllib.request.urlopen(request, timeout=ANSWER_S_MAX) as answer:
            return json.loads(answer.read() or b"null")

    def command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run the present `warren` with the URL of this node."""
        return fork_server.run([*arguments, "--url", f"http://{self.host}:{self.http}"], 2 * READY_S_MAX)

    def rss_bytes(self) -> int:
        """Memory that the process holds now."""
        with open(f"/proc/{self.pid}/statm", encoding="ascii") as file:
            return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    def loop_cpu_s(self) -> float:
        """The processor time that the main thread, which runs the event loop, has used."""
        fields = Path(f"/proc/{self.pid}/task/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")  # utime and stime

    def take_peak_bytes(self) -> int:
        """Return the peak memory of the node, and begin to measure a new peak."""
        status = Path(f"/proc/{self.pid}/status").read_text(encoding="ascii")
        Path(f"/proc/{self.pid}/clear_refs").write_text("5", encoding="ascii")
        return int(status.partition("VmHWM:")[2].split()[0]) << 10


class Cluster:
    """Nodes n1, n2 ... on this machine. Use as a context: whatever happens, no process is left."""

    def __init__(
        self,
        directory: Path,
        nodes: int = 3,
        settings: Mapping[str, object] | None = None,
        name: str = "test",
        *,
        is_relayed: bool = IS_RELAYED,
    ) -> None:
        """Args: directory: for data, files and logs; settings: more lines for every node's file, None for none."""
        self.directory = directory
        self._lock, self._base = claim_ports(nodes)
        self._settings = {"cluster_name": name, **(settings or {})}
        self._is_relayed = is_relayed
        self.storage_nodes: list[Node] = []
        self.nodes = [self._node(i) for i in range(nodes)]
        self.former_nodes: list[Node] = []
        peers = ",".join(f"{each.name}={HOST}:{each.cluster}" for each in self.nodes)
        for node in self.nodes:
            self._write(node, {"peers": peers, **self._settings})

    @property
    def members(self) -> list[Node]:
        """`nodes`, to which clients connect, and the storage nodes of a relayed cluster."""
        return self.nodes + self.storage_nodes

    @property
    def holders(self) -> list[Node]:
        """The nodes that may hold replicas of shards."""
        return self.storage_nodes or self.nodes

    def _node(self, offset: int) -> Node:
        assert offset < BLOCK
        port = self._base + offset
        name = f"s{STORAGE_OFFSETS.index(offset) + 1}" if offset in STORAGE_OFFSETS else f"n{offset + 1}"
        program = RELAYED_PROGRAM if self._is_relayed else PROGRAM
        return Node(name, port, port + 1000, port + 2000, self.directory / name, program)

    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        lines = {
            "name": node.name,
            "data": str(node.home / "data"),
            "amqp": f"{HOST}:{node.amqp}",
            "http": f"{HOST}:{node.http}",
            "cluster": f"{HOST}:{node.cluster}",
            "cluster_secret": SECRET,
            **settings,
        }
        node.home.mkdir(parents=True, exist_ok=True)
        # JSON writes texts and numbers as TOML does.
        node.file.write_text(
            "".join(f"{key} = {json.dumps(value)}\n" for key, value in lines.items() if value is not None)
        )

    def __enter__(self) -> Self:
        try:
            for node in self.nodes:
                node.start()
            self.wait_ready()
            if self._is_relayed:
                self._move_shards_away()
        except BaseException:
            self.close()
            raise
        return self

    def _move_shards_away(self) -> None:
        self.storage_nodes = [self._node(offset) for offset in STORAGE_OFFSETS]
        first = self.nodes[0]
        shared = {k: v for k, v in tomllib.loads(first.file.read_text()).items() if k.startswith("cluster_")}
        for node in self.storage_nodes:
            self._write(
                node, {"seeds": f"{HOST}:{first.cluster}", **self._settings, **shared, **NOT_FOR_STORAGE}
            )
            node.start()
        self.wait_ready(self.storage_nodes)
        names = {node.name for node in self.storage_nodes}

        def has_no_shard(node: Node) -> bool:
            status = node.status(POLL_S)
            holders = {each["node"] for shard in status["shards"][1:] for each in shard["replicas"]}
            return holders == names and not status["moves"] and not node.metric("warren_shards_held")

        for node in self.nodes:
            if not wait_for(partial(has_no_shard, node), READY_S_MAX, every_s=0.2):
                raise NotReady(f"{node.name} still has shards:\n{node.command('nodes').stdout}")
        self.wait_ready()

    def __exit__(self, *_: object) -> None:
        """A node goes on after a bug, but the test fails with it."""
        self.close()
        for node in self.members + self.former_nodes:
            if (node.home / "warren.log").exists() and (found := BUG.search(log := node.log())):
                raise AssertionError(f"{node.name} has met a bug:\n{log[: found.end()][-4000:]}")

    def close(self) -> None:
        """End every process: kindly first, surely in the end."""
        running = [node for node in self.members + self.former_nodes if node.is_running]
        for node in running:
            assert node.process is not None
            node.resume()
            node.process.terminate()
        deadline = time.monotonic() + END_S_MAX
        for node in running:
            assert node.process is not None
            try:
                node.process.wait(max(0.1, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                node.process.kill()
                node.process.wait()
            node.process = None
        self._lock.close()

    def __getitem__(self, name: str) -> Node:
        return next(node for node in self.members if node.name == name)

    def add(self, count: int = 1) -> list[Node]:
        """Let so many nodes join, and wait until they serve and have their votes."""
        added = self.start_joiners(count)
        self.wait_ready(added)
        self.wait_settled()
        return added

    def start_joiners(self, count: int = 1, settings: Mapping[str, object] | None = None) -> list[Node]:
        """Start blank nodes with the next names, whose seeds are the present nodes; does not wait."""
        seeds = ",".join(f"{HOST}:{each.cluster}" for each in self.nodes)
        first = len(self.nodes) + len(self.former_nodes)
        added = [self._node(first + i) for i in range(count)]
        for node in added:
            self._write(node, {"seeds": seeds, **self._settings, **(settings or {})})
            self.nodes.append(node)
            node.start()
        return added

    def drain(self, *nodes: Node) -> None:
        """Drain nodes as an operator does, and wait until their processes have ended."""
        staying = next(node for node in self.nodes if node not in nodes and node.is_running)
        done = staying.command("drain", *[node.name for node in nodes])
        assert done.returncode == 0, done.stdout + done.stderr
        for node in nodes:
            if node.process is not None:
                assert node.process.wait(END_S_MAX) == 0, node.log()[-2000:]
            self.forget(node)

    def forget(self, node: Node) -> None:
        """Move a node that is no member any more to `former_nodes`."""
        self.nodes.remove(node)
        self.former_nodes.append(node)

    def wait_settled(self, timeout_s: float = READY_S_MAX) -> None:
        """Wait until each running node has exactly `nodes` as members, and knows of no move."""
        names = sorted(node.name for node in self.members)

        def is_settled(node: Node) -> bool:
            status = node.status(POLL_S)
            return not status["moves"] and sorted(each["name"] for each in status["members"]) == names

        for node in self.nodes:
            if node.is_running and not wait_for(partial(is_settled, node), timeout_s, every_s=0.1):
                raise NotReady(
                    f"{node.name} is not settled after {timeout_s:.0f} s:\n{node.command('nodes').stdout}"
                )

    def restart(self, node: Node) -> None:
        """Start a node that is down, and wait until it serves."""
        node.start()
        self.wait_ready([node])

    def wait_ready(self, nodes: list[Node] | None = None, timeout_s: float = READY_S_MAX) -> None:
        """Wait until the nodes serve and know a leader of every group."""
        deadline = time.monotonic() + timeout_s
        wanted = nodes or self.members
        for node in wanted:
            while not _is_ready(node):
                ended = next((each for each in wanted if not each.is_running), None)
                if ended is not None:
                    raise NotReady(ended.last_words())
                if time.monotonic() > deadline:
                    logs = "\n".join(f"{each.name}: {each.log()[-2000:]}" for each in self.members)
                    raise NotReady(f"{node.name} is not ready after {timeout_s:.0f} s; {_seen(node)}\n{logs}")
                time.sleep(0.05)

    def group_of(self, queue: str) -> int:
        """The shard that a queue lives in."""
        found = [each for each in self._ask()["queues"] if each["name"] == queue]
        assert found, f"there is no queue {queue}"
        return int(found[0]["shard"])

    def leader(self, group: int) -> Node | None:
        """The node that most nodes take for the leader of a group; None where nobody knows one."""
        votes: dict[str, int] = {}
        for node in self.nodes:
            if node.is_running and not node.paused:
                with contextlib.suppress(OSError):
                    # A node that still waits for its place in the cluster lists no shards.
                    for shard in node.status(POLL_S)["shards"]:
                        if shard["group"] == group and (name := shard["leader"]):
                            votes[name] = votes.get(name, 0) + 1
        named = [node for node in self.members if node.name in votes]
        return max(named, key=lambda node: votes[node.name], default=None)

    def wait_leader(self, group: int, timeout_s: float = READY_S_MAX) -> Node:
        """The leader of a group, once there is one."""
        found = wait_for(lambda: self.leader(group), timeout_s)
        assert found is not None, f"group {group} has no leader after {timeout_s:.0f} s"
        return found

    def wait_caught_up(self, group: int, node: Node, timeout_s: float = READY_S_MAX) -> bool:
        """Wait until a node has applied what a group has committed by now; False if it does not.

        The goal is read once: under traffic, a node is always a little behind its leader.
        """
        self.wait_leader(group, timeout_s)
        # A follower may know of a commit before the leader does.
        asked = [each for each in self.members if each.is_running and not each.paused]
        goal = max(_shard(each.status(), group)["commit"] for each in asked)
        return bool(wait_for(lambda: _shard(node.status(), group)["applied"] >= goal, timeout_s))

    def wait_recovered(self, timeout_s: float = READY_S_MAX) -> float:
        """Wait until no node lacks anything that its disk lost; returns the seconds."""
        started = time.monotonic()

        def is_whole() -> bool:
            return not any(
                alarm["name"] == "healing" for node in self.members for alarm in node.status()["alarms"]
            )

        assert wait_for(is_whole, timeout_s), f"a node is not whole after {timeout_s:.0f} s"
        return time.monotonic() - started

    def counts(self, queue: str, node: Node) -> tuple[int, int]:
        """(ready, unacked) of a queue as a node sees them."""
        found = next(each for each in node.status()["queues"] if each["name"] == queue)
        return int(found["ready"]), int(found["unacked"])

    def _ask(self) -> dict[str, Any]:
        for node in self.nodes:
            if node.is_running and not node.paused:
                with contextlib.suppress(OSError):
                    return node.status(POLL_S)
        raise NotReady("no node answers")


def wait_for(condition: Any, timeout_s: float, every_s: float = 0.05) -> Any:
    """The first true value that the function returns, or its last value. An OSError counts as not yet."""
    deadline = time.monotonic() + timeout_s
    while True:
        value = None
        with contextlib.suppress(OSError):
            value = condition()
        if value or time.monotonic() > deadline:
            return value
        time.sleep(every_s)


@contextlib.contextmanager
def temporary_directory() -> Iterator[Path]:
    """A directory that goes when the block ends."""
    with tempfile.TemporaryDirectory(prefix="warren-") as name:
        yield Path(name)


@contextlib.contextmanager
def exclusively(path: Path) -> Iterator[None]:
    """Keep other processes out of the same block: tests run side by side. Args: path: any that exists."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _shard(status: dict[str, Any], group: int) -> dict[str, Any]:
    found: dict[str, Any] = next(shard for shard in status["shards"] if shard["group"] == group)
    return found


def _seen(node: Node) -> str:
    """What a node knows of the others, for a message."""
    try:
        status = node.status()
    except OSError as error:
        return f"it does not answer: {error}"
    up = [member["name"] for member in status["members"] if member["is_up"]]
    leaderless = [shard["group"] for shard in status["shards"] if not shard["leader"]]
    return f"up: {up}; without leader: {leaderless}"


def _is_ready(node: Node) -> bool:
    try:
        status = node.status(POLL_S)
    except OSError:
        return False
    is_ours = status["pid"] == (node.process.pid if node.process else None)
    return is_ours and status["is_ready"] and all(shard["leader"] for shard in status["shards"])


def claim_ports(nodes: int) -> tuple[Any, int]:
    """A block of ports that nobody uses, locked for as long as the returned file is open."""
    offsets = [*range(nodes), *STORAGE_OFFSETS]
    for base in range(FIRST_PORT, FIRST_PORT + 1000 - BLOCK, BLOCK):
        lock = open(Path(tempfile.gettempdir()) / f"warren-ports-{base}.lock", "wb")  # noqa: SIM115 - kept open
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            for port in (base + kind + i for kind in range(0, 5000, 1000) for i in offsets):
                with socket.socket() as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    probe.bind((HOST, port))
        except OSError:
            lock.close()
            continue
        return lock, base
    raise NotReady(f"no free ports from {FIRST_PORT} on")
