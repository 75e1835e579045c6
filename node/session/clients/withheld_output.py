"""Output for consumers that was made before a long pause of this node, and had not been sent by its end.

Meanwhile a leader may have given the same messages to other consumers. But perhaps all nodes were as slow, and nothing
has changed. The renewal of the leases tells which it is (cluster/membership/leases.py), so the output waits for that.
"""

from collections.abc import Iterable

from node.session.interfaces import Close, Output, Write


class WithheldOutput:
    """Attributes:
    conns: the connections whose output waits. All that they are sent later waits behind it.
    since_ms: when the last pause ended.
    """

    __slots__ = ("_outputs", "conns", "since_ms")

    def __init__(self) -> None:
        self.conns: dict[int, None] = {}
        self.since_ms = 0
        self._outputs: list[Write | Close] = []

    def add(self, conns: Iterable[int], now_ms: int) -> None:
        self.conns |= dict.fromkeys(conns)
        self.since_ms = now_ms

    def filter(self, outputs: list[Output]) -> list[Output]:
        """Keep what must wait, and return the rest."""
        rest: list[Output] = []
        for output in outputs:
            if isinstance(output, Write | Close) and output.conn in self.conns:
                self._outputs.append(output)
            else:
                rest.append(output)
        return rest

    def take(self) -> list[Write | Close]:
        outputs, self._outputs, self.conns = self._outputs, [], {}
        return outputs
