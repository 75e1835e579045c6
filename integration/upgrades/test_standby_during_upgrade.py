"""A standby and its primary come from the last release, one node at a time, and the copy stays whole."""

import contextlib
import time
from collections.abc import Iterable
from pathlib import Path

import pika
import pytest

from integration.harness import PROGRAM, READY_S_MAX, Node, wait_for
from integration.nothing_lost import connected
from integration.standby.sites import Site, two_sites
from node.broker.version import NEWEST as NEWEST_BEHAVIOUR
from tests.compatibility.releases import NEWEST, check_out_or_skip, program

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

STEP_MESSAGES = 200


def publish(node: Node, confirmed: list[bytes]) -> None:
    with connected(node) as channel:
        channel.queue_declare("orders", durable=True)
        channel.confirm_delivery()
        for _ in range(STEP_MESSAGES):
            body = b"%d" % len(confirmed)
            channel.basic_publish("", "orders", body, pika.BasicProperties(delivery_mode=2))
            confirmed.append(body)


def await_copy_of_now(standby: Site) -> None:
    now_ms = time.time() * 1000

    def is_current() -> bool:
        with contextlib.suppress(OSError):  # a node has just started
            following = standby.nodes[0].api("GET", "standby")["following"]
            return bool(following) and (following["instant_ms"] or 0) > now_ms
        return False

    assert wait_for(is_current, READY_S_MAX), standby.nodes[0].log()


def upgrade(nodes: Iterable[Node]) -> None:
    for node in nodes:
        assert node.stop() == 0
        node.program = PROGRAM
        node.start()


def test_standby_follows_in_each_mix_of_the_releases_and_takes_over(tmp_path: Path) -> None:
    """The last node of the primary waits for the standby, which could not read the newer data."""
    old = program(check_out_or_skip(NEWEST, tmp_path / "release"))
    confirmed: list[bytes] = []
    with two_sites(tmp_path, with_way_back=False, program=old) as (east, west):
        first, second, last = east.nodes
        for nodes in ([], [first], [second], west.nodes, [last]):
            upgrade(nodes)
            east.wait_ready()
            publish(first, confirmed)
            await_copy_of_now(west)
        assert wait_for(lambda: f"has reached version {NEWEST_BEHAVIOUR:d}:" in first.log(), READY_S_MAX)
        publish(first, confirmed)

        assert "planned switch" in west.standby("promote")

        west.wait_ready()
        with connected(west.nodes[-1]) as channel:
            assert channel.take("orders", len(confirmed), within_s=READY_S_MAX) == confirmed
