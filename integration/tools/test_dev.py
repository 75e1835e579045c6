"""`warren dev`: a cluster that a newcomer starts with one command, and that leaves no process behind."""

import contextlib
import os
import queue
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pika
import pytest

from integration.harness import ANSWER_S_MAX, READY_S_MAX, claim_ports
from integration.tools.dev import WARREN, Dev, is_gone, run, wait_until
from tests.docs.manual import find_block


@contextlib.contextmanager
def running(home: Path, *options: str) -> Iterator[Dev]:
    lock, base = claim_ports(3)
    dev = Dev(home, base)
    with lock:
        try:
            dev.start(*options)
            yield dev
        finally:
            dev.end(signal.SIGTERM)


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Dev]:
    """Each test leaves it with three running nodes."""
    with running(tmp_path_factory.mktemp("dev") / "data") as started:
        yield started


def test_the_lines_to_try_work_as_they_are(dev: Dev) -> None:
    text = dev.text().split("look at the cluster:\n")[1].split("restart ")[0]
    lines = [line.strip() for line in text.splitlines() if line.startswith("  ")]
    assert len(lines) == 4
    assert {shlex.split(line)[0] for line in lines} == {str(WARREN)}, "no other program need be installed"
    strict = {**os.environ, "PYTHONWARNINGS": "error::DeprecationWarning"}
    outputs = [
        subprocess.check_output(shlex.split(line), text=True, timeout=ANSWER_S_MAX, env=strict)
        for line in lines
    ]
    assert outputs[2].splitlines()[-1].strip() == "hi"
    assert "hello" in outputs[3]


def test_the_example_of_the_readme_works_without_a_warning(dev: Dev) -> None:
    program = find_block("README.md", "import pika")
    for number, port in ((0, "5672"), (2, "5674")):
        program = program.replace(f"127.0.0.1:{port}", f"127.0.0.1:{dev.base + number}")
    done = subprocess.run(
        [sys.executable, "-W", "error::DeprecationWarning", "-c", program],
        capture_output=True,
        text=True,
        timeout=ANSWER_S_MAX,
    )
    assert (done.stdout, done.stderr) == ("b'two cups, one pot'\n", "")


def test_the_example_of_the_page_on_tls_works(tmp_path: Path) -> None:
    program = find_block("docs/operations/tls.md", "pika.SSLOptions")
    with running(tmp_path / "warren-data", "--tls") as dev:
        program = program.replace("5671", str(dev.base - 1))
        command = [sys.executable, "-W", "error::DeprecationWarning", "-c", program]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=ANSWER_S_MAX)
        assert (done.stdout, done.stderr) == ("", "")
        with dev.channel(3) as channel:
            channel.queue_declare("orders", passive=True)


def test_each_node_is_a_session_of_its_own(dev: Dev) -> None:
    """Otherwise Linux may give all nodes and their clients together as much processor time as one other program."""
    pids = [dev.pid(name) for name in ("n1", "n2", "n3")]
    assert [os.getsid(pid) for pid in pids] == pids


def test_a_dead_node_stays_dead_until_it_is_asked_for(dev: Dev) -> None:
    victim = dev.pid("n2")
    os.kill(victim, signal.SIGKILL)
    wait_until(lambda: "node n2 ended by signal 9" in dev.text(), "the exit was not reported")
    result = run("dev", "--restart", "n2", "--data", dev.home)
    assert (result.returncode, result.stdout.split()[:2]) == (0, ["ready", "n2"])
    assert dev.pid("n2") != victim
    again = run("dev", "--restart", "n2", "--data", dev.home)
    assert (again.returncode, again.stderr) == (1, f"warren: node n2 is running as process {dev.pid('n2')}\n")


def test_the_line_that_it_prints_starts_a_node_by_hand(dev: Dev) -> None:
    line = next(
        line.strip() for line in dev.text().splitlines() if "serve --config" in line and "/n3/" in line
    )
    os.kill(dev.pid("n3"), signal.SIGKILL)
    wait_until(lambda: "node n3 ended" in dev.text(), "the exit was not reported")
    with subprocess.Popen(shlex.split(line), stderr=subprocess.DEVNULL) as node:
        try:
            wait_until(
                lambda: (dev.home / "n3/warren.pid").exists() and dev.pid("n3") == node.pid, "not started"
            )
            url = f"127.0.0.1:{dev.base + 1002}"
            wait_until(lambda: run("status", "--url", url).returncode == 0, "it does not answer")
        finally:
            node.terminate()
            assert node.wait(ANSWER_S_MAX) == 0
    assert run("dev", "--restart", "n3", "--data", dev.home).returncode == 0


def test_its_nodes_end_with_it_and_the_data_stays(dev: Dev) -> None:
    for number, code in ((signal.SIGTERM, 0), (signal.SIGINT, 0), (signal.SIGKILL, -signal.SIGKILL)):
        with dev.channel(1) as channel:
            confirms: queue.SimpleQueue[object] = queue.SimpleQueue()
            channel.confirm_delivery(confirms.put)
            channel.queue_declare("kept", durable=True)
            channel.basic_publish("", "kept", number.name.encode(), pika.BasicProperties(delivery_mode=2))
            confirms.get(timeout=READY_S_MAX)
        pids = dev.pids()
        assert dev.end(number) == code
        for pid in pids:
            wait_until(partial(is_gone, pid), f"process {pid} is left")
        dev.start()
        with dev.channel(3) as channel:
            method, _, body = channel.basic_get("kept")
            assert body == number.name.encode()
            channel.basic_ack(method.delivery_tag)


def test_a_second_one_on_the_same_data_is_refused(dev: Dev) -> None:
    result = run("dev", "--data", dev.home, "--amqp-port", dev.base + 5)
    assert result.returncode == 1
    assert re.fullmatch(r"warren: data directory \S+ is in use by process \d+\n", result.stderr)


def test_a_second_one_on_the_same_ports_is_refused(dev: Dev, tmp_path: Path) -> None:
    ports = ("--amqp-port", dev.base, "--http-port", dev.base + 1000, "--cluster-port", dev.base + 2000)
    result = run("dev", "--data", tmp_path / "other", *ports)
    assert result.returncode == 1
    assert re.fullmatch(r"warren: node n\d: .*(in use).*\n", result.stderr)
