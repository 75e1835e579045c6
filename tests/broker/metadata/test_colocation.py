"""`x-colocate` in the metadata: who belongs to a group, where a new member goes, and how a group is planned."""

import pytest

from node.broker.metadata import changes
from node.broker.metadata.records import MoveReason
from node.broker.metadata.state import moves
from node.broker.version import NEWEST, Behaviour
from tests.broker.metadata.driver import MetadataDriver, queue

SHOP = {"x-colocate": "shop"}


def with_group(count: int = 2) -> tuple[MetadataDriver, list[int]]:
    driver = MetadataDriver()
    return driver, [driver.queue(f"q{n}", arguments=SHOP, group=1).uid for n in range(count)]


def plan(driver: MetadataDriver, uid: int, target: int = 2, reason: MoveReason = MoveReason.OPERATOR) -> bool:
    return driver.one(changes.plan_move(1, uid, source=1, target=target, reason=reason))


def begin(driver: MetadataDriver, uid: int) -> bool:
    return driver.one(changes.begin_queue_cutover(1, uid, source=1, target=2))


def targets(driver: MetadataDriver) -> dict[int, int]:
    return {uid: each.target for uid, each in driver.machine.moves.plans.items()}


def members(driver: MetadataDriver, uid: int) -> list[int]:
    """A restored replica must agree."""
    restored, adopting = driver.machine.blank(), driver.machine.blank()
    restored.restore(driver.machine.checkpoint(full=True))
    adopting.adopt(restored)
    own, other = driver.machine.colocation, adopting.colocation
    assert (own.groups, own.split) == (other.groups, other.split)
    return own.members(uid)


def test_new_queue_or_stream_joins_its_group_in_its_vhost():
    driver, uids = with_group()
    driver.run(changes.add_vhost(1, "other"))
    stream = driver.queue("s", arguments=SHOP | {"x-queue-type": "stream"}, group=2)
    assert stream.group == 1
    assert driver.queue("q", vhost="other", arguments=SHOP, group=2).group == 2
    assert driver.queue("own", arguments=SHOP, exclusive=True).group != 1
    assert members(driver, stream.uid) == [*uids, stream.uid]


def test_group_follows_policies_changes_and_deletions():
    driver = MetadataDriver()
    a, b, c = (driver.queue(name, group=shard).uid for shard, name in enumerate("abc", 1))
    driver.run(changes.set_policy(1, "/", "all", pattern="", definition={"colocate": "shop"}))
    assert members(driver, a) == [a, b, c]
    driver.run(changes.set_policy(1, "/", "hides", pattern="b", definition={"max-length": 1}, priority=1))
    assert members(driver, a) == [a, c]
    driver.run(changes.change_queue(1, "/", "c", {"x-colocate": ""}))
    assert members(driver, a) == [a] and not driver.machine.colocation.split
    assert driver.queue("d", group=3).group == 1
    driver.run(changes.change_queue(1, "/", "c", SHOP), changes.clear_policy(1, "/", "all"))
    assert members(driver, c) == [c]
    driver.run(changes.delete_queue(1, c))
    assert not driver.machine.colocation.groups


@pytest.mark.parametrize("value", [7, "x" * 256], ids=["number", "long"])
def test_wrong_name_has_no_effect_in_a_declaration_and_is_refused_in_a_change(value):
    driver, arguments = MetadataDriver(), {"x-colocate": value}
    assert [driver.queue(f"q{n}", arguments=arguments, group=n).group for n in (1, 2)] == [1, 2]
    assert "406 invalid arg 'x-colocate'" in driver.error(changes.change_queue(1, "/", "q1", arguments))


@pytest.mark.parametrize("value", ["shop", 7, {"a": 1}], ids=str)
def test_argument_that_release_1_0_has_stored_breaks_nothing(value):
    driver, stored = MetadataDriver(), {"x-colocate": value}
    driver.machine.version = Behaviour.RELEASE_1_0
    assert [driver.queue(f"q{n}", arguments=stored, group=n).group for n in (1, 2)] == [1, 2]
    driver.machine.version = NEWEST
    for arguments in (stored, {}):
        assert not driver.one(queue("q1", arguments=arguments)).created
    assert driver.one(changes.change_queue(1, "/", "q1", {"x-max-length": 5})).settings.length_max == 5
    assert bool(driver.machine.colocation.split) == (value == "shop")


def test_group_is_planned_redirected_and_cancelled_as_one():
    driver, (a, b) = with_group()
    assert plan(driver, a) and not plan(driver, b, 3, MoveReason.DISK)
    assert targets(driver) == {a: 2, b: 2}
    assert plan(driver, b, 3) and targets(driver) == {a: 3, b: 3}
    assert driver.one(changes.cancel_move_plan(1, a, driver.machine.moves.plans[a].id))
    assert not targets(driver)


def test_cutover_waits_for_a_queue_that_was_declared_during_the_copy():
    driver, (a, b) = with_group()
    plan(driver, a)
    late = driver.queue("late", arguments=SHOP)
    assert late.group == 1 and not begin(driver, a)
    assert begin(driver, a) and list(driver.machine.moves.active) == [a, b, late.uid]
    assert driver.queue("later", arguments=SHOP).group == 2
    assert not plan(driver, b, 3)


def test_a_wave_looks_only_at_its_own_queues():
    driver, uids = with_group(10 * moves.COLOCATED_MOVES_MAX)
    shards, seen = driver.machine.colocation.by_shard(uids[0]), []

    class Watched(list):
        def __iter__(self):
            return (seen.append(uid) or uid for uid in super().__iter__())

    shards[1] = Watched(shards[1])
    assert plan(driver, uids[0]) and begin(driver, uids[0])
    assert seen == list(targets(driver)) == uids[: moves.COLOCATED_MOVES_MAX]


def test_a_wave_does_not_depend_on_the_order_in_which_queues_have_joined():
    driver, names = MetadataDriver(), [f"q{n}" for n in range(moves.COLOCATED_MOVES_MAX + 2)]
    uids = [driver.queue(name, group=1).uid for name in names]
    for name in reversed(names):
        driver.run(changes.change_queue(1, "/", name, SHOP))
    assert members(driver, uids[0]) == uids and plan(driver, uids[0])
    assert list(targets(driver)) == uids[: moves.COLOCATED_MOVES_MAX]


def test_large_group_follows_in_waves():
    driver, uids = with_group(2 * moves.COLOCATED_MOVES_MAX + 1)
    plan(driver, uids[-1])
    waves = []
    while targets(driver):
        assert begin(driver, min(targets(driver)))
        assert {each.reason for each in driver.machine.moves.plans.values()} == {MoveReason.OPERATOR}
        waves.append(len(driver.machine.moves.active))
        for uid, move in list(driver.machine.moves.active.items()):
            driver.run(
                changes.switch_move(1, uid, move.id, source=1, target=2), changes.end_move(1, uid, move.id)
            )
    assert waves == [moves.COLOCATED_MOVES_MAX, moves.COLOCATED_MOVES_MAX, 1]
    assert list(driver.machine.colocation.by_shard(uids[0])) == [2]
