"""What RabbitMQ's dashboard for streams queries."""

from collections import defaultdict

from node.management.metrics import rabbitmq
from node.management.view.node import NodeView
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import Peer


def scrape(peer: Peer, prefix: str) -> dict[str, float]:
    core = peer.broker.cores[1]
    core.frontend.counters.collect()
    return {
        metric.name.removeprefix(prefix).removesuffix("_total"): value
        for metric in rabbitmq.node_metrics(NodeView(core), defaultdict(int))
        if metric.name.startswith(prefix)
        for labels, value in metric.samples
        if labels.get("protocol") == "stream"
    }


def test_each_refusal_counts_under_its_code(peer: Peer) -> None:
    none = scrape(peer, "global_stream_error_")
    assert list(none.values()) == [0] * 17
    peer.code(f.create, "s")
    for stream in ("missing", "s", "s"):
        peer.code(f.subscribe, 0, stream)
    peer.code(f.unsubscribe, 9)
    peer.code(f.query_offset, "nobody", "s")
    peer.publish(1, 2, 3)
    peer.code(f.delete, "s")
    peer.send(bytes.fromhex("00000004 0777 0001"))
    names = (
        "stream_already_exists", "stream_does_not_exist", "subscription_id_already_exists", "stream_not_available",
        "subscription_id_does_not_exist", "publisher_does_not_exist", "unknown_frame",
    )  # fmt: skip
    assert scrape(peer, "global_stream_error_") == none | dict.fromkeys(names, 1)


def test_messages_count_and_so_does_a_publisher_from_its_declaration_to_its_end(peer: Peer) -> None:
    names = ("publishers", "consumers", "messages_received", "messages_confirmed", "messages_delivered")
    peer.fill(range(3))
    peer.code(f.declare_publisher, 1, "s")
    peer.code(f.declare_publisher, 2, "missing")
    peer.code(f.subscribe, 0, "s")
    assert [scrape(peer, "global_")[name] for name in names] == [2, 1, 3, 3, 3]
    peer.code(f.delete, "s")
    assert [scrape(peer, "global_")[name] for name in names] == [0, 0, 3, 3, 3]
