"""Decides where the deliveries go that one member of a shared subscription may not read."""

from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from node.broker.queues.commands import Range
from node.protocols.mqtt.session.delivery.share_readers import Reader, ShareReaders
from node.protocols.mqtt.session.pages import pages
from node.session.pending_requests import Task

WITHHELD_MAX: Final = 10_000
"""Forbidden messages past which a member still gets its own."""
STRANDED_MAX: Final = WITHHELD_MAX // 2
"""So many may wait for members that are away or stalled. Then they must make way, before they block the queue."""
SEARCH_TOPICS_MAX: Final = 1_000
SEARCH_SIZE_MAX: Final = 256 << 10
"""Topics in one search for readers, and their characters."""


class Withheld(NamedTuple):
    """Deliveries of one topic, with the ids `first..last`."""

    topic: str
    first: int
    last: int


@dataclass(slots=True)
class Fates:
    """Withheld deliveries, by where they go.

    Attributes:
        unreadable: no member may read them.
        stranded: by the member that is to get them, although it is away or stalled.
        returned: they go back to the queue.
        wanted_count: so many of these are for members that take messages now.
    """

    unreadable: list[Range] = field(default_factory=list)
    stranded: dict[Reader, list[Range]] = field(default_factory=dict)
    returned: list[Range] = field(default_factory=list)
    wanted_count: int = 0


def decide_fates(
    task: Task, search: ShareReaders, uid: int, withheld: Sequence[Withheld]
) -> Generator[None, Any, Fates]:
    """Ask who may read the deliveries of the queue `uid`. Those for which that is not known go back."""
    reader_by_topic: dict[str, Reader | None] = {}
    topics = dict.fromkeys([each.topic for each in withheld])
    for page in pages(topics, len, SEARCH_TOPICS_MAX, SEARCH_SIZE_MAX):
        if (readers := (yield from search.find(task, uid, page))) is None:
            break
        reader_by_topic |= _best_readers(page, readers)
    fates = Fates()
    for topic, first, last in withheld:
        reader = reader_by_topic.get(topic)
        if reader is None and topic in reader_by_topic:
            fates.unreadable.append((first, last))
        elif reader is None or reader.is_taking:
            fates.returned.append((first, last))
            fates.wanted_count += 0 if reader is None else last - first + 1
        else:
            fates.stranded.setdefault(reader, []).append((first, last))
    if sum(map(count_of, fates.stranded.values())) < STRANDED_MAX:
        fates.returned += [each for ranges in fates.stranded.values() for each in ranges]
        fates.stranded = {}
    return fates


def _best_readers(topics: Sequence[str], readers: list[Reader]) -> dict[str, Reader | None]:
    """For each topic, a member that takes messages, or else one whose session can keep them."""
    best, left = dict[str, Reader | None].fromkeys(topics), (1 << len(topics)) - 1
    for reader in sorted(readers, key=lambda each: (not each.is_taking, not each.queue_uid)):
        if own := reader.topics & left:
            left, member = left ^ own, reader._replace(topics=0)  # the same in each search
            best |= {topic: member for at, topic in enumerate(topics) if own >> at & 1}
    return best


def count_of(ranges: Sequence[Range]) -> int:
    return sum([last - first + 1 for first, last in ranges])
