"""The hook's decisions, against a stand-in for the HTTP API. integration/kubernetes runs it against real nodes."""

import json
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from tests.helm.api_server import Json
from tests.helm.tool import CHART


class Cluster:
    """Attributes: failures: the status with which a path is answered. changes: the bodies of all PUTs."""

    def __init__(self, directory: Path) -> None:
        self.state: Json = {"node": "mq-0", "is_current": True, "replicas": 3}
        self.failures: dict[str, int] = {}
        self.changes: list[Json] = []
        self.error: Json = {"reason": "mq-1 is down"}
        self.port = 0
        self._directory = directory
        (directory / "warren").write_text('#!/bin/sh\necho "warren $* at $WARREN_URL"\n')
        (directory / "warren").chmod(0o755)
        self.has_members(*pods(5))

    def has_members(self, *names: str) -> None:
        self.state["members"] = [{"name": name, "state": "active", "is_up": True} for name in names]

    def hook(self, *, installed: int, count: int, replicas: int = 3) -> tuple[int, str]:
        variables = {"INSTALLED_COUNT": str(installed), "INSTALLED_REPLICAS": "3"} if installed else {}
        result = subprocess.run(
            [sys.executable, "-I", CHART / "files/scale.py", "--stateful-set=mq", "--secret=mq-auth",
             f"--address=127.0.0.1:{self.port}", f"--count={count}", f"--replicas={replicas}"],
            env={"PATH": str(self._directory), "LOGIN": "anna", "PASSWORD": "a/b", **variables},
            capture_output=True, text=True, timeout=60,
        )  # fmt: skip
        assert "Traceback" not in result.stderr, result.stderr
        return result.returncode, result.stdout + result.stderr


def pods(count: int) -> list[str]:
    return [f"mq-{number}" for number in range(count)]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status = cluster.failures.get(self.path, 200)
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(json.dumps(cluster.state if status == 200 else cluster.error).encode())

        def do_PUT(self) -> None:
            cluster.changes.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.do_GET()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        cluster.port = server.server_port
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()
        yield cluster
        server.shutdown()


def test_scale_down_drains_only_pods_of_the_release(cluster: Cluster) -> None:
    cluster.has_members(*pods(5), "server-1")
    code, output = cluster.hook(installed=5, count=3)
    assert {"names": [*pods(3), "server-1"]} in cluster.changes
    assert code == 0
    assert f"warren drain mq-3 mq-4 at http://anna:a%2Fb@127.0.0.1:{cluster.port}" in output


def test_scale_up_lets_drained_pods_join_again(cluster: Cluster) -> None:
    cluster.has_members(*pods(3))
    assert cluster.hook(installed=3, count=5, replicas=5)[0] == 0
    assert cluster.changes == [{"names": pods(5)}, {"replicas": 5}]


def test_replicas_are_lowered_only_on_request(cluster: Cluster) -> None:
    code, output = cluster.hook(installed=5, count=1)
    assert (code, cluster.changes) == (1, [])
    assert "set cluster.replicas=1 too" in output


def test_refused_drain_fails_and_leaves_the_replicas(cluster: Cluster) -> None:
    cluster.failures["/api/cluster/members"] = 400
    code, output = cluster.hook(installed=5, count=2, replicas=2)
    assert (code, cluster.changes[-1]) == (1, {"replicas": 3})
    assert "mq-1 is down" in output


@pytest.mark.parametrize(
    ("status", "state", "text"),
    [
        (401, {}, "into the Secret mq-auth"),
        pytest.param(503, {}, "answers 503", marks=pytest.mark.long),
        (200, {"is_current": False}, "reaches no majority"),
    ],
    ids=["changed password", "starting", "no majority"],
)
def test_trouble_blocks_only_what_needs_the_cluster(
    cluster: Cluster, status: int, state: Json, text: str
) -> None:
    cluster.failures["/api/cluster"] = status
    cluster.state |= state
    assert cluster.hook(installed=5, count=5)[0] == 0
    assert cluster.hook(installed=5, count=7)[0] == 0
    for code, output in (cluster.hook(installed=5, count=3), cluster.hook(installed=5, count=5, replicas=5)):
        assert code == 1
        assert text in output
    assert cluster.changes == []


def test_pods_of_a_bare_scale_up_are_drained_too(cluster: Cluster) -> None:
    assert "warren drain mq-3 mq-4" in cluster.hook(installed=3, count=3)[1]


def test_standby_shrinks_without_a_drain(cluster: Cluster) -> None:
    cluster.failures["/api/cluster"], cluster.error = 503, {"error": "standby", "reason": "it is a standby"}
    assert (cluster.hook(installed=5, count=3)[0], cluster.changes) == (0, [])


def test_first_sync_of_argo_cd_asks_nobody(cluster: Cluster) -> None:
    assert (cluster.hook(installed=0, count=3)[0], cluster.changes) == (0, [])
