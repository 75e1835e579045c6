"""How pure code talks to other nodes: one call sends a `PeerMessage`, and one table finds its handler.

A message is as reliable as its envelope: it may be lost, late or doubled. Whoever needs an answer repeats it.

To add a peer message:
1. Add a `NamedTuple` to `PeerMessage` in envelope.py, and to `PIGGYBACKED` if it is not worth an envelope of its own.
   If only the newest one counts, add it to `STATE_REPORTS` too.
2. Add a message with the same field names to proto/cluster/wire/peer.proto, and a row to cluster/transport/codec.py.
   Run "make proto". A large message belongs in `BULK_MESSAGE_TYPES`, so that no vote waits behind it.
3. Refuse what no correct peer sends in cluster/membership/peer_validation.py.
4. Call `Messenger.on` in the receiver's constructor, and `Messenger.send` in the sender.

A node of the last release ends the connection at an unknown type, so send a new one only from a behaviour version on.
"""

from collections.abc import Callable, Collection, Container
from typing import Any

from cluster.replication.envelope import PIGGYBACKED, Envelope, PeerMessage


class Messenger:
    """Sends and dispatches the peer messages of one node.

    Args:
        envelope: returns the open turn's envelope to a peer.

    Attributes:
        waiting: the piggybacked messages, by peer, then by type and group.
    """

    def __init__(self, envelope: Callable[[int], Envelope], peers: Collection[int]) -> None:
        self._envelope_to = envelope
        self.peers = peers
        self._handlers: dict[type, Callable[[int, Any], None]] = {}
        self.waiting: dict[int, dict[tuple[type, int], PeerMessage]] = {}

    def on[M: PeerMessage](self, kind: type[M], handler: Callable[[int, M], None]) -> None:
        """`handler` gets the sender and the message, after validation. It may raise PeerProtocolError."""
        assert kind not in self._handlers
        self._handlers[kind] = handler

    def send(self, node: int, message: PeerMessage) -> None:
        """It leaves with the open turn, unless its type is `PIGGYBACKED`."""
        kind = message.__class__
        if kind not in PIGGYBACKED:
            self._envelope_to(node).peer_messages.append(message)
            return
        waiting, key = self.waiting.setdefault(node, {}), (kind, getattr(message, "group", 0))
        waiting[key] = PIGGYBACKED[kind](waiting[key], message) if key in waiting else message

    def release(self, nodes: Container[int]) -> None:
        """Send what waits for these peers. What waits for a removed member goes nowhere."""
        for node in (*self.waiting,):
            if node in nodes or node not in self.peers:
                self._envelope_to(node).peer_messages += self.waiting.pop(node).values()

    def receive(self, node: int, message: PeerMessage) -> None:
        self._handlers[message.__class__](node, message)
