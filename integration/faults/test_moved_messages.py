"""Messages that somebody moves while their leader dies are there once, in one queue or in the other."""

from pathlib import Path

from integration.harness import ANSWER_S_MAX, Cluster, wait_for
from integration.helpers.failover_scenario import confirming, connect, declare, drain, send

COUNT = 1500
"""More than are in flight at once."""


def test_moved_messages_arrive_once(tmp_path: Path) -> None:
    """The leader dies right after it has answered, with most of the messages still on their way."""
    names = [str(number) for number in range(COUNT)]
    with Cluster(tmp_path, settings={"shards": 1}) as cluster:
        leader = cluster.wait_leader(1)
        asked = next(node for node in cluster.nodes if node is not leader)
        connection = connect(asked)
        channel = confirming(connection)
        for queue in ("from", "to"):
            declare(channel, queue)
        send(channel, "from", *names)
        answer = asked.api("POST", "queues/%2F/from/messages/move", {"to": "to", "all": True})
        leader.kill()
        assert answer["moved"] == COUNT

        def arrived() -> int:
            ready: int = asked.api("GET", "queues/%2F/to")["messages_ready"]
            return ready

        wait_for(lambda: arrived() >= COUNT, ANSWER_S_MAX)
        assert drain(channel, "to") == names
        assert drain(channel, "from") == []
        connection.close()
