"""The manual's commands that start nodes: `warren serve`, `warren dev` and `make run`, on the ports of a test."""

import re
import shutil
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from integration.docs.shell import Shell, steps
from integration.harness import HOST, READY_S_MAX, Cluster, claim_ports, wait_for
from integration.tools.dev import WARREN
from tests.docs.manual import ROOT, find_block, find_blocks

pytestmark = pytest.mark.long

WRAPPER = """#!/bin/bash
case "$*" in
  *--check* | "dev --add" | "dev --restart"*) ;;
  dev*) exec {warren} "$@" --data {data} --amqp-port {amqp} --http-port {http} --cluster-port {cluster} ;;
  serve*)
    export WARREN_AMQP={host}:{amqp} WARREN_HTTP={host}:{http} WARREN_CLUSTER={host}:{cluster}
    WARREN_CLUSTER_PORT_STEP=1 WARREN_SHARDS=2 {warren} "$@" & node=$!
    until curl -fs -o /dev/null http://{host}:{http}/health/ready; do kill -0 $node || exit 1; sleep 0.1; done
    eval "${{WHILE_SERVING:-}}"; code=$?
    kill $node; wait $node && exit $code
    exit 1 ;;
esac
exec {warren} "$@"
"""
"""In place of `warren`. It adds the ports of the test, and stops `warren serve` when the node has become ready."""


@pytest.fixture
def base() -> Iterator[int]:
    lock, first = claim_ports(8)
    with lock:
        yield first


@pytest.fixture
def shell(tmp_path: Path, base: int) -> Shell:
    ports = {"amqp": base, "http": base + 1000, "cluster": base + 2000}
    (wrapper := tmp_path / "bin/warren").parent.mkdir()
    wrapper.write_text(WRAPPER.format(warren=WARREN, host=HOST, data=tmp_path / "warren-data", **ports))
    wrapper.chmod(0o755)
    shell = Shell(tmp_path, {"WARREN_URL": f"http://guest:guest@{HOST}:{base + 1000}"}, {})
    shell.variables["PATH"] = f"{wrapper.parent}:{shell.variables['PATH']}"
    return shell


@contextmanager
def dev_cluster(shell: Shell, command: str, shown: str = "") -> Iterator[None]:
    with shell.running(command) as (_, output):
        assert wait_for(lambda: "Ctrl-C" in output.read_text(), READY_S_MAX), output.read_text()
        shell.expect(shown, output.read_text())
        yield


def test_each_way_to_give_a_setting_starts_a_node(shell: Shell) -> None:
    printed = shell.run(find_block("docs/reference/configuration.md", "WARREN_MESSAGE_SIZE_BYTES_MAX"))
    assert printed.count("stops: SIGTERM") == 3
    shell.run(find_block("docs/reference/configuration.md", "warren.toml --check"))


def test_node_runs_four_processes(shell: Shell) -> None:
    shell.variables["WHILE_SERVING"] = f"{WARREN} status"
    assert "n1" in shell.run(find_block("docs/operations/processes.md", "warren serve --processes 4"))


def test_units_are_understood(shell: Shell) -> None:
    """The last line starts the node that the others ask."""
    *commands, serve = find_block("docs/reference/units.md", "warren streams declare").splitlines()
    shell.variables["WHILE_SERVING"] = " && ".join(["warren queues declare jobs", *commands])
    assert "changed queue 'jobs'" in shell.run(serve)


def test_variable_makes_a_node_export_spans(shell: Shell, base: int) -> None:
    shell.places["collector:4318"] = f"{HOST}:{base + 7}"
    shell.variables["WHILE_SERVING"] = (
        "warren queues declare orders && warren publish orders one"
        f" --header traceparent=00-{'1' * 32}-{'2' * 16}-01"
        " && timeout 60 sh -c 'until [ -s request ]; do sleep 0.1; done'"
    )
    with collector(base + 7, shell.folder / "request"):
        shell.run(find_block("docs/reference/opentelemetry.md", "export OTEL_EXPORTER") + "warren serve")
    assert (shell.folder / "request").read_text() == "/v1/traces"


@contextmanager
def collector(port: int, file: Path) -> Iterator[None]:
    """It writes the path of a request into the file."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(200)
            self.end_headers()
            file.write_text(self.path)

    with HTTPServer((HOST, port), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield
        finally:
            server.shutdown()


def test_getting_started_can_be_followed(shell: Shell) -> None:
    """From the start of the cluster to the replacement of a node."""
    first, *others = find_blocks("docs/getting-started.md", "console")
    ((start, shown),) = steps(first)
    with dev_cluster(shell, start, shown):
        shell.run("warren queues declare greetings")  # as the page's program does
        for session in others:
            shell.play(re.sub(r".* is being drained.*\n", "", session))  # a quick drain shows no progress


def test_doctor_finds_what_the_page_shows(shell: Shell) -> None:
    """Two of three nodes have a zone. `warren doctor` ends with 1 when it has found something."""
    ((command, shown),) = steps(find_block("docs/operations/production.md", "$ warren doctor"))
    cluster = Cluster(shell.folder / "cluster", settings={"shards": 2})
    for node in cluster.nodes[:2]:
        node.file.write_text(f'zone = "{node.name}"\n{node.file.read_text()}')
    with cluster:
        shell.variables["WARREN_URL"] = f"http://guest:guest@{HOST}:{cluster.nodes[0].http}"
        shell.run("warren streams declare events")
        shell.expect(shown, shell.run(f"{command} || [ $? = 1 ]"))


@pytest.mark.skipif(not shutil.which("mosquitto_sub"), reason="mosquitto is not installed")
def test_mqtt_message_goes_from_one_node_to_another(shell: Shell, base: int) -> None:
    start, subscribe, publish = find_block("docs/mqtt.md", "warren dev --mqtt-port").splitlines()
    shell.places |= {"1883": str(base + 4), "1884": str(base + 5)}
    with dev_cluster(shell, start), shell.running(subscribe) as (_, output):
        assert wait_for(lambda: "home/#" in shell.run("warren mqtt subscriptions"), READY_S_MAX)
        shell.run(publish)
        assert wait_for(lambda: output.read_text() == "home/hall/lamp on\n", READY_S_MAX)


def test_make_starts_a_cluster_and_runs_tests(shell: Shell) -> None:
    """The checkout is installed already, and one file stands for all tests."""
    start, test = find_block("README.md", "make run").splitlines()
    make = f"make -C {ROOT} --old-file install"
    with dev_cluster(shell, start.replace("make", f"{make} BIN={shell.folder}/bin", 1)):
        assert "n3" in shell.run("warren status")
    options = f"BIN={WARREN.parent} JOBS=0 ARGS=tests/docs/test_install_commands.py"
    assert " passed" in shell.run(test.replace("make", f"{make} {options}", 1))
