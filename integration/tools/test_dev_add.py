"""`warren dev` while its cluster grows and shrinks."""

import contextlib
import json
import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle
from pathlib import Path

import pytest

from integration.harness import claim_ports
from integration.tools.dev import Dev, is_gone, run, wait_until
from tests.compatibility.releases import NEWEST, RELEASES, check_out_or_skip


@pytest.fixture
def dev(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Dev]:
    """Not started yet."""
    monkeypatch.setenv("WARREN_SHARDS", "4")
    lock, base = claim_ports(5)
    made = Dev(tmp_path / "data", base)
    with lock:
        yield made
        with contextlib.suppress(ProcessLookupError):
            made.end(signal.SIGTERM)


def add(dev: Dev) -> subprocess.CompletedProcess[str]:
    return run("dev", "--add", "--data", dev.home)


def ask(dev: Dev, number: int, *arguments: str) -> str:
    done = run(*arguments, "--url", f"http://127.0.0.1:{dev.base + 1000 + number - 1}")
    assert done.returncode == 0, done.stderr
    return done.stdout


def votes(dev: Dev, number: int) -> dict[str, int]:
    return {each["name"]: each["votes"] for each in json.loads(ask(dev, number, "nodes", "--json"))}


def test_a_cluster_goes_on_without_its_founder(dev: Dev) -> None:
    dev.start("--nodes", "1")
    ask(dev, 1, "queues", "declare", "kept")
    ask(dev, 1, "publish", "kept", "still here")
    with ThreadPoolExecutor() as pool:
        lines = sorted(done.stdout.split()[:2] or [done.stderr] for done in pool.map(add, [dev] * 3))
    assert lines == [["ready", "n2"], ["ready", "n3"], ["ready", "n4"]]

    ask(dev, 2, "drain", "n1")
    wait_until(lambda: "node n1 was drained, and has ended" in dev.text(), "the drain was not reported")
    refused = run("dev", "--restart", "n1", "--data", dev.home)
    assert (refused.returncode, "warren undrain n1" in refused.stderr) == (1, True)

    os.kill(dev.pid("n4"), signal.SIGKILL)
    wait_until(lambda: "node n4 ended by signal 9" in dev.text(), "the exit was not reported")
    assert run("dev", "--restart", "n4", "--data", dev.home).returncode == 0

    pids = [dev.pid(name) for name in ("n2", "n3", "n4")]
    assert dev.end(signal.SIGTERM) == 0
    assert all(map(is_gone, pids))
    dev.base += 4  # each node has other ports now, and none is a founder
    dev.start("--nodes", "1")
    assert "ready    3 nodes" in dev.text()
    assert votes(dev, 2) == {"n2": 5, "n3": 5, "n4": 5}
    assert ask(dev, 3, "get", "kept").splitlines()[-1].strip() == "still here"


def test_a_taken_port_costs_no_name(dev: Dev) -> None:
    dev.start("--nodes", "1")
    with socket.create_server(("127.0.0.1", dev.base + 1)):
        refused = add(dev)
    assert refused.returncode == 1
    assert refused.stderr.startswith(f"warren: --add: n2 needs port {dev.base + 1} for amqp: ")
    assert add(dev).stdout.split()[:2] == ["ready", "n2"]


@pytest.mark.long
def test_the_name_of_a_drained_node_is_not_used_again(dev: Dev) -> None:
    dev.start("--tls")
    assert add(dev).returncode == 0
    ask(dev, 1, "drain", "n4")
    wait_until(lambda: "node n4 was drained" in dev.text(), "the drain was not reported")
    assert add(dev).stdout.split()[:2] == ["ready", "n5"]
    ask(dev, 1, "undrain", "n4")
    assert run("dev", "--restart", "n4", "--data", dev.home).stdout.split()[:2] == ["ready", "n4"]
    assert sorted(votes(dev, 4)) == ["n1", "n2", "n3", "n4", "n5"]


@pytest.mark.long
@pytest.mark.parametrize(("release", "nodes"), [*zip(RELEASES, cycle([1, 3])), ("0.1.0", 3), (NEWEST, 1)])
def test_a_cluster_of_an_earlier_release_grows(dev: Dev, tmp_path: Path, release: str, nodes: int) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(check_out_or_skip(release, tmp_path / "release")))
        dev.start("--nodes", str(nodes))
    with dev.channel(1) as channel:
        channel.queue_declare("kept", durable=True)
    assert dev.end(signal.SIGTERM) == 0
    dev.start()
    assert [add(dev).stdout.split()[:2] for _ in range(2)] == [["ready", f"n{nodes + i}"] for i in (1, 2)]
    assert all(votes(dev, nodes + 2).values())
    with dev.channel(nodes + 2) as channel:
        channel.queue_declare("kept", passive=True)


@pytest.mark.long
@pytest.mark.parametrize("options", [(), ("--restart", "n1")], ids=["start", "restart"])
def test_a_directory_of_release_1_2_with_tls_opens(
    dev: Dev, tmp_path: Path, options: tuple[str, ...]
) -> None:
    """Its files name the CA by keys that are no settings."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(check_out_or_skip("1.2.0", tmp_path / "release")))
        dev.start("--nodes", "1", "--tls")
    ask(dev, 1, "queues", "declare", "kept")
    assert dev.end(signal.SIGTERM) == 0
    assert "tls_authority_file" in (dev.home / "n1/warren.toml").read_text()
    dev.start("--tls", *options)
    assert "kept" in ask(dev, 1, "queues")
