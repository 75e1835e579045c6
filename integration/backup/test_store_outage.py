"""A backup and a restore outlast a time in which their store ends all connections."""

import contextlib
import os
import select
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from integration.backup.commands import FEW_SHARDS, api_url, channel_of, succeed, take_all
from integration.harness import HOST, Cluster
from tests.backup.s3_server import ABSENT, BUCKET, find, s3_server

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not find(), reason=ABSENT),
    pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated"),
]

OUTAGE_S = 125
"""Longer than a node of 0.4.0 waits for its client."""
MESSAGE_BYTES = 1 << 20
MESSAGES = 96
"""More than the buffers of the sockets hold, so that the node has to wait."""


class Relay:
    """Passes connections to a port. Once `outage_at` bytes have passed, it ends them all for `outage_s`.

    As a reverse proxy does, it also ends one whose client reads nothing for `send_s_max`.
    """

    outage_s = OUTAGE_S
    send_s_max: float | None = None

    def __init__(self, listener: socket.socket, port: int) -> None:
        self.url = f"http://{HOST}:{listener.getsockname()[1]}"
        self.passed_bytes = 0
        self.outage_at: int | None = None
        self._down_until = 0.0
        self._port = port
        threading.Thread(target=self._accept, args=(listener,), daemon=True).start()

    def _accept(self, listener: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._pass, args=(listener.accept()[0],), daemon=True).start()

    def _pass(self, client: socket.socket) -> None:
        with (
            client,
            socket.create_connection((HOST, self._port)) as store,
            contextlib.suppress(OSError),
        ):
            client.settimeout(self.send_s_max)
            other = {client: store, store: client}
            while data := (source := select.select(other, [], [])[0][0]).recv(1 << 16):
                if self.outage_at is not None and self.passed_bytes >= self.outage_at:
                    self.outage_at, self._down_until = None, time.monotonic() + self.outage_s
                if time.monotonic() < self._down_until:
                    return
                self.passed_bytes += len(data)
                other[source].sendall(data)


@pytest.fixture
def store(tmp_path: Path) -> Iterator[tuple[Relay, dict[str, str]]]:
    with s3_server(tmp_path / "s3") as variables, socket.create_server((HOST, 0)) as listener:
        relay = Relay(listener, urlsplit(variables["AWS_ENDPOINT_URL"]).port or 0)
        yield relay, variables | {"AWS_ENDPOINT_URL": relay.url}
        listener.shutdown(socket.SHUT_RDWR)


def run_through_outage(relay: Relay, variables: Mapping[str, str], *arguments: object) -> str:
    relay.passed_bytes, relay.outage_at = 0, MESSAGES * MESSAGE_BYTES * 3 // 10
    started = time.monotonic()
    done = subprocess.run(
        [sys.executable, "-m", "node", *map(str, arguments)],
        env={**os.environ, **variables}, capture_output=True, text=True, timeout=3 * OUTAGE_S, check=False,
    )  # fmt: skip
    print(
        f"\n{done.stderr}{done.stdout}{time.monotonic() - started:.0f} s, {relay.passed_bytes / 2**20:.1f} MiB"
    )
    assert (done.returncode, "the store answers again" in done.stderr) == (0, True)
    return done.stderr


def test_backup_and_restore_go_on_where_they_stopped(
    store: tuple[Relay, dict[str, str]], tmp_path: Path
) -> None:
    relay, variables = store
    target, bodies = f"s3://{BUCKET}/shop", [os.urandom(MESSAGE_BYTES) for _ in range(MESSAGES)]
    with Cluster(tmp_path / "source", nodes=3, settings=FEW_SHARDS) as source:
        with channel_of(source.nodes[0].url) as channel:
            channel.queue_declare("orders", durable=True)
            for body in bodies:
                channel.basic_publish("", "orders", body)
        notes = run_through_outage(relay, variables, "backup", target, "--url", api_url(source.nodes[0]))
    assert "new cut" not in notes
    assert relay.passed_bytes < (MESSAGES + 10) * MESSAGE_BYTES
    cluster = Cluster(tmp_path / "new", 1, name="restored")
    relay.outage_s = 10  # no node waits for a restore
    run_through_outage(relay, variables, "restore", target, "--config", cluster.nodes[0].file)
    assert relay.passed_bytes < (2 * MESSAGES + 2) * MESSAGE_BYTES  # it verifies first
    with cluster, channel_of(cluster.nodes[0].url) as channel:
        assert take_all(channel, "orders") == bodies


def test_backup_goes_on_after_a_proxy_has_ended_its_stream(
    store: tuple[Relay, dict[str, str]], tmp_path: Path
) -> None:
    relay, variables = store
    relay.outage_s, target = 20, f"s3://{BUCKET}/shop"
    with (
        Cluster(tmp_path / "source", nodes=1, settings=FEW_SHARDS) as source,
        socket.create_server((HOST, 0)) as listener,
    ):
        proxy = Relay(listener, source.nodes[0].http)
        proxy.send_s_max = 10
        with channel_of(source.nodes[0].url) as channel:
            channel.queue_declare("orders", durable=True)
            for _ in range(MESSAGES):
                channel.basic_publish("", "orders", os.urandom(MESSAGE_BYTES))
        url = proxy.url.replace("//", "//guest:guest@")
        notes = run_through_outage(relay, variables, "backup", target, "--url", url)
        listener.shutdown(socket.SHUT_RDWR)
    assert "going on with a new cut" in notes
    assert relay.passed_bytes < (MESSAGES + 10) * MESSAGE_BYTES
    assert f"can be restored: {MESSAGES} messages" in succeed("backup", "verify", target, variables=variables)
