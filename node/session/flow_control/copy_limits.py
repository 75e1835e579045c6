"""How many bytes a second this node may publish to a queue or a shard whose copy is being outrun.

The sender of the copy sets a limit (node/control/copy_pacing.py). It is a lease, so it ends with its sender.
"""

from dataclasses import dataclass
from typing import Final

from cluster.cluster_time import TICK_MS
from cluster.token_bucket import TokenBucket
from node.session.publishing.route_cache import RoutePlan

LEASE_MS: Final = 1_000
BURST_MS: Final = 2 * TICK_MS
WAIT_MS_MAX: Final = 1_000
"""A publisher goes on after so long, however large its messages are, and however many others wait."""
WHOLE_SHARD: Final = 0
"""In place of a uid."""


@dataclass(slots=True)
class _Limit:
    bucket: TokenBucket
    until_ms: int


class CopyLimits:
    """`active` is by shard and uid. Callers test it first, so that they pay nothing while it is empty."""

    __slots__ = ("active",)

    def __init__(self) -> None:
        self.active: dict[tuple[int, int], _Limit] = {}

    def renew(self, shard: int, uid: int, bytes_per_s: int, now_ms: int) -> None:
        limit = self.active.setdefault((shard, uid), _Limit(TokenBucket(bytes_per_s, BURST_MS), 0))
        limit.bucket.per_s, limit.until_ms = bytes_per_s, now_ms + LEASE_MS

    def expire(self, now_ms: int) -> None:
        self.active = {key: limit for key, limit in self.active.items() if now_ms < limit.until_ms}

    def take(self, plan: RoutePlan, size_bytes: int, now_ms: int) -> int:
        """Count messages that are being submitted. Returns for how many ms their publisher should wait."""
        waits_ms = [
            limit.bucket.take(size_bytes, now_ms, WAIT_MS_MAX)
            for (shard, uid), limit in self.active.items()
            if shard in plan.groups and (uid == WHOLE_SHARD or uid in plan.uids)
        ]
        return max(waits_ms, default=0)
