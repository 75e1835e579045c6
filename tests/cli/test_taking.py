"""`warren get` changes nothing, and `get --ack` and `consume` remove only what they have written."""

import errno
import io
import json
import sys
from typing import Any
from unittest.mock import create_autospec

import pytest

from node.cli.api_client import ApiClient
from node.cli.http_client import RequestError
from node.cli.main import main
from tests.cli.http_peer import NOT_FOUND, Peer, peer
from tests.management.api.client import ApiDriver
from tests.management.api.sockets import served

__all__ = ["peer", "served"]

pytestmark = pytest.mark.usefixtures("one_parser")

JOBS = [f"job {number}" for number in range(10)]
KINDS: dict[str, dict[str, Any]] = {
    "delivery limit": {"x-delivery-limit": 0},
    "retry delay": {"x-delayed-retry-type": "all", "x-delayed-retry-min": 600_000},
    "ordered": {"x-order-by": "routing-key"},
    "priorities": {"x-max-priority": 3},
}


class FailingOutput(io.BytesIO):
    """It takes so many messages."""

    def __init__(self, count: int, failure: BaseException) -> None:
        super().__init__()
        self._count, self._failure = count, failure

    def write(self, data: Any) -> int:
        if self.getvalue().count(b"\n") == self._count:
            raise self._failure
        return super().write(data)


def fill(arguments: dict[str, Any]) -> None:
    ApiClient(None).put("queues", "/", "jobs", body={"durable": True, "arguments": arguments})
    for job in JOBS:
        assert main(["publish", "jobs", job]) == 0


def untouched_jobs() -> list[str]:
    messages = ApiClient(None).get("queues", "/", "jobs", "messages")["messages"]
    return [each["payload"] for each in messages if each["state"] == "ready" and not each["redelivered"]]


@pytest.mark.usefixtures("served")
@pytest.mark.parametrize(
    "arguments", [*KINDS.values(), {"x-delivery-rate": "1/h"}, {"x-single-active-consumer": True}]
)
def test_a_look_costs_nothing(capsys: pytest.CaptureFixture[str], arguments: dict[str, Any]) -> None:
    fill(arguments)
    capsys.readouterr()
    for _ in range(3):
        assert main(["get", "jobs", "--count", "7"]) == 0
        assert capsys.readouterr().out.splitlines() == JOBS[:7]
    assert untouched_jobs() == JOBS


@pytest.mark.usefixtures("served")
@pytest.mark.each_choice
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("line", ["get jobs --ack --count 10", "consume jobs"])
@pytest.mark.parametrize(
    ("written", "failure", "code"),
    [
        (0, OSError(errno.ENOSPC, "full"), 1),
        (5, OSError(errno.ENOSPC, "full"), 1),
        (5, KeyboardInterrupt(), 130),
    ],
)
def test_what_is_not_written_stays_as_it_was(  # noqa: PLR0917 - one for each dimension
    monkeypatch: pytest.MonkeyPatch, kind: str, line: str, written: int, failure: BaseException, code: int
) -> None:
    fill(KINDS[kind])
    output = FailingOutput(written, failure)
    with monkeypatch.context() as patch:
        patch.setattr(sys, "stdout", stdout := io.TextIOWrapper(output))
        assert main(line.split()) == code
    assert output.getvalue().decode().splitlines() == JOBS[:written]
    assert untouched_jobs() == JOBS[written:]
    stdout.close()


@pytest.mark.usefixtures("served")
def test_taken_messages_are_one_list_of_json(capsys: pytest.CaptureFixture[str]) -> None:
    fill({})
    capsys.readouterr()
    for count, expected in (("3", JOBS[:3]), ("100", JOBS[3:]), ("1", [])):
        assert main(["get", "jobs", "--ack", "--json", "--count", count]) == 0
        assert [each["payload"] for each in json.loads(capsys.readouterr().out)] == expected


@pytest.mark.usefixtures("served")
def test_queue_that_gives_one_message_at_a_time_needs_no_response_for_each(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    fill(KINDS["ordered"])
    capsys.readouterr()
    monkeypatch.setattr(
        ApiClient, "stream", stream := create_autospec(ApiClient.stream, side_effect=ApiClient.stream)
    )
    assert main(["consume", "jobs", "--count", "9"]) == 0
    assert (capsys.readouterr().out.splitlines(), untouched_jobs()) == (JOBS[:9], JOBS[9:])
    assert stream.call_count == 3  # the first two ask for one message, and get all that they have asked for


@pytest.mark.usefixtures("served")
def test_paused_queue_is_not_called_empty(capsys: pytest.CaptureFixture[str]) -> None:
    fill({})
    assert main(["queues", "pause", "jobs"]) == 0
    assert main(["get", "jobs", "--ack"]) == 0
    assert "jobs has ready messages" in capsys.readouterr().err


def test_only_its_user_acknowledges_a_delivery(served: ApiDriver) -> None:
    served.add_user("mia", "management", vhost="/")
    fill({})
    api, path = ApiClient(None), ("queues", "/", "jobs", "deliveries")
    other = ApiClient(api.target.where.replace("//", "//mia:right@"))
    with api.stream(*path, body={"count": 4}) as response:
        delivery_id = json.loads(response.readline())["id"]
        with pytest.raises(RequestError):
            other.post(*path, delivery_id, body={"count": 4})
        api.post(*path, delivery_id, body={"count": 1})
        assert json.loads(response.read()) == {"acked": 1}
    assert untouched_jobs() == JOBS[1:]


def test_nothing_is_taken_from_a_broker_that_cannot_hold_it(
    peer: type[Peer], capsys: pytest.CaptureFixture[str]
) -> None:
    peer.responses = [NOT_FOUND, (200, '{"name": "jobs"}')]
    assert main(["consume", "jobs"]) == 1
    assert "none was taken" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("queue", "error"), [((200, '{"name": "jobs"}'), "has no --dry-run"), (NOT_FOUND, "there is no queue")]
)
def test_missing_dry_run_is_told_from_a_missing_queue(
    peer: type[Peer], capsys: pytest.CaptureFixture[str], queue: tuple[int, str], error: str
) -> None:
    peer.responses = [NOT_FOUND, queue]
    assert main(["remove", "jobs", "--all", "--dry-run"]) == 1
    assert error in capsys.readouterr().err
