"""What a redelivery reports of the attempts before it. `node.broker.queues.state.runs.slice_of` decides that."""

from functools import lru_cache
from typing import Final, NamedTuple

FAILURES_MASK: Final = 0xFFFF
RETURNS_SHIFT: Final = 16
RETURNS_MASK: Final = 0x7FFF << RETURNS_SHIFT
REPLAYED: Final = 1 << 31
"""A flag beside the counts: the messages are replayed. Nodes before release 1.2 would read it as a count."""


class Redelivery(NamedTuple):
    """What a consumer is told of messages that were sent before.

    Args:
        attempts: the counts that their queue reports in headers. The low bits are the failed deliveries
            (x-delivery-count), and the high bits all earlier ones (x-acquired-count). A count of 0 gives no header.
        delivery_count: the failed deliveries, but at least 1 if a consumer may have processed the messages
            (AMQP 1.0, 3.2.1). Every queue reports it.
    """

    attempts: int
    delivery_count: int


intern_redelivery: Final = lru_cache(maxsize=256)(Redelivery)
"""Slices share equal ones, so a redelivery waits in no more memory than a first delivery."""
