"""The publishes of one client that take their steps together."""

from dataclasses import dataclass, replace
from typing import Final

from node.limits import RUN_BYTES_MAX_DEFAULT
from node.protocols.mqtt.connection.events import Publish
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.session.delivery.options import size_of
from node.protocols.mqtt.wire.reasons import Reason

EXACTLY_ONCE: Final = 2
UNNUMBERED: Final = -1
ALREADY_ROUTED: Final = 0
"""In place of the number of a message at QoS 2 whose repeat is only acknowledged."""
BATCH_RUNS_MAX: Final = 2_000
"""A batch with so many is all that its client gets of a turn. Each run may take some 50 microseconds."""


@dataclass(slots=True)
class Run:
    """Messages with one header.

    Args:
        number: of the first, in a persistent session at QoS 2.
        is_repeated: the client has sent these packet ids before, and not released them.
        reason: set once it is clear that the messages go nowhere.
    """

    header: Header
    payloads: list[bytes]
    packet_ids: list[int]
    size_bytes: int
    number: int = UNNUMBERED
    is_repeated: bool = False
    reason: Reason | None = None

    def part(self, start: int, end: int) -> Run:
        payloads = self.payloads[start:end]
        size_bytes = size_of(self.header, payloads)
        return replace(self, payloads=payloads, packet_ids=self.packet_ids[start:end], size_bytes=size_bytes)

    def take_first(self, count: int) -> Run:
        """Split off so many messages."""
        first = self.part(0, count)
        self.payloads, self.packet_ids = self.payloads[count:], self.packet_ids[count:]
        self.size_bytes -= first.size_bytes
        if self.number != UNNUMBERED:
            self.number += count
        return first


class Batch:
    """Publishes that came together. The client is charged `size_bytes` for those that are not submitted yet.

    Attributes:
        is_current: the metadata is no older than the runs that are being routed.
    """

    __slots__ = ("count", "has_qos2", "has_retained", "is_current", "runs", "size_bytes")

    def __init__(self) -> None:
        self.runs: list[Run] = []
        self.count = self.size_bytes = 0
        self.has_qos2 = self.has_retained = self.is_current = False

    def add(self, publish: Publish) -> None:
        header, payloads, packet_ids = publish
        run = Run(header, payloads, packet_ids, size_of(header, payloads))
        self.count += len(payloads)
        self.size_bytes += run.size_bytes
        self.has_qos2 = self.has_qos2 or header.qos == EXACTLY_ONCE
        self.has_retained = self.has_retained or header.retain
        if run.size_bytes <= RUN_BYTES_MAX_DEFAULT:
            self.runs.append(run)
            return
        step = max(len(payloads) * RUN_BYTES_MAX_DEFAULT // run.size_bytes, 1)
        self.runs += [run.part(start, start + step) for start in range(0, len(payloads), step)]

    @property
    def is_full(self) -> bool:
        return len(self.runs) >= BATCH_RUNS_MAX

    @property
    def repeats_topic(self) -> bool:
        return len({run.header.topic for run in self.runs}) < sum([len(run.payloads) for run in self.runs])

    def extend(self, other: Batch) -> None:
        self.runs += other.runs
        self.count += other.count
        self.size_bytes += other.size_bytes
        self.has_qos2 = self.has_qos2 or other.has_qos2
        self.has_retained = self.has_retained or other.has_retained
