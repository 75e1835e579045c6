"""Which plans and cutovers of different shards the metadata lets overlap."""

import pytest

from node.broker.metadata import changes
from node.broker.metadata.records import MoveReason
from node.broker.version import NEWEST, Behaviour
from tests.broker.metadata.driver import MetadataDriver


def plan(driver: MetadataDriver, source: int, target: int, reason: MoveReason) -> bool:
    uid = driver.queue(f"q{source}", group=source).uid
    return driver.one(changes.plan_move(1, uid, source=source, target=target, reason=reason))


def begin_all(driver: MetadataDriver) -> list[bool]:
    return [
        driver.one(changes.begin_queue_cutover(1, uid, source=each.source, target=each.target))
        for uid, each in list(driver.machine.moves.plans.items())
    ]


def test_moves_for_the_load_overlap_unless_they_have_one_target() -> None:
    driver = MetadataDriver()
    assert [plan(driver, *way, MoveReason.LOAD) for way in ((1, 2), (2, 1), (3, 2))] == [True, True, False]
    assert begin_all(driver) == [True, True]


@pytest.mark.parametrize(
    ("version", "reason"), [(Behaviour.RELEASE_1_2, MoveReason.LOAD), (NEWEST, MoveReason.DISK)]
)
def test_other_balancers_have_one_source_at_a_time(version: Behaviour, reason: MoveReason) -> None:
    driver = MetadataDriver()
    driver.machine.version = version
    assert [plan(driver, *way, reason) for way in ((1, 2), (2, 1))] == [True, False]


def test_cutover_of_an_operator_waits_for_that_of_another_source() -> None:
    driver = MetadataDriver()
    assert plan(driver, 1, 2, MoveReason.LOAD) and plan(driver, 2, 1, MoveReason.OPERATOR)
    assert begin_all(driver) == [True, False]
