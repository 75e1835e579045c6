"""`warren dev`: a cluster on this machine, one child process a node, for trying and for testing.

The parent only starts, watches and ends its children; each is an ordinary `warren serve` on a file that the
parent wrote, so a node may as well be started by hand. A node that dies stays dead until a restart is requested:
what dies on purpose in a test must not come back by itself. `--restart` creates a file that the parent polls.
"""

import ctypes
import os
import secrets
import shlex
import signal
import subprocess
import sys
import time
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from types import FrameType

from node.cli.certs import link_ca
from node.cli.http_client import RequestError, Target, send_request
from node.cli.status import Json, fetch
from node.config.settings import Config, ConfigError, load
from node.net.tls.ca import CertificateAuthority
from node.storage.data_directory import (
    StartupError,
    is_running,
    lock_directory,
    read_pid,
    write_file,
    write_pid,
)
from node.system.memory import usable_bytes

HOST = "127.0.0.1"
METRICS_ABOVE = 20
"""The port for metrics is so far above that for HTTP, as in RabbitMQ: 15692 and 15672."""
NODES_DEFAULT = 3
READY_S_MAX = 60.0
STOP_TIMEOUT_S = 15.0
POLL_S = 0.05
SECRET_BYTES = 32
PR_SET_PDEATHSIG = 1
# Settings of one node: a variable of the shell must not give all nodes the same name or port.
OWN_SETTINGS = (
    *("NAME", "CLUSTER_NAME", "DATA", "AMQP", "HTTP", "CLUSTER", "PEERS", "CONFIG"),
    *("CLUSTER_SECRET", "CLUSTER_SECRET_FILE"),
)


@dataclass(slots=True, frozen=True)
class DevOptions:
    """`nodes`: None for as many as before, or the default."""

    data: Path
    nodes: int | None
    amqp_port: int
    http_port: int
    cluster_port: int
    restart: str | None
    tls: bool


@dataclass(slots=True)
class Child:
    """A node and its process, if it has one that is ours."""

    config: Config
    file: Path
    process: subprocess.Popen[bytes] | None = None
    log_start: int = 0

    @property
    def log(self) -> Path:
        return self.config.data / "warren.log"

    @property
    def restart_file(self) -> Path:
        """The file by which `--restart` requests a start of this node."""
        return self.config.data / "warren.restart"


def run_dev(options: DevOptions) -> int:
    """Run the cluster until a signal stops it; returns the exit code."""
    if options.restart is not None:
        return _restart(options.data, options.restart)
    lock = lock_directory(options.data)
    try:
        write_pid(options.data, is_needed=False)
        names = _names(options)
        _make_secret(_secret_file(options.data))
        files = [_write_config(options, names, number) for number in range(len(names))]
        return _Supervisor([Child(load(file, {}), file) for file in files]).run()
    finally:
        (options.data / "warren.pid").unlink(missing_ok=True)
        os.close(lock)


def _names(options: DevOptions) -> list[str]:
    existing = len(sorted(options.data.glob("n[1-9]/warren.toml")))
    count = options.nodes or existing or NODES_DEFAULT
    if existing and count != existing:
        raise ConfigError(f"--nodes: {options.data} holds a cluster of {existing} nodes, not {count}")
    return [f"n{number + 1}" for number in range(count)]


def _secret_file(data: Path) -> Path:
    return data.absolute() / "warren.secret"


def _make_secret(file: Path) -> None:
    """Make the secret of the cluster at its first start. Only the user of the cluster can read it."""
    if not file.exists():
        write_file(file, f"{secrets.token_hex(SECRET_BYTES)}\n", mode=0o600)


