"""The benchmark's clients of AMQP 1.0, STOMP and the stream protocol on a real node: they do all, and notice a loss."""

from collections.abc import Iterator

import pika
import pytest

from bench import browsers, generator, protocols, streams
from bench.clusters import Warren
from bench.generator import LoadError, Settings
from bench.workload import Plan

COUNT = 1_200
"""More than any window, so that credit must be renewed."""


@pytest.fixture(scope="module")
def warren() -> Iterator[Warren]:
    with Warren(1, has_stomp=True, has_stream=True) as running:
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


@pytest.mark.parametrize("title", streams.PORT_MESSAGES)
def test_what_is_confirmed_on_the_stream_port_is_replayed(warren: Warren, title: str) -> None:
    messages = streams.PORT_MESSAGES[title] | {"count": COUNT, "window": 250, "prefetch": 1, "seconds": 30}
    found = streams.write_and_replay(streams.on_stream_port(warren), messages, Plan(1, 0.0, 0.0))
    phases = (*streams.PHASES, streams.SHARED_PHASE)
    assert found.pop("replaying_idle_percent") == pytest.approx(0, abs=1e-6)  # there is no other node
    assert found.pop("writing_disk_written") > 1 and found.pop("writing_disk_read") >= 0
    assert set(found) == {f"{phase}_{figure}" for phase in phases for figure in ("rate", "cpu_us")}
    assert min(found.values()) > 0


@pytest.mark.parametrize(
    ("counts", "complaint"), [((10, 10), "skipped or repeated"), ((15, 10), "brought 25 of 20")]
)
def test_a_replay_of_other_messages_fails_the_round(
    warren: Warren, counts: tuple[int, int], complaint: str
) -> None:
    declared: Settings = {"name": f"replayed{sum(counts)}", "kind": "stream"}
    settings = declared | streams.STREAM_CLIENTS
    generator.run("setup", warren.hosts, declared)
    for count in counts:
        generator.run("traffic", warren.stream_hosts, settings | {"consumers": 0, "count": count})
    with pytest.raises(LoadError, match=complaint):
        streams.replay(warren.stream_hosts, settings, 20)


def test_a_message_reaches_all_browsers_that_have_reconnected(warren: Warren) -> None:
    found = browsers.reconnect(warren, 60)
    assert found["reached"] == 60
    assert set(browsers.FIGURES) <= set(found)
