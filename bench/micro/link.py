"""What a link costs, by the size of an entry: python -m bench.micro.link.

Two networks in two processes on 127.0.0.1. One sends appends, the other answers each, as a follower whose disk costs
nothing: alone, one after the other, which gives the time there and back; and so many at a time that they are joined.
"""

import asyncio
import statistics
import subprocess
import sys
import time

import uvloop

from cluster.raft.rpc import AppendEntries, AppendReply
from cluster.replication.envelope import Envelope
from cluster.transport.hello import LocalIdentity
from cluster.transport.network import Network
from cluster.transport.peer_connection import ConnectionEvents
from cluster.types import Entry
from tests.cluster.transport.caller import SECRET

HERE, THERE = 1, 2
HOST = "127.0.0.1"
ROUND_S = 0.5
ROUNDS = 3
AT_ONCE = 16


class Leader:
    """Sends appends, and counts the answers."""

    def __init__(self) -> None:
        self._up = asyncio.Event()
        self._answered = asyncio.Event()
        self._missing = 0
        events = ConnectionEvents(lambda _node, _boot, *_: self._up.set(), lambda _node, _refused: None)
        peers = {THERE: (HOST, 0)}  # a member already, so that its first call is accepted
        self.network = Network(
            LocalIdentity("bench", HERE, 1, secret=SECRET), (HOST, 0), peers, self._receive, events
        )

    async def connect(self, port: int) -> None:
        """Wait for the link to the follower."""
        self.network.set_peers({THERE: (HOST, port)})
        await self._up.wait()

    def _receive(self, envelope: Envelope) -> None:
        self._missing -= len(envelope.messages)
        if self._missing <= 0:
            self._answered.set()

    async def there_and_back(self, data: bytes, count: int) -> None:
        """So many appends of one entry each, in envelopes of their own, and all the answers."""
        self._missing = count
        self._answered.clear()
        for index in range(count):
            append = AppendEntries(HERE, THERE, 3, index, 3, index, (Entry(index + 1, 3, 1, 1 << 40, data),))
            assert self.network.send({THERE: Envelope(HERE, 1, 1, [(5, append)])})
        await self._answered.wait()


async def follow(leader_port: int) -> None:
    """Answer every append until the end of the process.

    It prints its port only when its own link is up: each direction is a link, and one that is down drops the answers.
    """

    def receive(envelope: Envelope) -> None:
        replies = [
            (group, AppendReply(THERE, HERE, append.term, append.prev_log_index + 1))
            for group, append in envelope.messages
            if isinstance(append, AppendEntries)
        ]
        network.send({HERE: Envelope(THERE, 1, 1, list(replies))})

    up = asyncio.Event()
    events = ConnectionEvents(lambda _node, _boot, *_: up.set(), lambda _node, _refused: None)
    peers = {HERE: (HOST, leader_port)}
    network = Network(LocalIdentity("bench", THERE, 1, secret=SECRET), (HOST, 0), peers, receive, events)
    await network.start()
    await up.wait()
    print(network.port, flush=True)
    await asyncio.Event().wait()


async def measure(leader: Leader, size_bytes: int, at_once: int) -> tuple[float, float]:
    """Microseconds and microseconds of this process's CPU for an append, in the best of a few rounds."""
    data = bytes(size_bytes)
    best, best_cpu = float("inf"), float("inf")
    for _ in range(ROUNDS):
        times: list[float] = []
        end = time.perf_counter() + ROUND_S
        cpu = time.process_time()
        while (began := time.perf_counter()) < end or not times:
            await leader.there_and_back(data, at_once)
            times.append(time.perf_counter() - began)
        best = min(best, statistics.median(times))
        best_cpu = min(best_cpu, (time.process_time() - cpu) / len(times))
    return best / at_once * 1e6, best_cpu / at_once * 1e6


async def report(leader: Leader) -> None:
    """One line for each size of an entry."""
    print(f"{'bytes':>8} {'us':>7} {'us CPU':>7}   {AT_ONCE} at once: {'us':>7} {'us CPU':>7} {'MB/s':>6}")
    for size_bytes in (64, 4096, 65536, 262144, 1 << 20):
        alone = await measure(leader, size_bytes, 1)
        many = await measure(leader, size_bytes, AT_ONCE)
        print(
            f"{size_bytes:>8} {alone[0]:>7.0f} {alone[1]:>7.0f}   "
            f"{'':>10} {many[0]:>7.0f} {many[1]:>7.0f} {size_bytes / many[0]:>6.0f}"
        )


async def lead() -> None:
    """Start the other end, and measure."""
    leader = Leader()
    await leader.network.start()
    command = [sys.executable, "-m", "bench.micro.link", str(leader.network.port)]
    follower = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE)
    assert follower.stdout is not None
    if not (port := await follower.stdout.readline()):
        sys.exit("the follower has ended before its link was up")
    try:
        await leader.connect(int(port))
        await report(leader)
    finally:
        follower.kill()
        await follower.wait()
        await leader.network.close()


def main() -> None:
    """With the leader's port as its argument, this process is the follower."""
    uvloop.run(follow(int(sys.argv[1])) if sys.argv[1:] else lead())


if __name__ == "__main__":
    main()
