"""What a receiver learns of its consumer: that it is the active one, and that it has timed out."""

import pytest

from node.protocols.amqp10.wire import performatives as p
from tests.node.parts import known_leader
from tests.protocols.amqp10.client import Link
from tests.protocols.amqp10.session.simulated import Site, numbers
from tests.sim.cutovers import EACH_HALT, cutover

pytestmark = pytest.mark.rotates("site", 1)

SINGLE = {"x-single-active-consumer": True}
RELEASING = {"x-consumer-timeout": 1000, "x-consumer-timeout-action": "release"}


@pytest.fixture(params=[1, 4], ids=["replica", "gateway"])
def site(request: pytest.FixtureRequest) -> Site:
    return Site(request.param)


def states(link: Link) -> list[bool]:
    return [flow.properties["rabbitmq:active"] for flow in link.flows if flow.properties]


def test_receiver_learns_its_state_after_its_first_flow_and_at_a_change(site: Site) -> None:
    site.declare(SINGLE)
    first, second, third = site.receiver(1), site.receiver(1), site.receiver()
    first.detach()
    site.wait()
    assert (states(first), states(second), states(third)) == ([True], [False, True], [])
    site.drain(third, 1)
    assert states(third) == [False]


@pytest.mark.parametrize(("arguments", "expected"), [({"x-queue-type": "quorum"}, []), (RELEASING, [True])])
def test_competing_receiver_is_told_only_on_request(arguments: dict, expected: list[bool]) -> None:
    site = Site()
    site.declare(arguments)
    assert states(site.receiver(1)) == expected


@pytest.mark.parametrize("timeout_ms", [0, 20_000])
def test_receiver_is_told_after_the_death_of_the_leader_with_the_active_one(timeout_ms: int) -> None:
    site = Site(4)
    site.declare(SINGLE | {"x-consumer-disconnected-timeout": timeout_ms}, count=2)
    leader = known_leader(site.core, 1)
    site.receiver(1, session=site.session(leader))
    waiting = site.receiver(9)
    site.world.crash(leader)
    site.wait(timeout_ms)
    assert (states(waiting), numbers(waiting)) == ([False], [])
    site.until(lambda: numbers(waiting) == [0, 1], step_ms=50)
    assert states(waiting) == [False, True]


@EACH_HALT
@pytest.mark.parametrize("is_leaving", [False, True])
def test_move_neither_loses_nor_repeats_a_change(halt: str, is_leaving: bool) -> None:
    site = Site(1, shards=2)
    site.declare(SINGLE, count=2)
    first, second = site.receiver(1), site.receiver(1)
    with cutover(site, site.core.metadata.topology.queue("/", "q").uid, halt):
        if is_leaving:
            first.detach()
        site.wait()
    site.wait(300)
    assert (states(first), states(second)) == ([True], [False] + [True] * is_leaving)


@pytest.mark.parametrize("by_link", [False, True])
def test_timeout_releases_and_the_link_goes_on_once_all_is_settled(site: Site, by_link: bool) -> None:
    site.declare({} if by_link else RELEASING, count=2)
    link = site.receiver(9, properties={"rabbitmq:consumer-timeout": 1000} if by_link else None)
    site.wait(1500)
    assert link.session.settlements == [p.Disposition(p.SENDER, 0, 1, settled=False, state=p.RELEASED)]
    link.session.settle(0)
    site.drain(link, 5)
    assert (numbers(link), site.ready()) == ([0, 1], 2)
    link.flow(2)
    link.session.settle(1)
    site.until(lambda: numbers(link) == [0, 1, 0, 1])
    link.session.settle(2, 3)
    site.wait(1500)
    assert (link.detached, site.ready()) == (None, 0)


def test_queue_goes_on_after_each_single_active_consumer_has_timed_out(site: Site) -> None:
    site.declare(SINGLE | RELEASING, count=1)
    first, second = site.receiver(9), site.receiver(9)
    site.wait(3000)
    first.session.settle(0)
    site.until(lambda: numbers(first) == [0, 0])
    assert (states(first), states(second)) == ([True, False, True], [False, True, False])


def test_deleted_queue_detaches_a_link_that_would_outlast_a_timeout(site: Site) -> None:
    site.declare(RELEASING, count=1)
    link = site.receiver(1)
    site.manage("DELETE", "/queues/q")
    site.until(lambda: link.detached)
    assert link.error.condition == "amqp:resource-deleted"


@pytest.mark.parametrize("value", [-1, True, "soon"])
def test_timeout_of_a_link_that_is_no_duration_changes_nothing(value: object) -> None:
    site = Site()
    site.declare({"x-consumer-timeout": 1000}, count=1)
    link = site.receiver(1, properties={"rabbitmq:consumer-timeout": value})
    site.until(lambda: link.detached, step_ms=100)
    assert (numbers(link), link.session.settlements) == ([0], [])
