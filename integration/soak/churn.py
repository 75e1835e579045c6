"""The scenarios of the soak test: queues, connections and consumers come and go, messages die.

Each round leaves as much behind as the round before it, so whatever grows from hour to hour is kept by mistake.
"""

import contextlib
from collections.abc import Callable
from functools import partial, update_wrapper

from integration.soak.client import Client, Refused
from integration.soak.tally import CREATED
from node.message.field_types import Table
from node.protocols.amqp091.wire import methods

BODY = bytes(16_384)
"""Large enough for the journal to be full, and overwritten, every few minutes."""
SMALL_BODY = bytes(256)
IDS = 40
"""Messages with an id in a round: a queue's window of ids is full after some minutes."""
KEPT_ROUNDS = 20
"""How many rounds a durable queue lives."""
STRANGERS = 7
"""A node answers the same wrong login only once a second."""
DEAD = "soak.dead"
WORK = "soak.work"
EVENTS = "amq.fanout"

Scenario = Callable[[str, int], None]
"""Takes the address of a node, and the number of the round."""


def prepare(host: str) -> None:
    """Declare what stays."""
    client = Client(host)
    _declare(client, DEAD)
    _declare(client, WORK, {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": DEAD})
    client.close()


def listener(host: str, number: int, body: bytes = BODY) -> None:
    """An event listener: an exclusive queue, some events, and a clean or abrupt disconnect."""
    client = Client(host)
    queue = client.call(methods.QueueDeclare(exclusive=True), methods.QueueDeclareOk).queue
    client.call(methods.QueueBind(queue=queue, exchange=EVENTS), methods.QueueBindOk)
    client.call(methods.BasicConsume(queue=queue, no_ack=True), methods.BasicConsumeOk)
    client.publish("", body, 20, exchange=EVENTS)
    client.take(20)
    CREATED.add(queues=1)
    if number % 2:
        client.close()
    else:
        client.leave()


def auto_delete_worker(host: str, number: int, body: bytes = BODY) -> None:
    """An auto-delete queue that ends with its consumer, who holds messages."""
    client = Client(host)
    queue = f"soak.passing.{number}"
    client.call(methods.QueueDeclare(queue=queue, auto_delete=True), methods.QueueDeclareOk)
    client.call(methods.BasicConsume(queue=queue), methods.BasicConsumeOk)
    client.publish(queue, body, 10)
    client.send(methods.BasicAck(delivery_tag=client.take(10)[4], multiple=True))
    CREATED.add(queues=1)
    client.leave()


def expiring_queue(host: str, number: int, body: bytes = BODY) -> None:
    """A durable queue whose messages expire and become dead letters; the one of some rounds ago is deleted."""
    client = Client(host)
    queue = f"soak.project.{number}"
    arguments: Table = {
        "x-message-ttl": 2000,
        "x-expires": 600_000,  # for one whose deletion a fault has interrupted
        "x-dead-letter-exchange": "",
        "x-dead-letter-routing-key": DEAD,
    }
    _declare(client, queue, arguments)
    client.call(methods.ConfirmSelect(), methods.ConfirmSelectOk)
    client.publish(queue, body, 20, delivery_mode=2)
    client.wait_confirmed(20)
    CREATED.add(queues=1)
    if number >= KEPT_ROUNDS:
        old = f"soak.project.{number - KEPT_ROUNDS}"
        client.call(methods.QueueDelete(queue=old), methods.QueueDeleteOk)
    client.close()


def worker(host: str, number: int) -> None:
    """Work with ids, of which some is done, some rejected, and some left unacked."""
    client = Client(host)
    client.call(methods.ConfirmSelect(), methods.ConfirmSelectOk)
    for message in range(IDS):
        client.publish(WORK, SMALL_BODY, delivery_mode=2, headers={"x-dedup-id": f"{number}/{message}"})
    client.wait_confirmed(IDS)
    CREATED.add(deduplication_ids=IDS)
    tags = _consume_all(client, WORK)
    tags += client.take(IDS - len(tags))  # the last round's consumer may have had them
    client.send(
        methods.BasicAck(delivery_tag=tags[IDS // 2], multiple=True),
        methods.BasicNack(delivery_tag=tags[-5], multiple=True, requeue=False),
    )
    client.leave()


def dead_letter_consumer(host: str, number: int) -> None:
    """Drain the dead letters."""
    client = Client(host)
    if tags := _consume_all(client, DEAD):
        client.send(methods.BasicAck(delivery_tag=tags[-1], multiple=True))
    client.close()


def transactions(host: str, number: int, body: bytes = BODY) -> None:
    """A transaction that is committed, and one that is not."""
    client = Client(host)
    client.call(methods.TxSelect(), methods.TxSelectOk)
    client.publish(WORK, body, 3)
    client.call(methods.TxCommit(), methods.TxCommitOk)
    client.publish(WORK, body, 3)
    client.leave()


def faulty_clients(host: str, number: int, body: bytes = BODY) -> None:
    """Clients that do everything wrong: a message never ended, a queue that is not there, a wrong password."""
    client = Client(host)
    client.publish_half(WORK, 128 * len(body))
    client.leave()
    client = Client(host)
    with contextlib.suppress(Refused):
        client.call(methods.BasicConsume(queue="soak.nowhere"), methods.BasicConsumeOk)
    client.leave()
    with contextlib.suppress(Refused):
        Client(host, f"nobody-{number % STRANGERS}")


SCENARIOS: tuple[Scenario, ...] = (
    listener,
    auto_delete_worker,
    expiring_queue,
    worker,
    dead_letter_consumer,
    transactions,
    faulty_clients,
)


IN_SEQUENCE = (worker, dead_letter_consumer)
"""Two rounds of these at once would take each other's messages."""


def with_small_bodies() -> list[Scenario]:
    """The same clients and queues, for less processor time, and without peaks of memory that would hide a trend."""
    small: dict[Scenario, Scenario] = {
        each: update_wrapper(partial(each, body=SMALL_BODY), each)
        for each in (listener, auto_delete_worker, expiring_queue, transactions, faulty_clients)
    }
    return [small.get(each, each) for each in SCENARIOS]


def _consume_all(client: Client, queue: str) -> list[int]:
    """The tags of all messages that are in a queue."""
    declared = client.call(methods.QueueDeclare(queue=queue, passive=True), methods.QueueDeclareOk)
    client.call(methods.BasicConsume(queue=queue), methods.BasicConsumeOk)
    return client.take(declared.message_count)


def _declare(client: Client, queue: str, arguments: Table | None = None) -> None:
    declared = methods.QueueDeclare(queue=queue, durable=True, arguments=arguments or {})
    client.call(declared, methods.QueueDeclareOk)
