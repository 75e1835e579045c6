"""A budget counts by vhost and user, so more connections give nobody more."""

from dataclasses import dataclass
from typing import Any

from node.session.flow_control.budget import Budget, FairQueue


@dataclass(eq=False)
class Owner:
    vhost: str
    user: str


def client(vhost: str, user: str) -> Any:
    return Owner(vhost, user)


def filled(*holders: tuple[str, str, int]) -> Budget[int]:
    budget: Budget[int] = Budget(1_200, range(100))
    for number, (vhost, user, size_bytes) in enumerate(holders):
        budget.set(number, client(vhost, user), size_bytes)
    return budget


def test_largest_holder_is_of_the_largest_user_in_the_largest_vhost() -> None:
    budget = filled(("a", "x", 90), ("b", "y", 50), ("b", "z", 25), ("b", "z", 30))
    assert (budget.largest(), budget.size_bytes) == (3, 195)


def test_vhosts_have_equal_shares_and_so_have_their_users() -> None:
    budget = filled(*[("a", "x", 10)] * 100, ("a", "y", 10))
    assert [budget.is_within_share(client("b", "x"), more) for more in (150, 151)] == [True, False]
    assert [budget.is_within_share(client("a", "y"), more) for more in (140, 141)] == [True, False]
    assert [budget.is_small(client("a", "x"), size) for size in (3, 4)] == [True, False]


def test_bytes_follow_a_client_that_logs_in_and_leave_nothing_behind() -> None:
    budget, session = filled(), client("", "")
    budget.set(1, session, 500)
    session.vhost, session.user = "a", "x"
    budget.add(1, session, 100)
    assert (budget.is_within_share(session), budget.is_within_share(client("", ""))) == (False, True)
    budget.remove(1)
    assert (budget.size_bytes, budget.holders, budget._by_vhost, budget._by_user) == (0, {}, {}, {})


def test_vhosts_and_their_users_take_turns() -> None:
    queue, order = FairQueue(), []
    for vhost, user in ["ax", "ax", "ax", "ay", "bx"]:
        queue.add(session := client(vhost, user), session)
    assert queue.eviction_candidate(client("a", "x")) is None
    assert queue.eviction_candidate(client("b", "x")) is list(queue)[2]
    while queue.owners:
        queue.remove(first := queue.first())
        order.append(first.vhost + first.user)
    assert order == ["ax", "bx", "ay", "ax", "ax"]
