"""The shovels of a migration keep the order when their node freezes while it holds messages of a real RabbitMQ."""

from pathlib import Path

import pytest
from amqp import Message

from integration.harness import HOST, Cluster, wait_for
from integration.links.proxy import Proxy
from integration.links.under_faults import judge
from integration.migration.arrivals import BODY_BYTES, take
from integration.migration.manual import WAIT_S_MAX, add_vhost, channel_to, real_rabbitmq
from node.cli.migrate.decisions import QueueName
from node.cli.migrate.shovels import shovel_definition
from node.links.uri import parse_uri

COUNT = 200
QUEUES = {
    f"{kind}.{keeps}.{number}": (kind, keeps)
    for kind in ("classic", "quorum")
    for keeps in ("true", "false")
    for number in range(6)
}


@pytest.mark.long
def test_no_message_is_overtaken(tmp_path: Path) -> None:
    """RabbitMQ drops the connections of AMQP 1.0 later than the others, as it does by default."""
    with (
        real_rabbitmq(settings=["heartbeat = 10"]) as old,
        Proxy([old.amqp], delay_s=0.05) as proxy,
        Cluster(tmp_path) as cluster,
    ):
        frozen, other, _ = cluster.nodes
        for node in (old, other):
            add_vhost(node, "shop")
            with channel_to(node, "shop") as channel:
                for queue, (kind, _) in QUEUES.items():
                    channel.queue_declare(
                        queue, durable=True, auto_delete=False, arguments={"x-queue-type": kind}
                    )
                    channel.queue_bind(queue, "amq.fanout")
        for queue, (_, keeps) in QUEUES.items():
            uri = parse_uri(f"amqp://guest:guest@{HOST}:{proxy.ports[0]}?heartbeat=5&keep_amqp10={keeps}")
            value = shovel_definition(QueueName("shop", queue), uri, is_back=False) | {
                "src-prefetch-count": 20
            }
            other.api("PUT", f"parameters/shovel/shop/{queue}", {"value": value})
        with channel_to(old, "shop", confirms=False) as channel:
            assert wait_for(
                lambda: all(channel.queue_declare(each, passive=True)[2] for each in QUEUES), WAIT_S_MAX
            )
            assert any(row["node"].endswith(frozen.name) for row in other.api("GET", "links"))
            for number in range(COUNT):
                message = Message(bytes(BODY_BYTES), message_id=str(number))
                channel.basic_publish(message, "amq.fanout", f"key.{number}")
        frozen.pause()

        def is_drained() -> bool:
            return all(row.get("messages") == 0 for row in old.api("GET", "queues") if row["name"] in QUEUES)

        assert wait_for(lambda: any(row.get("messages") for row in old.api("GET", "queues")), WAIT_S_MAX, 1)
        assert wait_for(is_drained, WAIT_S_MAX, 1)
        frozen.resume()
        found = {queue: judge(take(other, queue), COUNT) for queue in QUEUES}
    assert not {queue: each for queue, each in found.items() if each.lost or each.overtaken}
