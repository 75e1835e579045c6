"""What a response does about the numbers of a shard that has no replica in reach.

A program takes a missing count for 0, or crashes on it. So the request fails, unless the caller has said that it can
handle gaps. It says so with the preference `handling=lenient` of RFC 7240.
"""

import re
from collections.abc import Collection, Mapping
from typing import Final

from node.management.interfaces import UnansweredError

_PREFER_LENIENT: Final = re.compile(r'(?:^|,)\s*handling\s*=\s*"?lenient"?\s*(?:$|[,;])', re.IGNORECASE)


def check_shards_reachable(unreachable: Collection[int], headers: Mapping[str, str]) -> None:
    """`unreachable`: the shards whose numbers the response would lack. Raises UnansweredError."""
    if unreachable and not _PREFER_LENIENT.search(headers.get("Prefer", "")):
        require_shards(
            unreachable, ", or send the header `Prefer: handling=lenient` to get the other numbers"
        )


def require_shards(unreachable: Collection[int], advice: str = "") -> None:
    """The same for a response that cannot do without them."""
    if unreachable:
        shards = ", ".join(map(str, sorted(unreachable)))
        raise UnansweredError(f"no replica of shard {shards} responds: see `warren status`{advice}")
