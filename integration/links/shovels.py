"""Gives a real node a shovel and messages for it, and waits for the link's state."""

import os
from typing import Any

from integration.harness import ANSWER_S_MAX, Node, wait_for
from integration.nothing_lost import connected


def await_link(node: Node, name: str, **fields: object) -> Any:
    def find() -> Any:
        rows = node.api("GET", "links")
        return next((row for row in rows if row["name"] == name and fields.items() <= row.items()), None)

    row = wait_for(find, ANSWER_S_MAX)
    assert row, node.api("GET", "links")
    return row


def fill(node: Node, queue: str, count: int, size_bytes: int = 10) -> None:
    with connected(node) as channel:
        channel.queue_declare(queue, durable=True)
        for _ in range(count):
            channel.basic_publish("", queue, os.urandom(size_bytes))


def shovel(node: Node, name: str, **keys: object) -> None:
    """From the queue of its name."""
    value = {"src-uri": "amqp://", "src-queue": name, "dest-uri": "amqp://"}
    node.api(
        "PUT",
        f"parameters/shovel/%2F/{name}",
        {"value": value | {key.replace("_", "-"): keys[key] for key in keys}},
    )
