"""The preview of what a policy or permission pattern matches."""

import pytest

from tests.management.api.client import ApiDriver

NOTHING = {"count": 0, "names": []}


@pytest.fixture
def api() -> ApiDriver:
    api_client = ApiDriver()
    api_client.alone.declare("jobs", "old-jobs", *[f"log{number:02}" for number in range(12)])
    api_client.add_vhost("other")
    return api_client


def test_permission_pattern_matches_queues_and_exchanges(api: ApiDriver) -> None:
    """A pattern is found anywhere in a name, and permissions know the default exchange as amq.default."""
    found = api("GET", "matches/%2F?pattern=jobs|default").json
    assert found == {
        "queues": {"count": 2, "names": ["jobs", "old-jobs"]},
        "exchanges": {"count": 1, "names": ["amq.default"]},
    }


def test_only_the_first_names_are_shown(api: ApiDriver) -> None:
    found = api("GET", "matches/%2F?pattern=^log").json["queues"]
    assert found == {"count": 12, "names": [f"log{number:02}" for number in range(10)]}


def test_empty_pattern_matches_nothing_for_permissions_and_all_for_policies(api: ApiDriver) -> None:
    assert api("GET", "matches/%2F?pattern=").json == {"queues": NOTHING, "exchanges": NOTHING}
    assert api("GET", "matches/%2F?pattern=&apply-to=all").json["queues"]["count"] == 14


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
def test_policy_pattern_respects_apply_to(api: ApiDriver, apply_to: str, queues: int, exchanges: int) -> None:
    """No policy is for the default exchange."""
    found = api("GET", f"matches/%2F?pattern=&apply-to={apply_to}").json
    assert (found["queues"]["count"], found["exchanges"]["count"]) == (queues, exchanges)


def test_topic_permission_pattern_matches_binding_keys(api: ApiDriver) -> None:
    """Each key once, whatever queues it leads to. An exchange that is still to come has none."""
    for queue, key in (("jobs", "mia.new"), ("old-jobs", "mia.new"), ("jobs", "bo.new")):
        api("POST", f"bindings/%2F/e/amq.topic/q/{queue}", {"routing_key": key})
    path = "matches/%2F/amq.topic?pattern=^{username}[.]&user=mia"
    assert api("GET", path).json == {"routing_keys": {"count": 1, "names": ["mia.new"]}}
    assert api("GET", "matches/%2F/later?pattern=.*").json == {"routing_keys": NOTHING}


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("pattern=(", "invalid pattern '(': missing )"),
        ("pattern=a&apply-to=cups", "apply-to must be 'all', "),
    ],
)
def test_invalid_pattern_is_rejected(api: ApiDriver, query: str, reason: str) -> None:
    answer = api("GET", f"matches/%2F?{query}")
    assert answer.status == 400
    assert answer.json["reason"].startswith(reason)


def test_preview_requires_vhost_access(api: ApiDriver) -> None:
    api.add_user("mia", "management", vhost="/")
    assert api("GET", "matches/%2F?pattern=jobs", user="mia").status == 200
    assert api("GET", "matches/other?pattern=jobs", user="mia").status == 401
