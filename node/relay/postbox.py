"""Notes that are not worth an envelope of their own: they wait for the next one to their peer.

That takes at most the period of the health reports.
"""

from collections.abc import Container

from cluster.host import Host
from node.relay.endpoint import NoteKind, RelayEndpoint


class Postbox:
    """Attributes: waiting: by peer, then by kind and group, the numbers of each note."""

    def __init__(self, host: Host, relay: RelayEndpoint) -> None:
        self._peers = host.peers
        self._relay = relay
        self.waiting: dict[int, dict[tuple[NoteKind, int], list[int]]] = {}

    def put(self, node: int, group: int, kind: NoteKind, numbers: list[int]) -> None:
        """Replace the note that waits, if there is one."""
        self.waiting.setdefault(node, {})[kind, group] = numbers

    def extend(self, node: int, group: int, kind: NoteKind, numbers: list[int]) -> None:
        self.waiting.setdefault(node, {}).setdefault((kind, group), []).extend(numbers)

    def send(self, addressed: Container[int]) -> None:
        """Send what waits for these peers. Notes for a removed member go nowhere."""
        for node in [node for node in self.waiting if node in addressed or node not in self._peers]:
            for (kind, group), numbers in self.waiting.pop(node).items():
                self._relay.send_note(node, group, kind, numbers)
