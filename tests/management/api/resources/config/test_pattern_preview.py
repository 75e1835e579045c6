"""What a pattern finds: people see it while they write a policy or a permission."""

import pytest

from tests.management.api.client import Asking

NOTHING = {"count": 0, "names": []}


@pytest.fixture(scope="module")
def ask() -> Asking:
    asking = Asking()
    asking.alone.declare("jobs", "old-jobs", *[f"log{number:02}" for number in range(12)])
    asking.add_vhost("other")
    return asking


def test_permission_finds_queues_and_exchanges(ask: Asking) -> None:
    """A pattern is found anywhere in a name, and permissions know the default exchange as amq.default."""
    found = ask("GET", "matches/%2F?pattern=jobs|default").json
    assert found == {
        "queues": {"count": 2, "names": ["jobs", "old-jobs"]},
        "exchanges": {"count": 1, "names": ["amq.default"]},
    }


def test_only_the_first_names_are_shown(ask: Asking) -> None:
    found = ask("GET", "matches/%2F?pattern=^log").json["queues"]
    assert found == {"count": 12, "names": [f"log{number:02}" for number in range(10)]}


def test_empty_pattern_is_none_of_a_permission_and_any_of_a_policy(ask: Asking) -> None:
    assert ask("GET", "matches/%2F?pattern=").json == {"queues": NOTHING, "exchanges": NOTHING}
    assert ask("GET", "matches/%2F?pattern=&apply-to=all").json["queues"]["count"] == 14


@pytest.mark.parametrize(
    ("apply_to", "queues", "exchanges"),
    [
        ("queues", 14, 0),
        ("classic_queues", 14, 0),
        ("quorum_queues", 0, 0),
        ("exchanges", 0, 5),
        ("streams", 0, 0),
    ],
)
def test_policy_finds_what_it_is_for(ask: Asking, apply_to: str, queues: int, exchanges: int) -> None:
    """No policy is for the default exchange."""
    found = ask("GET", f"matches/%2F?pattern=&apply-to={apply_to}").json
    assert (found["queues"]["count"], found["exchanges"]["count"]) == (queues, exchanges)


def test_topic_permission_finds_keys_of_bindings(ask: Asking) -> None:
    """Each key once, whatever queues it leads to. An exchange that is still to come has none."""
    for queue, key in (("jobs", "mia.new"), ("old-jobs", "mia.new"), ("jobs", "bo.new")):
        ask("POST", f"bindings/%2F/e/amq.topic/q/{queue}", {"routing_key": key})
    path = "matches/%2F/amq.topic?pattern=^{username}[.]&user=mia"
    assert ask("GET", path).json == {"routing_keys": {"count": 1, "names": ["mia.new"]}}
    assert ask("GET", "matches/%2F/later?pattern=.*").json == {"routing_keys": NOTHING}


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("pattern=(", "invalid pattern '(': missing )"),
        ("pattern=a&apply-to=cups", "apply-to must be 'all', "),
    ],
)
def test_pattern_that_is_none_is_refused(ask: Asking, query: str, reason: str) -> None:
    answer = ask("GET", f"matches/%2F?{query}")
    assert answer.status == 400
    assert answer.json["reason"].startswith(reason)


def test_names_are_for_those_who_may_enter(ask: Asking) -> None:
    ask.add_user("mia", "management", vhost="/")
    assert ask("GET", "matches/%2F?pattern=jobs", user="mia").status == 200
    assert ask("GET", "matches/other?pattern=jobs", user="mia").status == 401
