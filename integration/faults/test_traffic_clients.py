"""The clients that look for lost messages must not be wrong themselves."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from pika.spec import Basic

from integration.harness import Node
from integration.helpers.history import History, Link
from integration.helpers.traffic import Publisher


class FakeChannel:
    """Takes messages, and confirms when a test says so."""

    is_open = True

    def __init__(self) -> None:
        self.confirm: Any = None

    def confirm_delivery(self, callback: Any) -> None:
        self.confirm = callback

    def add_on_return_callback(self, callback: Any) -> None:
        """Nothing is returned."""

    def basic_publish(self, *_: object, **__: object) -> None:
        """It never comes anywhere."""


def _publish(publisher: Publisher) -> FakeChannel:
    publisher.channel = channel = FakeChannel()
    publisher.opened()
    return channel


def test_confirm_on_a_connection_that_was_given_up_counts_for_no_later_message(tmp_path: Path) -> None:
    """A node that stood still confirms what it has. Once this was taken for confirms of messages sent elsewhere."""
    asyncio.run(_confirm_late(Node("n1", 1, 1, 1, tmp_path)))


async def _confirm_late(node: Node) -> None:
    history = History()
    publisher = Publisher("p", "q", [node], 0, history, size=20, rate=1e9)
    first = _publish(publisher)
    publisher.closed()
    second = _publish(publisher)
    frame = SimpleNamespace(method=Basic.Ack(delivery_tag=3, multiple=True))
    first.confirm(frame)
    assert history.confirmed == 0
    second.confirm(frame)
    assert history.confirmed == 3


@pytest.mark.parametrize(
    ("link", "error_count"),
    [
        (Link("n2", 7.0), 2),
        (Link("n2", 7.0, before=Link("n3", 0.0, 6.0)), 2),
        (Link("n2", 7.0, before=Link("n1", 0.0, 6.0)), 0),
        (Link("n2", 7.0, is_shared=True), 0),
    ],
    ids=["alone", "after a dead node", "after a paused node", "one of several"],
)
def test_only_consumer_must_get_new_messages_in_order(link: Link, error_count: int) -> None:
    history = History()
    history.pause("n1", 1.0, 9.0)
    for number in (3, 1, 2):
        history.publish(("p", 1, number))
        history.deliver(("p", 1, number), link, 10.0, redelivered=False)
    assert len(history.check()) == error_count
