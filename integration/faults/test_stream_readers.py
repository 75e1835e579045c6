"""A named reader of a stream, while its node dies as the stream's leader, and all nodes start again."""

from pathlib import Path
from typing import Any

from integration.harness import ANSWER_S_MAX, Cluster, wait_for
from integration.helpers.failover_scenario import confirming, connect, send


def read(connection: Any, acked_below: int, **arguments: Any) -> list[tuple[int, int]]:
    """Returns a list that grows by the offset and the number in the body of each delivery."""
    channel, got = connection.channel(), []

    def take(_: object, method: Any, properties: Any, body: bytes) -> None:
        if int(body) < acked_below:
            channel.basic_ack(method.delivery_tag)
        got.append((properties.headers["x-stream-offset"], int(body)))

    channel.basic_qos(prefetch_count=5)
    channel.basic_consume("log", take, arguments={f"x-stream-{key}": each for key, each in arguments.items()})
    return got


def expect(got: list[tuple[int, int]], offsets: range) -> None:
    wait_for(lambda: len(got) >= len(offsets), ANSWER_S_MAX)
    assert got == [(offset, offset) for offset in offsets]


def test_standby_goes_on_at_the_stored_offset(tmp_path: Path) -> None:
    with Cluster(tmp_path, settings={"shards": 1}) as cluster:
        leader = cluster.wait_leader(1)
        doomed, survivor = (
            connect(leader),
            connect(next(node for node in cluster.nodes if node is not leader)),
        )
        publishing = confirming(survivor)
        publishing.queue_declare("log", durable=True, arguments={"x-queue-type": "stream", "x-max-age": "1h"})
        active, standby = read(doomed, 3, consumer="billing"), read(survivor, 18, consumer="billing")
        unnamed = read(survivor, 20)
        send(publishing, "log", *map(str, range(10)))
        expect(active, range(8))
        read(doomed, 0)  # a request to the shard follows the node's batched acks
        assert standby == []
        leader.kill()
        send(publishing, "log", *map(str, range(10, 20)))
        expect(standby, range(3, 20))
        expect(unnamed, range(20))
        survivor.close()
        for node in cluster.members:
            if node.is_running:
                node.kill()
        for node in cluster.members:
            node.start()
        cluster.wait_ready()
        connection = connect(leader)
        expect(read(connection, 0, consumer="billing", offset="first"), range(18, 20))
        expect(read(connection, 20, offset="1h"), range(20))
        connection.close()
