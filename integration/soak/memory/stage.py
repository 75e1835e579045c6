"""What all parts of a run share: the cluster, the journal, the figures, and how long to wait."""

import asyncio
import time
import urllib.error
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, TextIO

from integration.harness import Node
from integration.soak.sites import SecureSite

PATIENCE_S = 600.0
"""It ends a wait that hangs, and says nothing about speed: a guest may get a small part of one slow processor."""
POLL_S = 0.5


class Failure(Exception):
    """The run cannot go on."""


@dataclass(slots=True)
class Stage:
    """Attributes:
    counts: for each protocol, what its clients have done.
    closes: why nodes have refused or closed clients.
    """

    site: SecureSite
    journal: TextIO
    began_s: float = field(default_factory=time.monotonic)
    counts: defaultdict[str, Counter[str]] = field(default_factory=lambda: defaultdict(Counter))
    closes: Counter[str] = field(default_factory=Counter)
    faults: list[str] = field(default_factory=list)

    @property
    def elapsed_s(self) -> float:
        return time.monotonic() - self.began_s

    def note(self, event: str) -> None:
        self.write(f"{self.elapsed_s / 60:5.1f} minutes: {event}")

    def write(self, text: str) -> None:
        print(text, flush=True)
        print(text, file=self.journal, flush=True)

    def blame(self, fault: str) -> None:
        """The run goes on, but fails in the end."""
        self.faults.append(fault)
        self.note(f"FAULT: {fault}")

    async def api(self, method: str, path: str, body: object = None) -> Any:
        """Ask until a node answers. What is to be deleted may be gone by an earlier attempt."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            for node in self.site.nodes:
                try:
                    return await asyncio.to_thread(node.api, method, path, body)
                except OSError as error:
                    if method == "DELETE" and isinstance(error, urllib.error.HTTPError) and error.code == 404:
                        return None
                    if time.monotonic() > deadline:
                        raise Failure(
                            f"{method} {path} has failed for {PATIENCE_S:.0f} s: {error}"
                        ) from error
                await asyncio.sleep(POLL_S)

    async def alarms(self, node: Node) -> dict[str, str]:
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                status = await asyncio.to_thread(node.status)
                return {alarm["name"]: alarm["text"] for alarm in status["alarms"]}
            except OSError as error:
                if time.monotonic() > deadline:
                    raise Failure(f"{node.name} has not answered for {PATIENCE_S:.0f} s: {error}") from error
            await asyncio.sleep(POLL_S)


async def until(condition: Callable[[], object], timeout_s: float = PATIENCE_S) -> bool:
    deadline = time.monotonic() + timeout_s
    while not condition() and time.monotonic() < deadline:
        await asyncio.sleep(POLL_S)
    return bool(condition())


async def while_it_moves(
    progress: Callable[[], object], is_done: Callable[[], object], rest_s: float = PATIENCE_S
) -> bool:
    """Wait for the end of some work, however slow it is. Returns False once it has rested for so long."""
    while not is_done():
        before = progress()
        if not await until(lambda before=before: is_done() or progress() != before, rest_s):
            return False
    return True
