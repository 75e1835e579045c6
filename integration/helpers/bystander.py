"""A client that does nothing wrong, beside one that does: it must be served all the time."""

import contextlib
import resource
import threading
from collections.abc import Iterator

import pika
import pytest

from integration.harness import ANSWER_S_MAX, Node, wait_for
from integration.nothing_lost import connected

GROWTH_BYTES_MAX = 96 << 20
"""What a node may grow by under any of this, beyond what it needs by itself."""
HELD_S_MAX = 2.0
"""The processor time that the node's event loop may spend on others while the bystander waits for one confirm.

Time that the node waits for a processor or the disk is not counted, so a busy machine fails no test. A confirm
that never comes is the bystander's error.
"""


class Bystander(threading.Thread):
    """A client that does nothing wrong, on the same node: how long the node ever works before its confirm."""

    def __init__(self, node: Node) -> None:
        super().__init__(daemon=True)
        self._node = node
        self._stopped = threading.Event()
        self.held_s = 0.0
        self.count = 0
        self.error: Exception | None = None

    def run(self) -> None:
        try:
            with connected(self._node) as channel:
                channel.queue_declare("bystander", durable=True)
                channel.confirm_delivery()
                while not self._stopped.wait(0.02):
                    worked_s = self._node.loop_cpu_s()
                    channel.basic_publish("", "bystander", b"x", pika.BasicProperties(delivery_mode=2))
                    self.held_s = max(self.held_s, self._node.loop_cpu_s() - worked_s)
                    self.count += 1
                    channel.basic_get("bystander", auto_ack=True)
        except Exception as error:
            self.error = error

    def stop(self) -> None:
        self._stopped.set()
        self.join(ANSWER_S_MAX)


@contextlib.contextmanager
def undisturbed_bystander(node: Node) -> Iterator[Bystander]:
    """Around an attack: the bystander is served, and the memory of the node is bounded."""
    bystander = Bystander(node)
    bystander.start()
    assert wait_for(lambda: bystander.count or bystander.error, ANSWER_S_MAX), (
        "the bystander is not served before the attack"
    )
    before = node.rss_bytes()
    yield bystander
    grown = node.rss_bytes() - before
    bystander.stop()
    assert not bystander.is_alive() and bystander.error is None
    assert bystander.held_s < HELD_S_MAX, f"the node worked {bystander.held_s:.1f} s before a confirm"
    assert grown < GROWTH_BYTES_MAX, f"the node grew by {grown >> 20} MiB"


def allow_files(wanted: int) -> None:
    """Let this process open so many files and sockets, or skip the test."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < wanted:
        if hard < wanted:
            pytest.skip(f"this process may open {hard} files, {wanted} are needed")
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
