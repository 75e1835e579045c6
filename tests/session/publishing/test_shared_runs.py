"""The small bundles of many publishers become one command, and nobody can tell."""

from typing import Any

import pytest

from node.broker.queues import commands
from node.protocols.amqp091.wire.methods import QueueDeclareOk, QueuePurgeOk
from tests.amqp_client import Confirmed, Received, Replied
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim.cluster import SimClient


@pytest.fixture
def counts(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The messages of each plain enqueue command."""
    enqueue, found = commands.enqueue, []
    monkeypatch.setattr(
        commands, "enqueue", lambda *arguments: (found.append(arguments[2]), enqueue(*arguments))[1]
    )
    return found


def publishers(fleet: Fleet, arguments: dict[str, Any] | None = None) -> list[SimClient]:
    """Five, each with a message for the queue `q` that is about to arrive."""
    clients = [fleet.amqp() for _ in range(5)]
    clients[0].amqp.declare(1, "q", arguments, durable=True)
    fleet.finish(clients[0])
    for number, client in enumerate(clients):
        client.amqp.publish(1, "", "q", b"%d" % number)
    return clients


def finish_all(fleet: Fleet, clients: list[SimClient]) -> list[list[Any]]:
    for client in clients:
        client.flush()
    return [fleet.finish(client) for client in clients]


def drain(fleet: Fleet) -> list[bytes]:
    consumer = fleet.amqp()
    consumer.amqp.consume(1, "q", "c")
    return [each.body for each in fleet.finish(consumer) if isinstance(each, Received)]


def test_all_but_the_first_two_share_a_command_and_each_gets_its_confirm(counts: list[int]) -> None:
    fleet = Fleet()
    answers = finish_all(fleet, publishers(fleet))
    assert [[type(each) for each in events] for events in answers] == [[Confirmed]] * 5
    assert (counts, drain(fleet)) == ([1, 1, 3], [b"0", b"1", b"2", b"3", b"4"])


@pytest.mark.parametrize("answer", [QueueDeclareOk, QueuePurgeOk])
def test_no_request_overtakes_a_gathered_message(answer: type) -> None:
    fleet = Fleet(1)
    clients = publishers(fleet)
    if answer is QueuePurgeOk:
        clients[-1].amqp.purge(1, "q")
    else:
        clients[-1].amqp.declare(1, "q", passive=True)
    (reply,) = [each.method for each in finish_all(fleet, clients)[-1] if isinstance(each, Replied)]
    assert (type(reply), reply.message_count) == (answer, 5)


def test_a_full_queue_refuses_only_the_messages_that_it_has_no_room_for() -> None:
    fleet = Fleet(1)
    answers = finish_all(fleet, publishers(fleet, {"x-max-length": 3, "x-overflow": "reject-publish"}))
    assert ([each.ok for (each,) in answers], drain(fleet)) == ([True] * 3 + [False] * 2, [b"0", b"1", b"2"])
