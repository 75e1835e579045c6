"""The careless clients of the swarm, without its other parts."""

import random

import pytest

from node.runtime.protocols import PROTOCOLS
from tests.sim import swarm
from tests.sim.careless.roles import Habit, draw_roles
from tests.sweeps import sweep


@pytest.mark.parametrize("seed", sweep(range(1, 31), sample=[6, 14]))
def test_healthy_flows_go_on_beside_careless_clients(seed: int) -> None:
    report = swarm.staged(seed, {"careless clients"}).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"
    assert report.changes["careless: flows that went on"]


def test_each_seed_has_them_and_they_stall_in_every_protocol() -> None:
    seeds = range(1, 101)
    roles = [role for seed in seeds for role in draw_roles(random.Random(seed)).careless]
    assert all("careless clients" in swarm.drawn(seed) for seed in seeds)
    assert {role.dialect.protocol for role in roles if role.habit is Habit.STALLS} == set(PROTOCOLS)
    assert {role.habit for role in roles} == set(Habit) - {Habit.ACKS}
