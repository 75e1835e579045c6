"""The consumers of a queue are paused, while the leader of the queue dies and all nodes start again."""

from pathlib import Path

import pika

from integration.harness import ANSWER_S_MAX, Cluster, Node, wait_for
from integration.helpers.failover_scenario import confirming, connect, declare, send

PAUSE = "queues/%2F/jobs/pause"


def state(node: Node) -> tuple[str, int]:
    queue = node.api("GET", "queues/%2F/jobs")
    return queue["state"], queue["messages_ready"]


def test_pause_outlives_its_leader_and_a_restart(tmp_path: Path) -> None:
    """The consumer stays connected, and can acknowledge. When it may go on, it gets all messages in their order."""
    got: list[str] = []
    with Cluster(tmp_path, settings={"shards": 1}) as cluster:
        leader = cluster.wait_leader(1)
        first, second = [node for node in cluster.nodes if node is not leader][:2]
        consuming, other = connect(first), connect(second)
        publishing = confirming(other)
        declare(publishing, "jobs")
        channel = consuming.channel()

        def take(_: object, method: pika.spec.Basic.Deliver, __: object, body: bytes) -> None:
            got.append(body.decode())
            channel.basic_ack(method.delivery_tag)

        channel.basic_qos(prefetch_count=1)
        channel.basic_consume("jobs", take)
        send(publishing, "jobs", "1")
        assert wait_for(lambda: got == ["1"], ANSWER_S_MAX)
        second.api("PUT", PAUSE)
        send(publishing, "jobs", "2", "3")
        leader.kill()
        send(publishing, "jobs", "4")
        assert channel.queue_declare("jobs", passive=True).method.message_count == 3
        assert (got, state(second)) == (["1"], ("paused", 3))
        cluster.restart(leader)
        assert wait_for(lambda: state(leader) == ("paused", 3), ANSWER_S_MAX)
        leader.api("DELETE", PAUSE)
        wait_for(lambda: len(got) == 4, ANSWER_S_MAX)
        assert got == ["1", "2", "3", "4"]
        consuming.close()
        other.close()
        second.api("PUT", PAUSE)
        for node in cluster.members:
            node.kill()
        for node in cluster.members:
            node.start()
        cluster.wait_ready()
        assert wait_for(lambda: state(leader)[0] == "paused", ANSWER_S_MAX)
