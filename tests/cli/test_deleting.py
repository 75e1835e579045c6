"""What a deletion or a purge counts, and what it says."""

import json

import pytest

from node.cli.api_client import ApiClient
from node.cli.main import main
from node.protocols.amqp091.wire import methods
from tests.cli.http_peer import Peer, peer
from tests.management.api.client import ApiDriver
from tests.management.api.sockets import served
from tests.session.client import Client

__all__ = ["peer", "served"]

pytestmark = pytest.mark.usefixtures("one_parser")


def queue_with(api: ApiDriver, *states: str) -> Client:
    """The queue `jobs` gets a message in each of these states. The ready ones must come last."""
    arguments = {"x-dead-letter-exchange": "missing"}
    api("PUT", "queues/%2F/jobs", {"durable": True, "arguments": arguments})
    client = api.connect()
    for state in states:
        properties = {"headers": {"x-delay": 600_000}} if state == "delayed" else {}
        message = {
            "properties": properties,
            "routing_key": "jobs",
            "payload": "",
            "payload_encoding": "string",
        }
        api("POST", "exchanges/%2F/amq.default/publish", message)
        if state in ("unacked", "outgoing"):
            got = client.call(methods.BasicGet(queue="jobs"), methods.BasicGetOk)
            if state == "outgoing":
                client.send(1, methods.BasicReject(got.delivery_tag, requeue=False))
    return client


@pytest.mark.parametrize("state", ["ready", "unacked", "delayed", "outgoing"])
def test_a_queue_with_a_message_in_any_state_is_not_empty(state: str) -> None:
    queue_with(api := ApiDriver(), state)
    refused = api("DELETE", "queues/%2F/jobs?if-empty=true")
    assert (refused.status, refused.json["reason"]) == (400, "queue 'jobs' in vhost '/' not empty")
    for path in ("queues/%2F/jobs", "vhosts/%2F"):
        assert api("GET", path).json["messages_total"] == 1


@pytest.mark.parametrize(("state", "status"), [("delayed", 200), ("unacked", 404)])
def test_amqp_keeps_delayed_messages_and_ignores_unacked_ones_as_rabbitmq_does(
    state: str, status: int
) -> None:
    queue_with(api := ApiDriver(), state)
    api.connect().send(1, methods.QueueDelete(queue="jobs", if_empty=True))
    assert api("GET", "queues/%2F/jobs").status == status


def test_a_client_is_told_the_ready_messages_and_the_audit_trail_all() -> None:
    client = queue_with(api := ApiDriver(), "unacked", "delayed", "outgoing", "ready")
    assert client.call(methods.QueueDelete(queue="jobs"), methods.QueueDeleteOk).message_count == 1
    api.alone.wait(1000)
    assert [each["messages"] for each in api("GET", "audit?action=deleted").json["items"]] == [4]


@pytest.mark.usefixtures("served")
def test_commands_say_what_has_gone_and_what_stays(capsys: pytest.CaptureFixture[str]) -> None:
    ApiClient(None).put("queues", "/", "jobs", body={"durable": True})
    for options in ([], [], ["--header", "x-delay=600000"]):
        main(["publish", "jobs", "a", *options])
    capsys.readouterr()
    assert main(["purge", "jobs"]) == main(["queues"]) == main(["queues", "delete", "jobs"]) == 0
    purged, titles, row, deleted = capsys.readouterr().out.splitlines()
    assert purged == "2 messages purged from queue jobs; it still has 1 delayed"
    assert (titles.split()[-1], row.split()[-1]) == ("DELAYED", "1")
    assert deleted == "queue jobs deleted, with 1 message"


def test_bindings_that_look_alike_are_deleted_and_others_are_named(
    peer: type[Peer], capsys: pytest.CaptureFixture[str]
) -> None:
    values = {"short": 1, "long": 1, "flag": True}
    bindings = [
        {"routing_key": "", "arguments": {"x": value}, "properties_key": key} for key, value in values.items()
    ]
    peer.responses = [(200, json.dumps(bindings)), (204, ""), (204, "")]
    assert main(["bindings", "delete", "shop", "jobs", "--argument", "x=1"]) == 0
    assert [request.rpartition("/")[2] for request in peer.requests[1:]] == ["short", "long"]
    assert capsys.readouterr().out == "2 bindings deleted; jobs is still bound to shop by 1 other binding\n"
