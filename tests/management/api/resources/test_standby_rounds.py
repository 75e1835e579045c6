"""`/api/standby/rounds`: who may ask for a round, and that rounds leave no trace."""

import logging
from typing import Any

import pytest

from cluster.backup.remote import ROUNDS_MAX
from cluster.backup.stream import StreamResumed, encode
from node.management import held_answers
from tests.cluster.standby.following import standby
from tests.management.api.client import ApiDriver
from tests.management.api.resources.primary import publish
from tests.node.parts import backups_of, groups_of


def test_rounds_run_beside_a_backup_and_move_no_log(caplog: pytest.LogCaptureFixture) -> None:
    api, (follower, copy) = ApiDriver(), standby()
    publish(api, b"first")
    backups_of(api.core).begin(cluster_id="c1", cluster_name="warren")
    applied = [group.applied for group in groups_of(api.core).values()]
    with caplog.at_level(logging.INFO, "node"):
        outcomes = [
            follower.feed(api("POST", "standby/rounds", follower.begin().as_json()).body) for _ in range(3)
        ]
    assert [each.is_full for each in outcomes] == [True, False, False]
    assert [b"first" in entry.data for entry in copy.entries[1].values()] == [True]
    assert [group.applied for group in groups_of(api.core).values()] == applied
    assert [each.message for each in caplog.records] == ["the standby of user 'guest' takes a full copy"]
    assert api("GET", "backup/last").json == {"time_ms": None}


def test_answer_goes_on_at_any_byte() -> None:
    api, (follower, copy) = ApiDriver(), standby()
    publish(api, b"first")

    def ask() -> bytes:
        return api("POST", "standby/rounds", follower.begin().as_json() | {"reader": "r"}).body

    outcome = follower.feed(ask()[:-150])
    publish(api, b"after the cut")
    for _ in range(150 // 5):
        assert outcome is None
        follower.fail()
        outcome = follower.feed(ask()[: len(encode(StreamResumed())) + 5])
    assert outcome is not None
    assert [b"first" in entry.data for entry in copy.entries[1].values()] == [True]


@pytest.mark.parametrize(
    "other", ["", "user", "reader", "broken_attempt", "offset", "forgotten", "displaced"]
)
def test_only_the_same_answer_goes_on(monkeypatch: pytest.MonkeyPatch, other: str) -> None:
    api = ApiDriver()
    api.add_user("follower", "standby")
    if other == "forgotten":
        monkeypatch.setattr(held_answers, "RESEND_BYTES_MAX", 10)
    for number in range(1 + ROUNDS_MAX * (other == "displaced")):
        api("POST", "standby/rounds", {"reader": f"r{number}", "attempt": 1})
    body = {"reader": "r0", "attempt": 3, "broken_attempt": 1, "offset": 5}
    if other in body:
        body[other] = "r1" if other == "reader" else 1 << 40
    answer = api("POST", "standby/rounds", body, user="follower" if other == "user" else "guest")
    assert (answer.status, answer.body.startswith(encode(StreamResumed()))) == (200, not other)


def test_other_users_get_no_round() -> None:
    api = ApiDriver()
    api.add_user("monitor", "monitoring", "policymaker")
    assert api("POST", "standby/rounds", user="monitor").status == 401


@pytest.mark.parametrize("groups", [[[1, 2]], [[1, 2, -1]], [[1, 2, 1 << 64]], [1], {"0": 1}])
def test_malformed_request_is_refused(groups: Any) -> None:
    assert ApiDriver()("POST", "standby/rounds", {"lineage": "c1/0", "groups": groups}).status == 400
