"""Filters that match the same topic. A broker may send a copy for each (3.3.4), and does so for retained messages.

With subscription identifiers, the filters are ranked, and only the copy of the first that matches is forwarded. Without
them a copy cannot be told from a second message, so overlapping filters are replaced by one that covers them.
"""

import zlib
from collections.abc import Iterable, Mapping, Sequence
from itertools import zip_longest
from typing import Final

IDENTIFIER_MAX: Final = (1 << 28) - 1
KNOWN_IDENTIFIERS_MAX: Final = 256
"""Identifiers that are remembered. Each filter needs one, and more while the broker refuses others."""


class FilterPrecedence:
    """An identifier names the filters that take precedence over its own, and that the session had when it was set.

    So a copy that has waited at the broker is judged rightly also after the bridge's filters have changed.

    Attributes:
        outranking_filters: for each filter that overlaps any, those of them with a higher QoS, or the same and an
            earlier place.
    """

    def __init__(self, wanted: Mapping[str, int]) -> None:
        ranked = sorted(wanted, key=lambda each: -wanted[each])
        self.outranking_filters: dict[str, list[str]] = {}
        for position, topic_filter in enumerate(ranked):
            for earlier in ranked[:position]:
                if overlap(topic_filter, earlier):
                    self.outranking_filters.setdefault(earlier, [])
                    self.outranking_filters.setdefault(topic_filter, []).append(earlier)
        self._filters_by_identifier = {_identifier(each): each for each in self.outranking_filters.values()}

    def identify(self, topic_filter: str, present: Iterable[str]) -> int:
        """The identifier of a filter beside those that are `present`. 0: it needs none."""
        if topic_filter not in self.outranking_filters:
            return 0
        superiors = sorted({*self.outranking_filters[topic_filter]}.intersection(present))
        identifier = _identifier(superiors)
        if len(self._filters_by_identifier) < KNOWN_IDENTIFIERS_MAX:
            self._filters_by_identifier[identifier] = superiors
        return identifier

    def is_duplicate(self, topic: str, identifiers: Sequence[int]) -> bool:
        """Whether the message also comes for a filter of a higher rank. An unknown identifier proves nothing."""
        return all(
            any(overlap(topic, superior) for superior in self._filters_by_identifier.get(each, ()))
            for each in identifiers
        )


def _identifier(superiors: Iterable[str]) -> int:
    return zlib.crc32("\0".join(sorted(superiors)).encode()) % IDENTIFIER_MAX + 1


def covering_filters(filters: Iterable[str]) -> dict[str, list[str]]:
    """Filters that do not overlap, each with those that it stands for."""
    covers: dict[str, list[str]] = {}
    for topic_filter in filters:
        cover, members = topic_filter, [topic_filter]
        while other := next((each for each in covers if overlap(each, cover)), ""):
            cover, members = _covering_filter(cover, other), covers.pop(other) + members
        covers[cover] = members
    return covers


def _covering_filter(one: str, other: str) -> str:
    """The narrowest filter that matches all topics of two that overlap."""
    cover = []
    for levels in zip_longest(one.split("/"), other.split("/")):
        if "#" in levels:
            cover.append("#")
            break
        cover.append(levels[0] if levels[0] == levels[1] else "+")
    return "/".join(cover)


def overlap(one: str, other: str) -> bool:
    """Whether a topic can match both filters."""
    if {one[:1], other[:1]} in ({"$", "+"}, {"$", "#"}):
        return False
    for levels in zip_longest(one.split("/"), other.split("/")):
        if "#" in levels:
            return True
        if None in levels or ("+" not in levels and levels[0] != levels[1]):
            return False
    return True
