from collections.abc import Callable, Iterable

from cluster.replication.envelope import Envelope
from cluster.transport.shapes import Shape

class Codec:
    def __init__(
        self,
        *,
        rpcs: Iterable[Shape | None],
        peer_messages: Iterable[Shape | None],
        lists: Iterable[Shape | None],
        serialize: Callable[[Envelope], bytes],
        parse: Callable[[bytes, int, int, int], Envelope],
    ) -> None: ...
    def to_bytes(self, envelope: Envelope) -> bytes: ...
    def from_bytes(self, raw: bytes, sender: int, boot: int, receiver: int) -> Envelope: ...
    def encode(self, envelope: Envelope) -> bytes | None: ...
    def decode(self, raw: bytes, sender: int, boot: int, receiver: int) -> Envelope | None: ...

def uninitialized(size_bytes: int, /) -> bytes: ...
