"""The primary is killed whole under load. The forced promotion has all that was confirmed before the instant it names.

TEST_KILLS=10 repeats that ten times, and `-s` prints how old each instant was.
"""

import asyncio
import json
import os
import random
import time
from pathlib import Path

import pytest

from integration.backup.commands import channel_of, take_all
from integration.harness import HOST
from integration.standby.sites import Site, two_sites
from node.cli.load_generator import CHANNEL, TIMESTAMP_BYTES, ClientPair, LoadClient, LoadTarget
from node.message.properties import BasicProperties, encode_header
from node.protocols.amqp091.wire.methods import BasicAck, BasicPublish, frame, method_frame

pytestmark = [
    pytest.mark.long,
    pytest.mark.alone,
    pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated"),
]

KILLS = int(os.environ.get("TEST_KILLS", "1"))
QUEUE = "orders"
SIZE_BYTES = 1000
PUBLISH_RATE, ACK_RATE = 2000, 1500
TICK_S = 0.01
LOAD_S = (8.0, 16.0)
"""The kill comes at a random moment between these."""


class LaggingPair(ClientPair):
    """Each body begins with its number, from 1. The consumer acks in order, and falls ever further behind."""

    def __init__(self) -> None:
        super().__init__(QUEUE, SIZE_BYTES)
        self.confirms: list[tuple[float, int]] = []  # when, in ms since 1970, and the last number
        self.acked = 0
        publish = method_frame(CHANNEL, BasicPublish(routing_key=QUEUE))
        self._head = publish + frame(2, CHANNEL, encode_header(SIZE_BYTES, BasicProperties(delivery_mode=2)))

    def confirmed(self, last: int) -> None:
        self.confirms.append((1000 * time.time(), last))

    def delivered(self, consumer: LoadClient, stamps: list[bytes]) -> None:
        self.consumed += len(stamps)

    def confirmed_before(self, instant_ms: float) -> int:
        return max((last for at_ms, last in self.confirms if at_ms <= instant_ms), default=0)

    def catch_up(self, elapsed_s: float) -> None:
        numbers = range(self._sent + 1, int(elapsed_s * PUBLISH_RATE) + 1)
        bodies = [number.to_bytes(TIMESTAMP_BYTES, "big").ljust(SIZE_BYTES, b"\0") for number in numbers]
        self._publisher.transport.write(b"".join([self._head + frame(3, CHANNEL, body) for body in bodies]))
        self._sent += len(bodies)
        if (due := min(self.consumed, int(elapsed_s * ACK_RATE))) > self.acked:
            self._consumer.send(CHANNEL, BasicAck(due, multiple=True))
            self.acked = due


async def load_and_kill(site: Site, pair: LaggingPair, load_s: float) -> float:
    """Returns the time of the kill, in ms since 1970."""
    await pair.open(LoadTarget(HOST, site.nodes[1].amqp, "guest", "guest", "/"))
    began_s = time.monotonic()
    while (elapsed_s := time.monotonic() - began_s) < load_s:
        assert not pair.failure, pair.failure
        pair.catch_up(elapsed_s)
        await asyncio.sleep(TICK_S)
    killed_ms = 1000 * time.time()
    for node in site.nodes:
        node.pause()  # so that none outlives another
    for node in site.nodes:
        node.kill()
    pair.close()
    await asyncio.sleep(TICK_S)  # the sockets close
    return killed_ms


@pytest.mark.parametrize("kill", range(KILLS))
def test_all_that_was_confirmed_before_the_instant_is_there(tmp_path: Path, kill: int) -> None:
    load_s, pair = random.uniform(*LOAD_S), LaggingPair()
    with two_sites(tmp_path, with_way_back=False) as (east, west):
        east.nodes[0].api("PUT", f"queues/%2F/{QUEUE}", {"durable": True})
        killed_ms = asyncio.run(load_and_kill(east, pair, load_s))
        refused = west.nodes[1].command("standby", "promote")
        assert (refused.returncode, "old): --force" in refused.stderr) == (1, True), refused.stderr
        began_s = time.monotonic()
        predecessor = json.loads(west.standby("promote", "--force", "--json"))["predecessor"]
        took_s = time.monotonic() - began_s
        west.wait_ready()
        with channel_of(west.nodes[0].url) as channel:
            copied = [int.from_bytes(body[:TIMESTAMP_BYTES], "big") for body in take_all(channel, QUEUE)]
    due, confirmed = pair.confirmed_before(predecessor["instant_ms"]), pair.confirmed_before(killed_ms)
    missing = set(range(min(copied[0], pair.acked + 1), due + 1)).difference(copied)
    print(
        f"\nkill {kill + 1} after {load_s:.1f} s, at {confirmed / load_s:.0f} confirms a second: "
        f"the instant was {(killed_ms - predecessor['instant_ms']) / 1000:.1f} s old; "
        f"{due} confirmed before it, {len(missing)} of them missing, {confirmed - due} confirmed after it; "
        f"{len(copied)} in the copy; promote took {took_s:.1f} s"
    )
    assert not predecessor["is_planned"]
    assert due > 0, "no round was taken under load"
    # One queue in order: a cut holds an unbroken run, from the first message without an ack.
    assert copied == list(range(copied[0], copied[-1] + 1))
    assert (1 < copied[0] <= pair.acked + 1, copied[-1] >= due) == (True, True), (copied[0], copied[-1])
