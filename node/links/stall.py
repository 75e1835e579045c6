"""What a link that has given messages back to another broker tells its successor, as its checkpoint.

RabbitMQ counts each message that comes back against its delivery limit, and no client can look at a message without
taking it. So the successor gets a copy of the first message, and takes none from the source until that has arrived.
"""

import json
from base64 import b64decode, b64encode
from typing import TYPE_CHECKING, Final, NamedTuple

from node.broker.version import NEWEST
from node.links.ends import Message
from node.session.flow_control.charges import SAVED_LINK_MESSAGE, SMALL_BYTES_MAX

if TYPE_CHECKING:  # commands import link.py, and must not load the broker
    from node.links.spec import LinkStart

PROBE_BYTES_MAX: Final = 64 << 10
"""The checkpoint is in the metadata, which every node keeps in memory. A larger message is taken again, but alone."""
_PREFIX: Final = '{"stall"'
_NO_STALL: Final = "{}"


class Stall(NamedTuple):
    """Without a `probe`, the successor only begins with a prefetch of one.

    Attributes:
        is_suspect: the probe itself may be why it does not arrive, so an operator may remove it from the source.
        length: the source has had at least so many messages, with those of the link. None: unknown.
    """

    probe: Message | None = None
    is_suspect: bool = False
    length: int | None = None

    def is_probe_at_source(self, backlog: int | None) -> bool:
        """It is the first message there, so a source that has shrunk has lost it. One that has grown may have, too."""
        if backlog is None or self.length is None:
            return backlog != 0 and not self.is_suspect
        return backlog == self.length or (backlog > self.length and not self.is_suspect)


class StallRecord:
    """One for each link on its owner.

    Attributes:
        stall: the latest, which at first is that of the predecessor. None: there is none.
        checkpoint: see `Status`.
    """

    def __init__(self, start: LinkStart) -> None:
        # Under other settings or another release, the link may read or rewrite the message differently.
        self._settings = [start.revision, start.context.message_bytes_max, int(NEWEST)]
        self._random_bytes = start.context.random_bytes
        self._memory = start.node.frontend.context.memory
        self.stall = self._decode(start.progress.checkpoint)
        self.checkpoint = ""

    def save(self, stall: Stall | None) -> None:
        if stall != self.stall:
            self.stall, self.checkpoint = stall, _NO_STALL if stall is None else self._encode(stall)

    def _encode(self, stall: Stall) -> str:
        fields: dict[str, object] = {"stall": self._settings}
        if (probe := stall.probe) is not None and self._try_charge(probe.size_bytes):
            parts = (probe.exchange, probe.routing_key, probe.header, probe.body)
            fields |= {
                "probe": [b64encode(part).decode() for part in parts],
                "size_bytes": probe.size_bytes,
                "fault": probe.fault,
                "may_have_arrived": probe.is_in_doubt or probe.is_redelivered,
                "is_suspect": stall.is_suspect,
                "length": stall.length,
            }
        return json.dumps(fields)

    def _try_charge(self, size_bytes: int) -> bool:
        """Whether a probe may be saved. A large one needs room on all nodes, because many links may stall at once."""
        if size_bytes <= SMALL_BYTES_MAX:
            return True
        if size_bytes > min(PROBE_BYTES_MAX, self._memory.available(SAVED_LINK_MESSAGE)):
            return False
        self._memory.spend(SAVED_LINK_MESSAGE.times(size_bytes))
        return True

    def _decode(self, checkpoint: str) -> Stall | None:
        """The probe gets a new identity. Were it dropped as a resend, its twin at the source would be lost for it."""
        if not checkpoint.startswith(_PREFIX):
            return None
        fields = json.loads(checkpoint)
        if fields["stall"] != self._settings or "probe" not in fields:
            return Stall()
        exchange, routing_key, header, body = map(b64decode, fields["probe"])
        probe = Message(
            exchange,
            routing_key,
            header,
            body,
            tag=0,
            sequence=int.from_bytes(self._random_bytes(8), "big"),
            number=1,
            is_redelivered=fields["may_have_arrived"],
            size_bytes=fields["size_bytes"],
            fault=fields["fault"],
        )
        return Stall(probe, fields["is_suspect"], fields["length"])


class ReadyCount:
    """How many messages are ready at a source, at least. Its backlog is polled, so that lacks the latest deliveries."""

    def __init__(self) -> None:
        self._backlog: int | None = None
        self._taken_count = 0

    @property
    def at_least(self) -> int | None:
        return None if self._backlog is None else max(self._backlog - self._taken_count, 0)

    def update(self, backlog: int | None, taken_count: int = 0) -> None:
        if backlog != self._backlog:
            self._backlog, self._taken_count = backlog, 0
        self._taken_count += taken_count
