"""The sections of the audit trail (`Behaviour.RELEASE_1_1`), and which of them makes room for a new record.

A section has the records of one user and one tier. It is an outbox in the metadata and a stream in a shard, both known
by the number of that stream. Only its oldest records can go, and they are nobody else's.
"""

from collections import Counter
from enum import IntEnum
from typing import Final, NamedTuple

SECTIONS_MAX: Final = 256
"""For each class and tier. The first is that of `OTHER_USERS`."""
OTHER_USERS: Final = "(other users)"
"""Stands for the users of a class who have come when all sections or tallies were taken."""
LEGACY_SHARED_STREAMS: Final = range(2)
"""Release 1.0 has put the records of all users into these. They get no new ones, and end by their age."""


class UserClass(IntEnum):
    """Whoever can log in under many names, as with tokens, takes the room of no other class. The numbers are stored."""

    ADMINISTRATOR = 1  # and the broker itself
    STORED = 2
    EXTERNAL = 3


class Tier(IntEnum):
    """A user's records make room in this order, so that noise hides no deletion. The numbers are stored."""

    ROUTINE = 0  # what clients do all day
    LASTING = 1
    FOREIGN = 2  # the user has deleted or emptied what another has made


class Owner(NamedTuple):
    """Whose room a record takes. Without a user it is the broker."""

    user_class: int
    user: str


_TIER_COUNT: Final = len(Tier)
BROKER_OWNER: Final = Owner(UserClass.ADMINISTRATOR, "")


class Section(NamedTuple):
    """Args:
    used_ms: none of the records in its stream is newer.
    displaced_ms: records up to this time have made room; 0: none has.
    """

    stream: int
    user: str
    used_ms: int
    displaced_ms: int = 0

    @property
    def owner(self) -> Owner:
        return Owner((self.stream - len(LEGACY_SHARED_STREAMS)) // SECTIONS_MAX // _TIER_COUNT + 1, self.user)

    @property
    def tier(self) -> int:
        return (self.stream - len(LEGACY_SHARED_STREAMS)) // SECTIONS_MAX % _TIER_COUNT


def streams_of(user_class: int, tier: int) -> range:
    first = len(LEGACY_SHARED_STREAMS) + ((user_class - 1) * _TIER_COUNT + tier) * SECTIONS_MAX
    return range(first, first + SECTIONS_MAX)


class ByteQuotas:
    """Divides some bytes among the sections.

    Each owner may hold an eighth. What owners hold beyond that is borrowed, and together they may borrow half. A
    borrower then displaces its own records. So the whole fills only if several owners use their eighths, and only then
    does one displace another: the one who holds most, in its own class if that holds over a quarter.
    """

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._share_bytes = bytes_max // 8
        self.total_bytes = self._borrowed_bytes = 0
        self._by_owner: dict[Owner, dict[int, tuple[int, int]]] = {}  # by tier, its stream and its bytes
        self._owner_bytes: Counter[Owner] = Counter()

    def add(self, section: Section, size_bytes: int) -> None:
        """A negative size takes bytes away."""
        owner, tier = section.owner, section.tier
        before = self._owner_bytes[owner]
        self.total_bytes += size_bytes
        self._borrowed_bytes += max(before + size_bytes, self._share_bytes) - max(before, self._share_bytes)
        tiers = self._by_owner.setdefault(owner, {})
        tiers[tier] = (section.stream, tiers.get(tier, (0, 0))[1] + size_bytes)
        self._owner_bytes[owner] = before + size_bytes
        if not tiers[tier][1]:
            del tiers[tier]
        if not tiers:
            del self._by_owner[owner], self._owner_bytes[owner]

    def stream_to_trim(self, adder: Owner | None) -> int | None:
        """The stream whose oldest records must go, now that `adder` has added some. None: there is room."""
        is_borrower = adder is not None and self._owner_bytes[adder] > self._share_bytes
        is_full = self.total_bytes > self._bytes_max
        if adder is not None and is_borrower and (is_full or self._borrowed_bytes > self._bytes_max // 2):
            return self._lowest_tier_stream(adder)
        return self._lowest_tier_stream(self._largest_owner(adder)) if is_full else None

    def _largest_owner(self, adder: Owner | None) -> Owner:
        by_class: Counter[int] = Counter()
        for owner, size_bytes in self._owner_bytes.items():
            by_class[owner.user_class] += size_bytes
        if adder is not None and by_class[adder.user_class] > self._bytes_max // 4:
            user_class = adder.user_class
        else:
            user_class = max(by_class, key=lambda each: (by_class[each], each))
        return max([(size, each) for each, size in self._owner_bytes.items() if each[0] == user_class])[1]

    def _lowest_tier_stream(self, owner: Owner) -> int:
        """Each tier keeps a quarter of what its owner holds. Of three, one has more."""
        tiers = [each for _, each in sorted(self._by_owner[owner].items())]
        return next(stream for stream, size_bytes in tiers if 4 * size_bytes > self._owner_bytes[owner])
