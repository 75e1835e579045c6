"""A budget that clients share pushes back on who holds most of it, and a small user goes on."""

import pytest

from node.broker.metadata import changes
from tests.contract.broker import PASSWORD, VHOST, WITNESS, Broker, user_with_rights
from tests.contract.client import DONE, REFUSED, Client
from tests.contract.drivers import main_dialects

BUDGET_BYTES = 512 << 10
SMALL_NODE = {"memory_bytes_max": 1, "message_size_bytes_max": BUDGET_BYTES // 2}
TRANSACTIONAL = pytest.mark.parametrize(
    "dialect", [each for each in main_dialects() if each.has_transactions], ids=str
)


def neighbour(broker: Broker, vhost: str) -> Client:
    """A client of another user."""
    broker.change(changes.add_vhost(0, vhost), *user_with_rights("bob", vhost))
    return broker.client("bob", PASSWORD, vhost)


def holding(broker: Broker, size_bytes: int) -> Client:
    client = broker.client()
    assert client.begin() is DONE
    client.publish(body=bytes(size_bytes), is_confirmed=False)
    return client


@TRANSACTIONAL
@pytest.mark.parametrize("vhost", [VHOST, "other"])
def test_transactions_of_many_small_connections_give_way_to_a_larger_one_of_another_user(
    start, sees, vhost: str
) -> None:
    broker = start(**SMALL_NODE)
    subscriber, small = broker.subscriber(), neighbour(broker, vhost)
    reader = broker.client("bob", PASSWORD, vhost)
    assert (reader.subscribe("own"), small.begin()) == (DONE, DONE)
    small.publish("own", bytes(100_000), is_confirmed=False)
    holders = [holding(broker, 50_000) for _ in range(12)]
    small.publish("own", b"last", is_confirmed=False)
    assert (small.commit(), reader.bodies) == (DONE, [bytes(100_000), b"last"])
    refused = [each for each in holders if each.outcome is REFUSED or each.commit() is REFUSED]
    assert (len(refused), len(subscriber.messages)) == (4, 8)
    sees("open transactions fill their budget, and its user holds most", refused[0])
    assert broker.cores[1].frontend.context.transactions.holders == {}


@TRANSACTIONAL
def test_largest_transaction_of_a_user_gives_way_to_its_small_one(start) -> None:
    broker = start(**SMALL_NODE)
    subscriber = broker.subscriber(user=WITNESS)
    holders = [holding(broker, size_bytes) for size_bytes in (150_000, 250_000, 150_000, 5)]
    outcomes = [REFUSED if each.outcome is REFUSED else each.commit() for each in holders]
    assert outcomes == [DONE, REFUSED, DONE, DONE]
    assert [len(body) for body in subscriber.bodies] == [150_000, 150_000, 5]
