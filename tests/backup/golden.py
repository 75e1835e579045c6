"""The backups in tests/golden/backups, which every later release must restore. They are never written again.

`python -m tests.backup.golden RELEASE` adds one with the real release: a full backup and an increment. Since
1.0.0 they are encrypted, and `IDENTITY` has their key.
"""

import sys
from pathlib import Path

import pika

from integration import (
    released_ids,
    released_letters,
    released_mqtt,
    released_records,
    released_streams,
    released_task_queues,
)
from integration.backup.commands import api_url, channel_of
from integration.harness import Node, temporary_directory
from integration.helpers.raw_stream import open_stream_ports
from integration.mqtt.cluster import MqttCluster, port
from tests.compatibility.releases import check_out, program, succeed

GOLDEN = Path(__file__).parents[1] / "golden/backups"
IDENTITY = GOLDEN.with_name("encrypted_backup") / "identity.txt"
WITHOUT_MQTT = "format-1"
PASSWORD = "golden"
MESSAGES = {
    "orders": [b"unacked", b"old", b"text " * 1000, b"new in the increment"],
    "urgent": [b"high", b"low"],
    "failed": [b"rejected"],
}
"""What the newest backup has in the virtual host shop, in the order of delivery."""


def write(node: Node, target: Path) -> None:
    backup = ("backup", target, "--url", api_url(node), "--recipient", IDENTITY.read_text().split()[-2])
    node.api("PUT", "vhosts/shop", {})
    node.api("PUT", "users/anna", {"password": PASSWORD, "tags": ""})
    node.api("PUT", "permissions/shop/anna", dict.fromkeys(("configure", "write", "read"), ".*"))
    with channel_of(node.url.replace("guest:guest", f"anna:{PASSWORD}").replace("%2F", "shop")) as channel:
        to_failed = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed"}
        channel.queue_declare("orders", durable=True, arguments=to_failed)
        channel.queue_declare("urgent", durable=True, arguments={"x-max-priority": 5})
        channel.queue_declare("failed", durable=True)
        channel.exchange_declare("events", "topic", durable=True)
        channel.queue_bind("orders", "events", "order.*")
        for body in (b"consumed", b"rejected", *MESSAGES["orders"][:-1]):
            channel.basic_publish("events", "order.placed", body)
        for priority, body in ((1, b"low"), (5, b"high")):
            channel.basic_publish("", "urgent", body, pika.BasicProperties(priority=priority))
        released_records.leave(node, 0)
        released_task_queues.leave(node, 0)
        released_ids.leave(node, 0)
        released_letters.leave(node, 0)
        with released_mqtt.leave([port(node)], [0]), released_streams.leave(node, 0):
            succeed(node.program, *backup)
        channel.basic_get("orders", auto_ack=True)
        channel.basic_reject(channel.basic_get("orders")[0].delivery_tag, requeue=False)
        channel.basic_get("orders")
        channel.basic_publish("events", "order.placed", MESSAGES["orders"][-1])
        released_records.leave(node, 1)
        released_task_queues.leave(node, 1)
        released_ids.leave(node, 1)
        released_letters.leave(node, 1)
        with released_mqtt.leave([port(node)], [1]), released_streams.leave(node, 1):
            succeed(node.program, *backup)
    (target / "lock").unlink()


if __name__ == "__main__":
    assert not (GOLDEN / sys.argv[1]).exists()
    with temporary_directory() as directory:
        settings = {"shards": 2, **released_mqtt.SETTINGS, **released_records.SETTINGS}
        cluster = MqttCluster(directory, settings, nodes=1)
        open_stream_ports(cluster)
        cluster.nodes[0].program = program(check_out(sys.argv[1], directory / "release"))
        with cluster:
            write(cluster.nodes[0], GOLDEN / sys.argv[1])
