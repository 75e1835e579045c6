"""First starts in a random order, with kills, emptied disks and names that come and go, never give two clusters."""

import os
import random
import time
from pathlib import Path

import pytest

from integration.formation.site import DNS, K8S, Site, hint, listing
from integration.harness import READY_S_MAX, wait_for

SEEDS = int(os.environ.get("TEST_FORMATION_SEEDS", "25"))
"""They take turns with the five kinds of files."""
QUICK_SEEDS = 3
STEPS = 8
PAUSE_S_MAX = 0.6


def choose_files(site: Site, seed: int) -> str:
    size = len(site.containers)
    return [listing(site.containers), DNS, K8S + hint(size), DNS + hint(size), K8S][seed % 5]


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=[pytest.mark.long] * (seed >= QUICK_SEEDS)) for seed in range(SEEDS)]
)
def test_there_is_never_a_second_cluster(tmp_path: Path, seed: int) -> None:
    draw = random.Random(seed)
    with Site(tmp_path, draw.choice([3, 3, 4])) as site:
        containers = site.containers
        for each in containers:
            each.conf = choose_files(site, seed)
            each.variables["WARREN_BOOTSTRAP_WAIT_MS"] = "0"  # safety must not rest on the time
        waiting = draw.sample(containers, len(containers))
        for _ in range(STEPS):
            for each in containers:
                each.see([other for other in containers if draw.random() < 0.8])
            if waiting and draw.random() < 0.8:
                waiting.pop().start()
            elif (victim := draw.choice(containers)) not in waiting:
                victim.kill()
                if not victim.cluster_id:
                    victim.wipe()
                waiting.append(victim)
            time.sleep(draw.uniform(0, PAUSE_S_MAX))
        for each in containers:
            each.see(containers)
        for each in waiting:
            each.start()
        assert wait_for(lambda: all(each.cluster_id for each in containers), READY_S_MAX), site.logs()
        assert len({each.cluster_id for each in containers}) == 1, site.logs()
