"""What differs between the messages of a burst travels as columns of one command."""

from typing import Any
from unittest.mock import ANY

import pytest

from node.broker.queues.commands import MessageOptions, TimeColumns
from node.limits import RUN_BYTES_MAX_DEFAULT
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from tests.session.client import content
from tests.session.internals import submitted_runs
from tests.session.loopback import Loopback
from tests.session.ready import declare, publisher


def _burst(queue: str, *each: dict[str, Any]) -> bytes:
    return b"".join(content(1, queue, b"x", properties=BasicProperties(**properties)) for properties in each)


MIXED = _burst(
    "q",
    {"expiration": "5000", "priority": 3},
    {},
    {"expiration": "+6000", "headers": {"x-dedup-id": "a"}},
    {"headers": {"x-delay": 70}},
    {"headers": {"x-delay": 70}},
)


def test_times_and_dedup_ids_of_a_burst_are_columns_of_one_command() -> None:
    broker = Loopback()
    client = publisher(broker)
    client.write(MIXED)
    columns = TimeColumns((5000, -1, 6000, -1, -1), (0, 0, 0, 70, 70))
    assert submitted_runs(broker) == [
        (5, MessageOptions(dedup_ids=(b"", b"", ANY, b"", b""), columns=columns, has_digests=True))
    ]
    assert client.take_methods() == [m.BasicAck(6, multiple=True)]


def test_transaction_keeps_the_columns() -> None:
    broker = Loopback()
    publisher(broker)
    client = broker.connect().login().open()
    client.call(m.TxSelect(), m.TxSelectOk)
    client.write(_burst("q", {"expiration": "5000"}, {"expiration": "6000"}))
    client.call(m.TxCommit(), m.TxCommitOk)
    assert submitted_runs(broker) == [(2, MessageOptions(columns=TimeColumns((5000, 6000))))]


@pytest.mark.parametrize(("priorities", "refused"), [((0, 0, 0, 0, 0), {4, 5}), ((1, 2, 1, 2, 1), {2, 4})])
def test_only_the_refused_messages_of_a_divided_bundle_are_nacked(
    priorities: tuple[int, ...], refused: set[int]
) -> None:
    broker = Loopback()
    declare(broker, "full", {"x-max-length": 3, "x-overflow": "reject-publish", "x-max-priority": 5})
    client = publisher(broker, queues=())
    client.write(
        _burst("full", *[{"priority": one, "expiration": f"900{at}"} for at, one in enumerate(priorities)])
    )
    answers: dict[int, bool] = {}
    for method in client.take_methods():
        assert isinstance(method, m.BasicAck | m.BasicNack)
        for number in range(1 if method.multiple else method.delivery_tag, method.delivery_tag + 1):
            answers.setdefault(number, isinstance(method, m.BasicNack))
    assert answers == {number: number in refused for number in range(1, 6)}
    assert broker.frontend.pending_bytes == 0


def test_divided_bundles_are_not_joined_beyond_the_size_of_a_run() -> None:
    broker = Loopback()
    declare(broker, "ranked", {"x-max-priority": 5})
    client, group = publisher(broker), broker.place("/", "ranked")
    broker.held[group] = None
    ranked = [BasicProperties(priority=number % 2) for number in range(90)]
    client.write(b"".join(content(1, "ranked", bytes(10_000), properties=each) for each in ranked))
    sizes = [sum(map(len, parts)) for parts in broker.waiting(group)]
    assert sum(sizes) > 3 * RUN_BYTES_MAX_DEFAULT
    assert max(sizes) < RUN_BYTES_MAX_DEFAULT + 1000
