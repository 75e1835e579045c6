"""One node of `warren dev`: its files, its process, and what it says of itself."""

import os
import re
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from node.cli.dev.optional_ports import OPTIONAL_SETTINGS
from node.cli.http_client import Request, RequestError, Target, send_request
from node.cli.status import fetch
from node.config.settings import Config, load
from node.runtime.processes.child import die_with_parent
from node.storage import fsync
from node.storage.pid_file import read_pid

READY_S_MAX = 60.0
POLL_S = 0.05
START_REQUEST_FILE = "warren.restart"
"""In the folder of a node, it asks the running `warren dev` to start that node."""
# Settings of one node: a variable of the shell must not give all nodes the same name or port.
PER_NODE_SETTINGS = (
    *("NAME", "FORMER_NAME", "CLUSTER_NAME", "DATA", "AMQP", "HTTP", "CLUSTER", "CONFIG"),
    *map(str.upper, OPTIONAL_SETTINGS),
    *("PEERS", "SEEDS", "ADVERTISE", "CLUSTER_SECRET", "CLUSTER_SECRET_FILE"),
)


@dataclass(slots=True)
class Child:
    """A node and its process, if it has one that is ours. `log_start`: what the log has before it is old."""

    config: Config
    file: Path
    process: subprocess.Popen[bytes] | None = None
    log_start: int = 0

    @classmethod
    def load(cls, file: Path) -> Self:
        child = cls(load(file, {}), file)
        child.log_start = child.log.stat().st_size if child.log.exists() else 0
        return child

    @property
    def name(self) -> str:
        return self.config.name

    @property
    def log(self) -> Path:
        return self.config.data / "warren.log"

    @property
    def start_request_file(self) -> Path:
        return self.config.data / START_REQUEST_FILE

    def start(self) -> None:
        fsync.make_directory(self.config.data)
        hidden = {f"WARREN_{name}" for name in (*PER_NODE_SETTINGS, "IN_IMAGE", "TRUST_LOOPBACK")}
        # Variables that are meant for a RabbitMQ must not replace the login that `warren dev` prints.
        hidden |= {name for name in os.environ if name.startswith("RABBITMQ_")}
        parent = os.getpid()
        with self.log.open("ab") as log:
            self.log_start = log.tell()
            self.process = subprocess.Popen(
                [
                    sys.executable,
                    "-P",
                    "-m",
                    "node",
                    "serve",
                    "--config",
                    str(self.file),
                    "--guest-warning=false",
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={key: value for key, value in os.environ.items() if key not in hidden},
                # Each node gets its own session. So Ctrl-C reaches only the parent, which ends the nodes in order.
                # Linux may also give each session equal processor time. A node must not share that time with clients.
                start_new_session=True,
                # The parent has one thread, so running code between fork and exec is safe.
                preexec_fn=lambda: die_with_parent(parent, signal.SIGTERM),  # noqa: PLW1509
            )

    def status(self) -> dict[str, Any] | None:
        """None if the node does not answer."""
        try:
            status: Any = fetch(f"http://{self.config.http}", "/status?queues=0", timeout_s=1.0)
        except RequestError:
            return None
        # Another cluster may answer on this port while our node is about to find it taken.
        return status if status["pid"] == read_pid(self.config.data) else None

    def copied_bytes(self) -> int:
        """Of the snapshots that the process has received; 0 if it does not say."""
        try:
            response = send_request(
                Target.parse(f"http://{self.config.http}", "http"), Request("GET", "/metrics"), timeout_s=1.0
            )
        except RequestError:
            return 0
        found = re.search(rb"(?m)^warren_snapshot_received_bytes_total\S* (\S+)$", response.body)
        return int(float(found[1])) if found else 0

    def startup_error(self) -> str | None:
        """The line that a node printed when it could not start."""
        try:
            with self.log.open("rb") as log:
                log.seek(self.log_start)
                lines = log.read().decode("utf-8", "replace").splitlines()
        except OSError:
            return None
        errors = [line.removeprefix("warren: ") for line in lines if line.startswith("warren: ")]
        return errors[-1] if errors else None


def is_ready(status: dict[str, Any] | None) -> bool:
    """Whether a node serves and knows a leader of every group."""
    return status is not None and status["is_ready"] and all(shard["leader"] for shard in status["shards"])


def standby_status_of(status: dict[str, Any] | None) -> dict[str, Any] | None:
    """What `GET /api/standby` would say. None while a node joins."""
    return None if status is None else status["standby"]


def is_standby_or_retired(status: dict[str, Any] | None) -> bool:
    """Whether a node has started, and by its role serves no client."""
    site = standby_status_of(status)
    return site is not None and site["role"] != "primary"


def is_full_member(name: str, status: dict[str, Any] | None) -> bool:
    if status is None or not is_ready(status):
        return False
    own = next(member for member in status["members"] if member["name"] == name)
    return bool(own["votes"] >= own["votes_wanted"])
