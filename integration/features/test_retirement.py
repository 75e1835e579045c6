"""Real nodes of a retired cluster: their ports, and what becomes of a consumer's acks."""

import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, wait_for
from integration.nothing_lost import connected


def takes_connections(node: Node) -> bool:
    try:
        socket.create_connection((HOST, node.amqp)).close()
    except ConnectionError:
        return False
    return True


@pytest.mark.long
@pytest.mark.parametrize("processes", [1, 2])
def test_port_is_closed_until_the_retirement_is_cleared(tmp_path: Path, processes: int) -> None:
    settings = {"processes": processes, "cluster_port_step": 10, "shards": 2}
    with Cluster(tmp_path, 1, settings) as cluster, ThreadPoolExecutor() as pool:
        (node,) = cluster.nodes
        body = {"cluster_id": node.api("GET", "standby")["cluster_id"], "successor": "west"}
        with connected(node) as channel:
            channel.queue_declare("q", durable=True)
            for number in range(3):
                channel.basic_publish("", "q", b"%d" % number)
            tags: list[int] = []
            channel.basic_consume("q", lambda _channel, method, *_message: tags.append(method.delivery_tag))
            assert wait_for(lambda: len(tags) == 3, ANSWER_S_MAX)
            retired = pool.submit(node.api, "PUT", "standby/retirement", body)
            assert wait_for(lambda: not takes_connections(node), ANSWER_S_MAX)
            channel.basic_ack(tags[1], multiple=True)
            reason = channel.answers.get(timeout=ANSWER_S_MAX)
            assert (reason.reply_code, "is retired" in reason.reply_text) == (320, True)
        assert retired.result()["is_final"]
        assert node.api("GET", "queues/%2F/q")["messages_ready"] == 1

        node.kill()
        node.start()
        assert wait_for(lambda: node.api("GET", "standby")["role"] == "retired", ANSWER_S_MAX)
        assert (takes_connections(node), node.status()["is_ready"]) == (False, False)

        node.api("DELETE", "standby/retirement")
        cluster.wait_ready()
        assert wait_for(lambda: takes_connections(node), ANSWER_S_MAX)
        with connected(node) as channel:
            assert channel.take("q", 1, ANSWER_S_MAX) == [b"2"]
