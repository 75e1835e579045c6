"""The ports of `warren dev --stream-port`: the example, TLS, several processes, a standby, and the page."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.examples.programs import run
from integration.harness import HOST, READY_S_MAX, Node, claim_ports, wait_for
from integration.libraries.runner import install_package
from integration.page.browser import needs_browser, run_scenario
from integration.stream.clients import CLIENTS, RSTREAM
from integration.tools.dev import Dev

pytestmark = pytest.mark.long

STREAM_ABOVE = 10
OVER_TLS = """
import asyncio, ssl, sys
import rstream

async def main():
    tls = ssl.create_default_context(cafile=sys.argv[2])
    login = {"username": "guest", "password": "guest", "ssl_context": tls}
    async with rstream.Producer("localhost", int(sys.argv[1]), **login) as producer:
        await producer.create_stream("secrets")
        await producer.send_wait("secrets", b"hush")

asyncio.run(main())
"""


@contextlib.contextmanager
def running(home: Path, *options: str) -> Iterator[Dev]:
    lock, base = claim_ports(3)
    dev = Dev(home, base)
    with lock:
        try:
            dev.start("--nodes", "1", "--stream-port", str(base + STREAM_ABOVE), *options)
            yield dev
        finally:
            dev.end(signal.SIGTERM)


def node_of(dev: Dev) -> Node:
    return Node("n1", dev.base, dev.base + 1000, dev.base + 2000, dev.home / "n1")


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Dev]:
    with running(tmp_path_factory.mktemp("dev") / "data", "--tls", "--processes", "2") as started:
        yield started


def test_client_with_tls_is_sent_to_the_port_with_tls(dev: Dev) -> None:
    port = dev.base + STREAM_ABOVE
    assert f"rabbitmq-stream://{HOST}:{port}  rabbitmq-stream+tls://localhost:{port - 1}" in dev.text()
    command = [sys.executable, "-c", OVER_TLS, str(port - 1), str(dev.home / "certs/ca.pem")]
    environment = {**os.environ, "PYTHONPATH": str(install_package(RSTREAM))}
    subprocess.run(command, env=environment, check=True, timeout=READY_S_MAX)
    node = node_of(dev)
    assert node.api("GET", "health/checks/protocol-listener/stream,stream%2Fssl,streams")["status"] == "ok"
    assert "rabbitmq_stream" in node.api("GET", "nodes")[0]["enabled_plugins"]


@needs_browser
def test_page_shows_publishers_and_consumers(dev: Dev) -> None:
    node = node_of(dev)
    with CLIENTS["python"].running("load", {"NAME": "shown", "PORT": str(dev.base + STREAM_ABOVE)}):
        (publisher,) = wait_for(lambda: node.api("GET", "stream/publishers/%2F/shown.live"), READY_S_MAX)
        (consumer,) = wait_for(lambda: node.api("GET", "stream/consumers"), READY_S_MAX)
        names = [each["connection_details"]["name"] for each in (publisher, consumer)]
        run_scenario("stream-protocol", node, PUBLISHER=names[0], CONSUMER=names[1])


def test_example_goes_on_where_it_ended_also_on_a_promoted_standby(
    dev: Dev, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def assert_sales(site: Dev, first: int) -> None:
        monkeypatch.setenv("STREAM_URL", f"rabbitmq-stream://guest:guest@{HOST}:{site.base + STREAM_ABOVE}")
        lines = [f"{first} cup", f"{first + 1} pot", f"{first + 2} spoon", f"stored {first + 2}"]
        assert run("", "sales/sales.py").splitlines() == lines

    monkeypatch.setenv("PYTHONPATH", str(install_package(RSTREAM)))
    assert_sales(dev, 0)
    assert_sales(dev, 3)
    with running(tmp_path / "standby", "--standby-of", f"http://{HOST}:{node_of(dev).http}") as standby:
        promoted = node_of(standby).command("standby", "promote")
        assert promoted.returncode == 0, promoted.stdout + promoted.stderr
        assert_sales(standby, 6)
