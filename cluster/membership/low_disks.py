"""Which members give their replicas away because they are low on disk, and when they may have some again.

Every node keeps this, since any may come to lead the metadata. It is not replicated, and a restart forgets it.
"""

from collections.abc import Collection
from dataclasses import dataclass

from cluster.backoff import Backoff
from cluster.membership.usage import Usage

EVACUATE_AFTER_MS = 5_000
"""From the first alarm of an episode. An alarm that ends sooner, and does not return, moves nothing."""
BACKOFF_MS_MIN = 60_000
BACKOFF_MS_MAX = 64 * BACKOFF_MS_MIN
"""An episode ends once the member has had room for its backoff, which doubles with each relapse."""
MARGIN_BYTES = 32 << 20
"""A member has room when it is so far from its alarm."""


@dataclass(slots=True)
class _Episode:
    began_ms: int
    last_low_ms: int  # when the member last lacked room
    backoff: Backoff


class LowDisks:
    """Keeps `Usage.evacuating` and `Usage.recently_low_members` up to date."""

    def __init__(self, usage: Usage) -> None:
        self._usage = usage
        self._episodes: dict[int, _Episode] = {}  # the last one of each member

    def update(self, low: Collection[int], now_ms: int) -> None:
        """`low`: the members whose disk alarm is on."""
        usage, episodes = self._usage, self._episodes
        for node in low:
            if node not in usage.recently_low_members:
                backoff = (
                    episodes[node].backoff if node in episodes else Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX)
                )
                backoff.grow()
                episodes[node] = _Episode(now_ms, now_ms, backoff)
        for node, episode in list(episodes.items()):
            if node in low or (node in usage.recently_low_members and usage.free.get(node, 0) < MARGIN_BYTES):
                episode.last_low_ms = now_ms
            elif now_ms - episode.last_low_ms > 2 * BACKOFF_MS_MAX:
                del episodes[node]
        usage.evacuating = frozenset([n for n in low if now_ms - episodes[n].began_ms >= EVACUATE_AFTER_MS])
        usage.recently_low_members = frozenset(
            [n for n, e in episodes.items() if now_ms - e.last_low_ms < e.backoff.delay_ms]
        )
