"""What a command accepts, but does not do what it seems to, gets a warning. What is right gets none."""

import pytest

from node.cli.main import main
from tests.management.api.client import ApiDriver
from tests.management.api.sockets import served

__all__ = ["served"]

pytestmark = pytest.mark.usefixtures("one_parser")


@pytest.fixture
def api(served: ApiDriver) -> ApiDriver:
    served.add_user("anna", "monitoring", vhost="/")
    served("PUT", "queues/%2F/jobs", {"durable": True})
    served("PUT", "queues/%2F/urgent", {"durable": True, "arguments": {"x-max-priority": 9}})
    return served


@pytest.mark.usefixtures("api")
@pytest.mark.parametrize(
    ("slip", "warning", "right"),
    [
        (
            "users change anna --tag monitoring --tag managment",
            "did you mean management?",
            "users change guest --tag administrator",
        ),
        (
            "users change anna --tag management",
            "no longer has monitoring",
            "users change anna --tag management",
        ),
        (
            "permissions set anna --write .*",
            "may no longer read",
            "permissions set anna --write ^a --read ^a",
        ),
        (
            "topic-permissions set anna amq.topic --write .*",
            "may no longer read",
            "topic-permissions set anna amq.topic --write ^a",
        ),
        (
            "topic-permissions set anna amq.direct --write .*",
            "needs a topic exchange",
            "topic-permissions set anna amq.topic --write a --read a",
        ),
        (
            "publish jobs a --header x-delay=soon",
            "x-delay has no effect",
            "publish jobs a --header x-delay=5",
        ),
        (
            "publish jobs a --header x-dealy=5",
            "did you mean x-delay?",
            "publish jobs a --header x-delivery-count=1",
        ),
        (
            "publish jobs a --header x-deliver-at=1900000000",
            "since 1970",
            "publish jobs a --header x-deliver-at=1900000000000",
        ),
        (
            "publish jobs a --header x-message-ttl=5",
            "the property expiration",
            "publish jobs a --property expiration=5s",
        ),
        (
            "publish jobs a --property priority=5",
            "needs a queue with x-max-priority",
            "publish urgent a --property priority=5",
        ),
        (
            "publish jobs a --header x-deduplication-header=a",
            "x-message-deduplication",
            "publish jobs a --header x-dedup-id=a",
        ),
        (
            "bindings add amq.direct jobs --key a.*",
            "need a topic exchange",
            "bindings add amq.topic jobs --key a.*",
        ),
        ("bindings add amq.fanout jobs --key a", "ignores it", "bindings add amq.fanout jobs"),
        (
            "bindings add amq.topic jobs --argument a=1",
            "needs a headers exchange",
            "bindings add amq.headers jobs --argument a=1",
        ),
        (
            "exchanges declare a --argument alternate_exchange=b",
            "did you mean alternate-exchange?",
            "exchanges declare b --argument owner=me",
        ),
        ("queues --columns name,mesages", "no row has the field 'mesages'", "queues --columns name,messages"),
    ],
)
def test_slip_gets_a_warning(capsys: pytest.CaptureFixture[str], slip: str, warning: str, right: str) -> None:
    assert main(slip.split()) == 0
    assert warning in capsys.readouterr().err
    assert (main(right.split()), capsys.readouterr().err) == (0, "")


def test_delay_may_have_a_unit(api: ApiDriver) -> None:
    assert main(["publish", "jobs", "later", "--header", "x-delay=30s"]) == 0
    (message,) = api("GET", "queues/%2F/jobs/messages?state=delayed").json["messages"]
    assert abs(message["properties"]["headers"]["x-delay"]) == 30_000
    assert main(["publish", "jobs", "never", "--header", f"x-delay={'9' * 40}d"]) == 1


def test_vhost_that_is_added_again_keeps_its_description(api: ApiDriver) -> None:
    assert (
        main(["vhosts", "add", "shop", "--description", "the shop"]) == main(["vhosts", "add", "shop"]) == 0
    )
    assert api("GET", "vhosts/shop").json["description"] == "the shop"
