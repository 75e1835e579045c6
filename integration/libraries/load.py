"""Follows a library's program that sends numbers to itself during faults."""

import contextlib
from collections import Counter
from collections.abc import Iterable

from integration.harness import READY_S_MAX, Node, wait_for
from integration.nothing_lost import connected

PROGRESS = 100
"""Confirms and deliveries that each client gets between two steps."""


class Load:
    """What a library's program has printed. Each number goes to a queue that it consumes, and to one that is kept."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.confirmed: list[int] = []
        self.received: list[int] = []

    def read(self, lines: Iterable[str]) -> None:
        events = {"confirmed": self.confirmed, "received": self.received}
        with contextlib.suppress(ValueError):  # the pipe is closed at the end; a bad line stops all progress
            for line in lines:
                event, number = line.split(": ")
                events[event].append(int(number))

    def is_at(self, node: Node) -> bool:
        return any(
            consumer["queue"]["name"] == f"{self.name}.live"
            and consumer["channel_details"]["node"] == node.name
            for consumer in node.api("GET", "consumers")
        )

    def wait_delivered(self) -> set[int]:
        """Wait for the numbers that are confirmed by now, and return them."""
        confirmed = set(self.confirmed)
        wait_for(lambda: confirmed <= set(self.received), READY_S_MAX)
        return confirmed

    def count_lost(self, confirmed: set[int], node: Node) -> int:
        received = Counter(self.received.copy())
        with connected(node) as channel:
            count = channel.queue_declare(f"{self.name}.kept", passive=True).method.message_count
            kept = Counter(map(int, channel.take(f"{self.name}.kept", count, READY_S_MAX)))
        lost = len(confirmed - (received.keys() & kept.keys()))
        print(
            f"{self.name}: confirmed {len(confirmed)}, lost {lost}, "
            f"stored twice {kept.total() - len(kept)}, delivered twice {received.total() - len(received)}"
        )
        return lost
