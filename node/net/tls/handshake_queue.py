"""Steps of handshakes that wait for a thread, and which of them is next.

Each address has its turn. So a crowd from one address keeps only itself waiting. An address that had no step here is
next, and of the steps of an address the newest one: who came long ago may have given up, and a node that serves those
first serves nobody.
"""

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import NamedTuple

from node.auth.client_address import network_of

STEPS_MAX = 10_000
"""As many clients may come at once after the failure of another node."""


class HandshakeStep(NamedTuple):
    """A part of a handshake that the node has to compute.

    Args:
        take: computes it. Returns whether the handshake is done.
        done: is told what `take` has returned or raised.
        since_s: when the client began to wait.
    """

    take: Callable[[], bool]
    done: Callable[[bool | Exception], None]
    since_s: float


class HandshakeQueue:
    """See the module."""

    def __init__(self) -> None:
        self._steps: OrderedDict[str, deque[HandshakeStep]] = (
            OrderedDict()
        )  # by address; the next address first
        self._count = 0

    def add(self, address: str, step: HandshakeStep) -> HandshakeStep | None:
        """Let a step wait. Returns the step that has to give way, if there are too many."""
        address = network_of(address)
        if address not in self._steps:
            self._steps[address] = deque()
            self._steps.move_to_end(address, last=False)
        self._steps[address].append(step)
        self._count += 1
        if self._count <= STEPS_MAX:
            return None
        is_alone = len(self._steps[address]) == 1
        return self._take(next(reversed(self._steps)) if is_alone else address, is_newest=False)

    def take(self) -> HandshakeStep | None:
        """The next step; None: no step waits."""
        if not self._steps:
            return None
        address = next(iter(self._steps))
        self._steps.move_to_end(address)
        return self._take(address, is_newest=True)

    def _take(self, address: str, *, is_newest: bool) -> HandshakeStep:
        steps = self._steps[address]
        step = steps.pop() if is_newest else steps.popleft()
        self._count -= 1
        if not steps:
            del self._steps[address]
        return step
