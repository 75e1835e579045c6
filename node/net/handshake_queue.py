"""A fair queue of TLS handshake steps that wait for a thread.

Addresses are served round-robin, so a flood from one address delays only itself. A new address goes first. Within an
address the order is LIFO: old clients may have timed out, and a node that serves those first serves nobody.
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
        run: computes it. Returns whether the handshake is done.
        done: receives what `run` has returned or raised.
        since_s: when the client began to wait.
    """

    run: Callable[[], bool]
    done: Callable[[bool | Exception], None]
    since_s: float


class HandshakeQueue:
    def __init__(self) -> None:
        self._steps: OrderedDict[str, deque[HandshakeStep]] = OrderedDict()  # by address, the next first
        self._count = 0

    def add(self, address: str, step: HandshakeStep) -> HandshakeStep | None:
        """Returns the step that is evicted, if the queue is full."""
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
