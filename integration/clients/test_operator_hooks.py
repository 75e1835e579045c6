"""What RabbitMQ's cluster operator asks of a node, without Kubernetes: its two probes and its stop hook."""

import json
import socket
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pika
import pytest

from integration.clients.blocking import Client
from integration.clients.image_shell import Shell
from integration.harness import ANSWER_S_MAX, HOST, claim_ports, wait_for
from node.management.http.access import CLUSTER_SIZE_PATH

START = "setsid rabbitmq-server >>log 2>&1 &"
AWAIT_QUORUM = "rabbitmq-upgrade -q await_online_quorum_plus_one -t"


class Pod(Shell):
    """A node that joins the first one, and expects three."""

    def __init__(self, home: Path, first_port: int, number: int) -> None:
        home.mkdir()
        self.name, self.port = f"n{number}", first_port + number
        super().__init__(home, self.port)
        (home / "rabbitmq.conf").write_text("cluster_formation.target_cluster_size_hint = 3")
        self.variables |= {
            "RABBITMQ_CONFIG_FILE": str(home / "rabbitmq.conf"), "WARREN_NAME": self.name, "WARREN_SHARDS": "3",
            "WARREN_CLUSTER_SECRET": "the secret of this test's cluster", "WARREN_BOOTSTRAP_WAIT_MS": "0",
            "WARREN_PEERS": f"n0={HOST}:{first_port + 2000}", "WARREN_SEEDS": f"{HOST}:{first_port + 2000}",
        }  # fmt: skip
        del self.variables["WARREN_PEERS" if number else "WARREN_SEEDS"]

    def get(self, path: str) -> tuple[int, dict]:
        """The status is 0 if nobody listens."""
        try:
            with urllib.request.urlopen(
                f"http://{HOST}:{self.port + 1000}{path}", timeout=ANSWER_S_MAX
            ) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)
        except OSError:
            return 0, {}

    def is_port_open(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((HOST, self.port)) == 0

    def leaders(self) -> set[str]:
        return {shard["leader"] for shard in self.get("/status")[1]["shards"]}


@pytest.fixture
def pods(tmp_path: Path) -> Iterator[list[Pod]]:
    lock, port = claim_ports(3)
    with lock:
        made = [Pod(tmp_path / str(number), port, number) for number in range(3)]
        yield made
        for pod in made:
            pod.run("rabbitmqctl stop")


def test_probes_and_stop_hook_follow_the_cluster(pods: list[Pod]) -> None:
    first, second, third = pods
    second.run(START)
    assert wait_for(lambda: second.get(CLUSTER_SIZE_PATH)[0], ANSWER_S_MAX)
    assert (second.get(CLUSTER_SIZE_PATH)[0], second.is_port_open()) == (503, False)
    first.run(START)
    assert second.run("rabbitmqctl -q await_startup") == ""
    assert first.get(CLUSTER_SIZE_PATH) == (
        503,
        {"status": "failed", "reason": "the cluster has 2 of 3 nodes"},
    )
    assert third.run(f"{START} rabbitmqctl -q await_startup") == ""
    assert (
        third.get(CLUSTER_SIZE_PATH) == third.get(f"/a/prefix{CLUSTER_SIZE_PATH}") == (200, {"status": "ok"})
    )
    assert wait_for(lambda: first.get("/status")[1]["failures_tolerated"] == 1, ANSWER_S_MAX)
    assert third.run("rabbitmqctl -q join_cluster --ram rabbit@n0.example") == ""
    assert third.run("rabbitmqctl -q join_cluster rabbit@other").endswith("merge clusters\n[70]\n")

    channel = Client(pika.ConnectionParameters(HOST, first.port)).channel()
    assert first.run(f"{AWAIT_QUORUM} 60 && rabbitmq-upgrade -q drain -t 60") == ""
    assert (first.is_port_open(), "n0" in first.leaders()) == (False, False)
    assert "the node is in maintenance" in str(channel.answers.get(timeout=ANSWER_S_MAX))
    assert first.run("rabbitmqctl -q stop").startswith("Stopping")

    assert wait_for(lambda: second.get("/status")[1]["failures_tolerated"] == 0, ANSWER_S_MAX)
    assert second.run(f"{AWAIT_QUORUM} 1").endswith("n0 is away\n[69]\n")
    assert second.get(CLUSTER_SIZE_PATH)[0] == 200
    third.run("rabbitmqctl stop")
    assert wait_for(lambda: not second.is_port_open(), ANSWER_S_MAX), "it has no majority"
    first.run(START)
    assert wait_for(second.is_port_open, ANSWER_S_MAX)


@pytest.mark.parametrize("processes", [1, pytest.param(2, marks=pytest.mark.long)])
def test_revive_undoes_a_drain(pods: list[Pod], processes: int) -> None:
    pod = pods[0]
    (pod.home / "rabbitmq.conf").write_text("")
    pod.variables["WARREN_PROCESSES"] = str(processes)
    assert pod.run("rabbitmq-upgrade drain").endswith("[69]\n")
    assert pod.run(f"{START} rabbitmqctl -q await_startup && rabbitmq-queues -q rebalance all") == ""
    assert pod.run("rabbitmq-upgrade -q drain") == ""
    assert wait_for(lambda: not pod.is_port_open(), ANSWER_S_MAX)
    assert "is in maintenance" in pod.run("warren-ready")
    assert pod.run("rabbitmq-upgrade -q revive && rabbitmqctl -q await_startup") == ""
    Client(pika.ConnectionParameters(HOST, pod.port)).close()
