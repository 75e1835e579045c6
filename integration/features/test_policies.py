"""A policy that is set while queues are in use: clients see its effect as soon as the answer is there."""

from collections.abc import Iterator

import pytest

from integration.clients.blocking import Channel, Refused
from integration.harness import ANSWER_S_MAX, Cluster, wait_for
from integration.helpers.failover_scenario import confirming, connect, declare, drain, send

PATH = "policies/%2F/p"


class Governed:
    """A queue with five messages, its dead letter queue, and a policy that is set through another node."""

    def __init__(self, cluster: Cluster, channel: Channel, name: str) -> None:
        self.name = name
        self.channel = channel
        self.node = cluster.nodes[1]
        declare(channel, name)
        declare(channel, f"dead.{name}")
        send(channel, name, "1", "2", "3", "4", "5")

    def follow(self, **definition: object) -> None:
        """Set the policy; `max_length=3` means `max-length`."""
        named = {key.replace("_", "-"): value for key, value in definition.items()}
        self.node.api("PUT", PATH, {"pattern": f"^{self.name}$", "definition": named})

    def end(self) -> None:
        """Delete the policy."""
        self.node.api("DELETE", PATH)

    def dead(self) -> list[str]:
        """Take the dead letters."""
        return drain(self.channel, f"dead.{self.name}")


@pytest.fixture
def governed(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Governed]:
    with connect(cluster.nodes[0]) as client:
        yield Governed(cluster, confirming(client), request.node.name)


def test_length(governed: Governed) -> None:
    """The oldest messages go at once. Without the policy, the queue grows again."""
    governed.follow(max_length=2)
    assert governed.channel.queue_declare(governed.name, passive=True).method.message_count == 2
    send(governed.channel, governed.name, "6")
    governed.end()
    send(governed.channel, governed.name, "7")
    assert drain(governed.channel, governed.name) == ["5", "6", "7"]


def test_overflow(governed: Governed) -> None:
    """A full queue refuses, from the next message on."""
    governed.follow(max_length=5, overflow="reject-publish")
    with pytest.raises(Refused):
        send(governed.channel, governed.name, "6")
    governed.end()
    send(governed.channel, governed.name, "6")
    assert drain(governed.channel, governed.name) == list("123456")


def test_dead_letters(governed: Governed) -> None:
    """Those of messages that were there before, too. Without the policy, a rejected message is gone."""
    governed.follow(dead_letter_exchange="", dead_letter_routing_key=f"dead.{governed.name}")
    governed.channel.basic_reject(governed.channel.basic_get(governed.name)[0].delivery_tag, requeue=False)
    found: list[str] = []
    wait_for(lambda: found.extend(governed.dead()) or found, ANSWER_S_MAX)
    assert found == ["1"]
    governed.end()
    governed.channel.basic_reject(governed.channel.basic_get(governed.name)[0].delivery_tag, requeue=False)
    assert drain(governed.channel, governed.name) == ["3", "4", "5"]
    assert governed.dead() == []


def test_time_to_live(governed: Governed) -> None:
    """Messages that are older expire, and go where the same policy sends them."""
    to_dead = {"dead_letter_exchange": "", "dead_letter_routing_key": f"dead.{governed.name}"}
    governed.follow(message_ttl=1, **to_dead)
    found: list[str] = []
    wait_for(lambda: found.extend(governed.dead()) or len(found) == 5, ANSWER_S_MAX)
    assert found == list("12345")


def test_delivery_limit(governed: Governed) -> None:
    """What has failed more often is given up at once."""
    for _ in range(2):
        governed.channel.basic_reject(governed.channel.basic_get(governed.name)[0].delivery_tag, requeue=True)
    governed.follow(delivery_limit=1)
    assert drain(governed.channel, governed.name) == ["2", "3", "4", "5"]


def test_expiry(governed: Governed) -> None:
    """A queue that nobody uses any more ends."""
    governed.follow(expires=100)
    assert wait_for(lambda: governed.name not in names(governed), ANSWER_S_MAX)


def names(governed: Governed) -> list[str]:
    return [queue["name"] for queue in governed.node.api("GET", "queues")]


def test_operator_policy_is_stronger(governed: Governed, cluster: Cluster) -> None:
    """Of two limits the lower one counts, whoever set it."""
    bounds = {"pattern": "^test_operator", "definition": {"max-length": 3}}
    cluster.nodes[2].api("PUT", "operator-policies/%2F/bounds", bounds)
    governed.follow(max_length=4)
    send(governed.channel, governed.name, "6")
    cluster.nodes[2].api("DELETE", "operator-policies/%2F/bounds")
    send(governed.channel, governed.name, "7", "8")
    governed.end()
    assert drain(governed.channel, governed.name) == ["5", "6", "7", "8"]
