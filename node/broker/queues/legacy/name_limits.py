"""Up to release 1.0, a stream keeps a fixed number of names."""

from operator import attrgetter
from typing import Final

from node.broker.queues.streams.stream import Stream
from node.broker.version import Behaviour

NAMES_MAX: Final = 10_000
"""Of stored offsets, and of publishers."""
UNUSED_DAYS: Final = 7
"""In a full table, the publisher that has been unused for longest gives way, if it is so old."""

_ts_of = attrgetter("ts")


def has_room_for_offset(stream: Stream, name: bytes, version: int) -> bool:
    return version >= Behaviour.RELEASE_1_1 or name in stream.offsets or len(stream.offsets) < NAMES_MAX


def make_room_for_publisher(stream: Stream, name: bytes, now: int, version: int) -> bool:
    """Returns whether there is room."""
    if version >= Behaviour.RELEASE_1_1:
        stream.publishers_by_age = []
    elif name not in stream.publishing_ids and len(stream.publishing_ids) >= NAMES_MAX:
        oldest = _pop_unused_publisher(stream, now)
        return oldest is not None and stream.publishing_ids.forget(oldest)
    return True


def _pop_unused_publisher(stream: Stream, now: int) -> bytes | None:
    """The name that has been unused for longest, if that is `UNUSED_DAYS`. The names are sorted once in that time.

    A name that was used since is too young, so the result does not depend on when a replica has sorted.
    """
    publishing_ids, used_ts_max = stream.publishing_ids, now - UNUSED_DAYS * 86_400_000
    if stream.publishers_sorted_ts is None or stream.publishers_sorted_ts <= used_ts_max:
        stream.publishers_by_age = sorted(
            zip(map(_ts_of, publishing_ids.values()), publishing_ids, strict=True), reverse=True
        )
        stream.publishers_sorted_ts = now
    while stream.publishers_by_age and stream.publishers_by_age[-1][0] <= used_ts_max:
        used_ts, name = stream.publishers_by_age.pop()
        if publishing_ids[name].ts == used_ts:
            return name
    return None
