"""Counters that wrap at 2**32 (RFC 1982). The core counts on without a bound, and wraps only on the wire."""

MASK = 0xFFFF_FFFF
HALF = 1 << 31


def unwrap(number: int, *, near: int) -> int:
    """The count closest to `near` that is `number` on the wire."""
    return near + ((number - near + HALF) & MASK) - HALF


def remaining_credit(granted: int, *, seen: int, sent: int) -> int:
    """What is left of a credit or window that the peer granted when it had `seen` so many of all that are `sent`.

    A peer that claims more than was sent gains nothing by it.
    """
    in_flight = max(sent - unwrap(seen, near=sent), 0)
    return max(granted - in_flight, 0)
