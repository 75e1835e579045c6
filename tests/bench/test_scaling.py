"""Where the clients of the scaling parts sit, the caps, and the tables."""

import contextlib
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path
from unittest import mock

import pytest

from bench import cgroups, generator, scaling
from bench.clusters import ClusterError, cpu_s
from bench.comparison import Series
from bench.scaling import LAYOUTS, QUEUES, capacity_table, place_clients
from bench.workload import Plan

HOSTS = [f"host{number}" for number in range(9)]


def test_random_clients_are_spread_evenly_and_mostly_away_from_their_queues() -> None:
    hosts, settings = place_clients(HOSTS, "random", seed=0)
    publishers, consumers = hosts[:QUEUES], hosts[int(settings["consume_at"]) :]
    assert Counter(publishers) == Counter(consumers) == dict.fromkeys(HOSTS, 2)
    assert publishers != consumers
    assert sum(host == HOSTS[queue % len(HOSTS)] for queue, host in enumerate(publishers)) < QUEUES / 2
    assert place_clients(HOSTS, "random", seed=1)[0] != hosts


def test_capacity_is_the_larger_cluster_by_the_smaller() -> None:
    rates = {"3 nodes": Series([{"rate": 100}]), "9 nodes": Series([{"rate": 250}])}
    header, own, *_ = capacity_table(dict.fromkeys(LAYOUTS, rates))
    assert header[1:3] == ["3 nodes", "9 nodes"]
    assert own[1:] == ["100", "250", "2.50"]


def test_clients_stay_under_their_caps_and_are_then_measured_on_the_same_connections(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    caps, runs = [], []

    def traffic(kind: str, settings: dict) -> dict:
        runs.append((kind, settings["seconds"], bool(caps)))
        return {"missing": 0, "rate": 10}

    @contextlib.contextmanager
    def capped():
        caps.append(True)
        yield
        caps.clear()

    session = contextlib.nullcontext(lambda settings: traffic("session", settings))
    monkeypatch.setattr(generator, "run", lambda _job, _hosts, settings: traffic("new", settings))
    monkeypatch.setattr(generator, "session", lambda *_: session)
    cluster = mock.Mock(hosts=HOSTS, nodes=[])
    cluster.shards_of_queues.side_effect = [{"a": 1, "b": 1}, {"a": 1, "b": 2}]
    results = scaling._in_each_layout({"nine": cluster}, lambda _, run: run(), {}, Plan(2, 5), capped)
    arriving, staying = [("new", 5, True)] * 2, [("session", 5, True)] * 2
    assert runs == [*arriving, ("session", scaling.STAY_S, True), *staying, *arriving]
    assert results["stayed"]["nine"].values("moved") == [1, 1]


def test_a_cap_holds_and_its_group_is_removed() -> None:
    with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as busy:
        try:
            with cgroups.cpu_limit([[busy.pid]], 0.1):
                began, before = time.monotonic(), cpu_s(busy.pid)
                time.sleep(0.5)
                cores = (cpu_s(busy.pid) - before) / (time.monotonic() - began)
            groups = Path(f"/proc/{busy.pid}/cgroup").read_text()
        except ClusterError as error:
            pytest.skip(str(error))
        finally:
            busy.kill()
    assert cores < 0.15
    assert "warren-bench" not in groups
    assert not list(cgroups.ROOT.glob(f"**/warren-bench-*-{busy.pid}"))


def test_version_2_has_quota_and_period_in_one_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "cgroup.controllers").touch()
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    monkeypatch.setattr(cgroups, "_remove", lambda _: None)
    with cgroups.cpu_limit([[7]], 0.15):
        written = {file.name: file.read_text() for file in tmp_path.glob("warren-bench-*/*")}
    assert written == {"cpu.max": "3000 20000", "cgroup.procs": "7"}
