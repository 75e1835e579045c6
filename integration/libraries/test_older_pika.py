"""The last pika without `pika.Connection`, which the manual lists as tested."""

import os
import subprocess
import sys

from integration.harness import READY_S_MAX, Cluster
from integration.libraries.runner import install_package

VERSION = "1.4.4"
PROGRAM = """
import sys
import pika

with pika.BlockingConnection(pika.URLParameters(sys.argv[1])) as connection:
    channel = connection.channel()
    channel.queue_declare("older-pika", durable=True)
    channel.confirm_delivery()
    channel.basic_publish("", "older-pika", b"hello", mandatory=True)
    delivery, _, body = next(channel.consume("older-pika"))
    channel.basic_ack(delivery.delivery_tag)
    channel.cancel()
    print(pika.__version__, body.decode(), channel.queue_delete("older-pika").method.message_count)
"""


def test_message_is_confirmed_and_consumed(cluster: Cluster) -> None:
    env = os.environ | {"PYTHONPATH": str(install_package(f"pika=={VERSION}"))}
    command = [sys.executable, "-c", PROGRAM, cluster.nodes[0].url]
    assert subprocess.check_output(command, env=env, text=True, timeout=READY_S_MAX) == f"{VERSION} hello 0\n"