def _write_config(options: DevOptions, names: list[str], number: int) -> Path:
    """Write the settings of a node; the ports may change from run to run, names and data may not."""
    home = options.data.absolute() / names[number]
    home.mkdir(exist_ok=True)
    text = ["# Written by `warren dev` at each start."]
    values = {
        "name": names[number],
        "data": str(home),
        "amqp": f"localhost:{options.amqp_port + number}",  # ::1 too: some clients try it first
        "http": f"{HOST}:{options.http_port + number}",
        "metrics": f"{HOST}:{options.http_port + METRICS_ABOVE + number}",
        "cluster": f"{HOST}:{options.cluster_port + number}",
        "peers": ",".join(f"{name}={HOST}:{options.cluster_port + i}" for i, name in enumerate(names)),
        "cluster_secret_file": str(_secret_file(options.data)),
        "memory_bytes_max": str(usable_bytes() // len(names)),
        **(_tls(options, names[number], number) if options.tls else {}),
    }
    text += [f"{key} = {_toml(value)}" for key, value in values.items()]
    write_file(home / "warren.toml", "\n".join(text) + "\n")
    return home / "warren.toml"


def _tls(options: DevOptions, name: str, number: int) -> dict[str, str]:
    """The settings for TLS. The ports go down from those without TLS: 5671, 5670 ..., as 5672 is taken."""
    ca = CertificateAuthority(options.data.absolute() / "certs")
    certificate, key = ca.make(name, ("localhost", HOST, "::1"))
    files = {
        "certificate_file": str(certificate),
        "key_file": str(key),
        "authority_file": str(link_ca(ca.file)),  # earlier releases know only this name of ca_file
    }
    return {
        "amqps": f"localhost:{options.amqp_port - 1 - number}",
        "https": f"localhost:{options.http_port - 1 - number}",
        **{f"tls_{key}": value for key, value in files.items()},
        **{f"cluster_{key}": value for key, value in files.items()},
    }


def _toml(value: str) -> str:
    return '"' + value.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _restart(data: Path, name: str) -> int:
    """Have a dead node started by the `warren dev` that runs on the data, or run it here if there is none."""
    file = data / name / "warren.toml"
    if "/" in name or not file.exists():
        raise ConfigError(f"--restart: there is no node {name!r} in {data}")
    child = Child(load(file, {}), file)
    if is_running(child.config.data):
        raise StartupError(f"node {name} is running as process {read_pid(child.config.data)}")
    if not is_running(data):
        lock = lock_directory(data)
        try:
            return _Supervisor([child]).run()
        finally:
            os.close(lock)
    write_file(child.restart_file, "")
    deadline = time.monotonic() + READY_S_MAX
    while child.restart_file.exists() or not _is_ready(child):
        if time.monotonic() > deadline or not is_running(data):
            raise StartupError(f"node {name} is not ready: see {child.log}")
        if (
            not child.restart_file.exists()
            and not is_running(child.config.data)
            and (line := _startup_error(child))
        ):
            raise StartupError(f"node {name}: {line}")
        time.sleep(POLL_S)
    print(f"ready    {name} again, {_url(child.config)}", flush=True)
    return 0


@dataclass(slots=True)
class _Supervisor:
    children: list[Child]
    _is_stopping: bool = field(default=False)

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
        for child in self.children:
            child.restart_file.unlink(missing_ok=True)
            _start(child)
        if not self._wait_until_ready(started + READY_S_MAX):
            return 0
        print(_welcome(self.children, time.monotonic() - started), flush=True)
        while not self._is_stopping:
            for child in self.children:
                self._poll_child(child)
            time.sleep(POLL_S)
        return 0

    def _wait_until_ready(self, deadline: float) -> bool:
        """Wait until every node serves and knows a leader of every group; False if a signal comes first."""
        waiting = list(self.children)
        while waiting and not self._is_stopping:
            for child in waiting:
                if child.process is not None and child.process.poll() is not None:
                    self._raise_exited(child)
            waiting = [child for child in waiting if not _is_ready(child)]
            if waiting and time.monotonic() > deadline:
                names = ", ".join(child.config.name for child in waiting)
                raise StartupError(f"not ready after {READY_S_MAX:.0f} s: {names} (see {waiting[0].log})")
            time.sleep(POLL_S)
        return not self._is_stopping

    def _raise_exited(self, child: Child) -> None:
        assert child.process is not None
        line = _startup_error(child) or f"ended with code {child.process.returncode}, see {child.log}"
        if child.process.returncode == 2:
            raise ConfigError(f"node {child.config.name}: {line}")
        raise StartupError(f"node {child.config.name}: {line}")

    def _poll_child(self, child: Child) -> None:
        """Report that the node has exited, and start it if that was requested."""
        name = child.config.name
        if child.process is not None and (code := child.process.poll()) is not None:
            child.process = None
            how = f"by signal {-code}" if code < 0 else f"with code {code}"
            print(f"node {name} ended {how}; to start it again: {serve_line(child)}", flush=True)
        if child.restart_file.exists():
            child.restart_file.unlink()
            if not is_running(child.config.data):
                _start(child)


def _start(child: Child) -> None:
    child.config.data.mkdir(parents=True, exist_ok=True)
    hidden = {f"WARREN_{name}" for name in (*OWN_SETTINGS, "IN_IMAGE")}
    # Variables that are meant for a RabbitMQ must not replace the login that `warren dev` prints.
    hidden |= {name for name in os.environ if name.startswith("RABBITMQ_")}
    parent = os.getpid()
    with child.log.open("ab") as log:
        child.log_start = log.tell()
        child.process = subprocess.Popen(
            [sys.executable, "-P", "-m", "node", "serve", "--config", str(child.file)],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            env={key: value for key, value in os.environ.items() if key not in hidden},
            # Each node gets its own session. So Ctrl-C reaches only the parent, which ends the nodes in order.
            # Linux may also give each session equal processor time. A node must not share that time with clients.
            start_new_session=True,
            # The parent has one thread, so running code between fork and exec is safe.
            preexec_fn=lambda: _die_with_parent(parent),  # noqa: PLW1509
        )


def _die_with_parent(parent: int) -> None:
    """Have the kernel end this process when its parent dies, even by SIGKILL."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    if os.getppid() != parent:
        os._exit(1)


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


def _is_ready(child: Child) -> bool:
    try:
        status: Json = fetch(f"http://{child.config.http}", "/status?queues=0", timeout_s=1.0)
    except RequestError:
        return False
    shards = status["shards"]
    assert isinstance(shards, list)
    # Another cluster may answer on this port while our node is about to find it taken.
    is_ours = status["pid"] == read_pid(child.config.data)
    return is_ours and bool(status["is_ready"]) and all(shard["leader"] for shard in shards)


def _startup_error(child: Child) -> str | None:
    """The line that a node printed when it could not start."""
    try:
        with child.log.open("rb") as log:
            log.seek(child.log_start)
            lines = log.read().decode("utf-8", "replace").splitlines()
    except OSError:
        return None
    errors = [line.removeprefix("warren: ") for line in lines if line.startswith("warren: ")]
    return errors[-1] if errors else None


def command() -> str:
    """How the user calls the command `warren` from where they stand."""
    script = Path(sys.argv[0])
    if script.name == "warren":
        return shlex.quote(sys.argv[0])
    return f"{shlex.quote(sys.executable)} -m node"


def serve_line(child: Child) -> str:
    """The line that starts a node by hand."""
    return f"{command()} serve --config {shlex.quote(str(child.file))}"


def _welcome(children: list[Child], took_s: float) -> str:
    first, last = children[0].config, children[-1].config
    nodes = "1 node" if len(children) == 1 else f"{len(children)} nodes"
    lines = [
        f"ready    {nodes} after {took_s:.1f} s, data in {first.data.parent}",
        "",
        "connect  " + "\n         ".join(f"{_url(child.config)}  {child.config.name}" for child in children),
        _page(first),
        *_tls_lines(children),
        "",
        f"try      send through {first.name}, take it from {last.name}, look at the cluster:",
        _try(first, "queues declare hello"),
        _try(first, "publish hello hi"),
        _try(last, "get hello --ack"),
        _try(first, "status"),
        "",
        "restart  a node that died:",
        *[f"  {serve_line(child)}" for child in children],
        "",
        "Ctrl-C ends the cluster; the data stays.",
    ]
    return "\n".join(lines)


def _page(config: Config) -> str:
    """The address of the management page, or how to get the page if the node has none."""
    url = f"http://{config.http}"
    if (
        send_request(Target.parse(url, "http"), "GET", "/", timeout_s=READY_S_MAX).status
        == HTTPStatus.NOT_FOUND
    ):
        return "page     not built: install npm, then install Warren again (in a clone: make page)"
    return f"page     {url}  user guest, password guest"


def _tls_lines(children: list[Child]) -> list[str]:
    """Where clients find TLS, and what they need for it."""
    first = children[0].config
    if first.amqps is None:
        return []
    urls = [
        f"amqps://guest:guest@localhost:{child.config.amqps.port}" for child in children if child.config.amqps
    ]
    return ["with TLS " + "\n         ".join([*urls, f"clients trust {first.tls_ca_file}"])]


def _url(config: Config) -> str:
    return f"amqp://guest:guest@{HOST}:{config.amqp.port}"


def _try(config: Config, arguments: str) -> str:
    return f"  {command()} {arguments} --url http://{config.http}"
