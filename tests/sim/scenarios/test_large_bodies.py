"""Large bodies, which are read and sent as views, arrive whole: at several consumers, and again after a failover."""

import random
import zlib

import pytest

from node.protocols.amqp091.connection import connection
from node.protocols.amqp091.session import channel
from tests.amqp_client import Confirmed, Received
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, step, wait

BODIES = [random.Random(size).randbytes(size) for size in (300_000, 131_064 * 3, 40, 1 << 20)]
READ_BYTES = 150_000
DIGESTS = [zlib.crc32(body) for body in BODIES]


def _deliveries() -> list[list[int]]:
    """The checksums of the bodies: pytest would take minutes to show how two large ones differ."""
    cluster = formed()
    publisher = client_of(cluster, 1)
    declare(cluster, publisher, "q", durable=True)
    for body in BODIES:
        publisher.amqp.publish(1, "", "q", body)
    data = publisher.amqp.data_to_send()
    for at in range(0, len(data), READ_BYTES):
        publisher.send(data[at : at + READ_BYTES])
    wait(cluster, 500)
    assert sum(len(each.seqs) for each in publisher.events if type(each) is Confirmed and each.ok) == len(
        BODIES
    )
    deliveries = []
    for node in (1, 2):
        consumer = client_of(cluster, node)
        consumer.amqp.consume(1, "q")
        step(cluster, consumer, 1_000)
        deliveries.append([zlib.crc32(each.body) for each in consumer.events if type(each) is Received])
        if node == 1:
            cluster.crash(node)
            wait(cluster, 6_000)
    return deliveries


def _watch(monkeypatch, module, name: str, change=lambda result: result) -> list:
    results, original = [], getattr(module, name)

    def watched(*arguments):
        results.append(change(original(*arguments)))
        return results[-1]

    monkeypatch.setattr(module, name, watched)
    return results


def test_large_bodies_arrive_whole(monkeypatch):
    taken, detached = (
        _watch(monkeypatch, connection, "take_payloads"),
        _watch(monkeypatch, channel, "detach_body"),
    )
    assert _deliveries() == [DIGESTS, DIGESTS]
    assert sum(len(piece) for pieces, _ in taken for piece in pieces) > 0.75 * sum(map(len, BODIES))
    assert sum(bool(frames) for _, _, frames in detached) >= 4


@pytest.mark.parametrize(
    ("module", "name", "bug"),
    [
        (connection, "take_payloads", lambda taken: (taken[0][::-1], taken[1])),
        (
            channel,
            "detach_body",
            lambda parts: (*parts[:2], [*parts[2][:1], *parts[2][3:0:-1], *parts[2][4:]]),
        ),
    ],
    ids=["pieces of a read are reversed", "payloads of a delivery are swapped"],
)
def test_planted_bug_is_found(module, name, bug, monkeypatch):
    _watch(monkeypatch, module, name, bug)
    with pytest.raises(AssertionError):
        assert _deliveries() == [DIGESTS, DIGESTS]
