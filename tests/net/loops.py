"""Runs a scenario with real sockets in an event loop of its own."""

import asyncio
import contextlib
import os
import stat
from collections.abc import Awaitable, Callable

import uvloop

LOOPS = {"asyncio": asyncio.run, "uvloop": uvloop.run}
HANG_S = 100
"""Only ends a hang, a little before the time limit of the test does."""


def run(scenario: Awaitable[None], loop: str = "uvloop") -> None:
    """The loop ends when both ends of each connection are closed.

    A server may learn late that its client has gone, for example in a pause. If the loop ended before, uvloop could
    hang, and the warning about the open socket would fail whichever test runs at the next garbage collection.
    """

    async def main() -> None:
        before = _open_sockets()
        async with asyncio.timeout(HANG_S):
            await scenario
            while _open_sockets() - before:
                await asyncio.sleep(0.001)

    LOOPS[loop](main())


def _open_sockets() -> set[int]:
    inodes = set()
    for descriptor in os.listdir("/dev/fd"):
        with contextlib.suppress(OSError):  # closed meanwhile, as that of the listing is
            status = os.fstat(int(descriptor))
            if stat.S_ISSOCK(status.st_mode):
                inodes.add(status.st_ino)
    return inodes


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(HANG_S):
        while not condition():
            await asyncio.sleep(0.002)
