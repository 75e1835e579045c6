"""A frozen peer counts as down within seconds. One that is only busy does not."""

import asyncio
import contextlib
import ctypes
import signal
import subprocess
import sys
from collections.abc import Iterator

from cluster.raft.rpc import Heartbeat
from cluster.replication.envelope import Envelope
from cluster.transport.hello import KEEPALIVE_MS, KEEPALIVE_TIMEOUT_MS
from tests.cluster.transport.ends import ROOT, End
from tests.net.loops import until
from tests.ports import free_ports

BUSY_S = (KEEPALIVE_MS + KEEPALIVE_TIMEOUT_MS) // 1000 + 1


@contextlib.contextmanager
def peer(node: int, port: int, other_port: int) -> Iterator[subprocess.Popen[bytes]]:
    command = [sys.executable, "-m", __name__, str(node), str(port), str(other_port)]
    with subprocess.Popen(command, cwd=ROOT) as process:
        try:
            yield process
        finally:
            process.kill()


def test_frozen_peer_is_down_and_comes_back_while_a_busy_one_stays_up() -> None:
    """The kernel of a frozen process still acknowledges all bytes. gRPC by itself would wait for a minute."""
    own, two, three = free_ports(3)

    async def run(frozen: subprocess.Popen[bytes], busy: subprocess.Popen[bytes]) -> None:
        one = End(1, {2: ("127.0.0.1", two), 3: ("127.0.0.1", three)}, own, 11, "c")
        await one.network.start()
        await until(lambda: len(one.ups) == 2)
        one.downs.clear()
        frozen.send_signal(signal.SIGSTOP)
        busy.send_signal(signal.SIGUSR1)
        await until(lambda: (2, False) in one.downs)
        frozen.send_signal(signal.SIGCONT)
        await until(lambda: one.ups.count((2, 2)) == 2 and bool(one.received))
        assert one.downs == [(2, False)]
        await one.network.close()

    with peer(2, two, own) as frozen, peer(3, three, own) as busy:
        asyncio.run(run(frozen, busy))


async def _be_peer(node: int, port: int, other_port: int) -> None:
    """At SIGUSR1, hold the event loop and the interpreter's lock, and then send an envelope."""
    end = End(node, {1: ("127.0.0.1", other_port)}, port, node, "c")
    signalled = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, signalled.set)
    await end.network.start()
    await signalled.wait()
    await until(lambda: bool(end.ups))
    ctypes.PyDLL(None).sleep(BUSY_S)
    end.network.send({1: Envelope(node, node, 11, [(0, Heartbeat(node, 1, 1, 1))])})
    await asyncio.sleep(60)


if __name__ == "__main__":
    asyncio.run(_be_peer(*map(int, sys.argv[1:])))
