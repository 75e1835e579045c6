"""What the chart does so that a majority stays: the disruption budget, the spreading, and the wait before a stop."""

import json
import os
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from cluster.membership.placement import first_configuration
from tests.helm.installation import install
from tests.helm.tool import CHART, needs_helm

MACHINE, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"


@needs_helm
@pytest.mark.parametrize(
    ("pods", "replicas", "requested", "tolerated", "budget"),
    [
        (1, 3, "1", 0, 1),
        (3, 3, "0", 1, 0),
        pytest.param(4, 5, "2", 1, 1, marks=pytest.mark.long),
        (5, 3, "2", 1, 1),
        (5, 5, "30%", 2, 2),
        pytest.param(7, 7, "3", 2, 2, marks=pytest.mark.long),
    ],
)
def test_budget_and_notes_follow_the_failures_that_the_cluster_survives(
    pods: int, replicas: int, requested: str, tolerated: int, budget: int
) -> None:
    groups = [first_configuration(group, tuple(range(1, pods + 1)), replicas) for group in (0, 1)]
    assert min((len(group.voters) - 1) // 2 for group in groups) == tolerated
    installed = install(
        "--set",
        f"replicaCount={pods},cluster.replicas={replicas},podDisruptionBudget.maxUnavailable={requested}",
    )
    assert installed.objects["PodDisruptionBudget/shop-warren"]["spec"]["maxUnavailable"] == budget
    assert (
        f"survives the failure of {tolerated} " if tolerated else "survives no failure"
    ) in installed.notes
    assert ("maxUnavailable is lowered" in installed.notes) == (requested in ("2", "3"))


@needs_helm
@pytest.mark.parametrize(
    ("spread", "constraints"),
    [
        ("soft", {MACHINE: "ScheduleAnyway"}),
        ("hard", {MACHINE: "DoNotSchedule"}),
        ("zones", {MACHINE: "DoNotSchedule", ZONE: "DoNotSchedule"}),
    ],
)
def test_only_spread_zones_needs_zone_labels(spread: str, constraints: dict[str, str]) -> None:
    """The scheduler passes over a machine that lacks the label of any one constraint."""
    found = install("--set", f"spread={spread}").pod["topologySpreadConstraints"]
    assert {each["topologyKey"]: each["whenUnsatisfiable"] for each in found} == constraints


@needs_helm
def test_preference_for_zones_is_added_to_the_affinity_of_the_values() -> None:
    key = "preferredDuringSchedulingIgnoredDuringExecution"
    own = {
        "nodeAffinity": {key: []},
        "podAntiAffinity": {key: [{"podAffinityTerm": {"topologyKey": "rack"}}]},
    }
    affinity = install("--set-json", f"affinity={json.dumps(own)}").pod["affinity"]
    assert affinity["nodeAffinity"] == own["nodeAffinity"]
    assert [each["podAffinityTerm"]["topologyKey"] for each in affinity["podAntiAffinity"][key]] == [
        "rack",
        ZONE,
    ]


@needs_helm
@pytest.mark.parametrize(("grace_s", "wait_s"), [pytest.param(60, "40", marks=pytest.mark.long), (10, "0")])
def test_wait_before_a_stop_leaves_time_for_the_stop(grace_s: int, wait_s: str) -> None:
    container = install("--set", f"terminationGracePeriodSeconds={grace_s}").pod["containers"][0]
    assert container["lifecycle"]["preStop"]["exec"]["command"][-2:] == ["15672", wait_s]


def pre_stop(port: int) -> None:
    """Run the hook with a bound of 1,000 s, on a clock that each of its pauses moves by 100 s."""
    script = f"sleep() {{ SECONDS=$((SECONDS + 100)); }}\n{(CHART / 'files/pre-stop.sh').read_text()}"
    environment = {"PATH": os.environ["PATH"]}
    subprocess.run(
        ["bash", "-c", script, "pre-stop", str(port), "1000"], env=environment, check=True, timeout=60
    )


@pytest.mark.parametrize(
    ("answers", "requests"),
    [([200], 1), ([503, 503, 200], 3), ([503] * 20, 9), ([404], 1), ([401], 1)],
    ids=["stoppable", "stoppable later", "never stoppable", "older image", "older image with logins"],
)
def test_stop_waits_only_while_the_node_asks_for_it(answers: list[int], requests: int) -> None:
    paths: list[str] = []

    class Node(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            paths.append(self.path)
            self.send_response_only(answers[len(paths) - 1])
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Node) as node:
        threading.Thread(target=node.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()
        pre_stop(node.server_port)
        node.shutdown()
    assert paths == ["/health/stoppable"] * requests
