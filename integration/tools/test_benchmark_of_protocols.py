"""The benchmark's clients of AMQP 1.0 and STOMP on a real node: they do all of their work, and notice a loss."""

from collections.abc import Iterator

import pika
import pytest

from bench import browsers, generator, protocols
from bench.clusters import Warren
from bench.generator import LoadError, Settings

COUNT = 1_200
"""More than any window, so that credit must be renewed."""


@pytest.fixture(scope="module")
def warren() -> Iterator[Warren]:
    with Warren(1, has_stomp=True) as running:
        yield running


@pytest.mark.parametrize("title", protocols.LOADS)
def test_each_message_is_confirmed_consumed_and_acked(warren: Warren, title: str) -> None:
    name = "".join(filter(str.isalnum, title))
    settings: Settings = {**protocols.LOADS[title], "name": name, "count": COUNT, "seconds": 30}
    generator.run("setup", warren.hosts, settings)
    for _ in range(2):  # what the first round has not acked would fail the second
        found = protocols.one_round(warren, settings)
        assert found["confirmed"] == found["consumed"] == COUNT


@pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")
@pytest.mark.parametrize("protocol", protocols.PROTOCOLS)
def test_one_message_that_another_consumer_takes_fails_the_round(warren: Warren, protocol: str) -> None:
    settings: Settings = {"protocol": protocol, "name": protocol, "headers": 1, "count": 10}
    generator.run("setup", warren.hosts, settings)
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{warren.hosts[0]}")) as other:
        channel = other.channel()
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume(f"{protocol}-0", lambda *_: None, arguments={"x-priority": 1})
        with pytest.raises(LoadError, match="were not consumed"):
            protocols.one_round(warren, settings | {"seconds": 1, "drain": 0})


def test_a_message_reaches_all_browsers_that_have_reconnected(warren: Warren) -> None:
    found = browsers.reconnect(warren, 60)
    assert found["reached"] == 60
    assert set(browsers.FIGURES) <= set(found)
