"""The counts that a redelivery reports in its headers. They share one number, so that a first delivery tests only one.

The low bits are the failed deliveries (x-delivery-count), and the high bits all earlier deliveries (x-acquired-count).
A count of 0 gives no header.
"""

from typing import Final

FAILURES_MASK: Final = 0xFFFF
RETURNS_SHIFT: Final = 16
RETURNS_MASK: Final = 0x7FFF << RETURNS_SHIFT
REPLAYED: Final = 1 << 31
"""A flag beside the counts: the messages are replayed. Nodes before release 1.2 would read it as a count."""
