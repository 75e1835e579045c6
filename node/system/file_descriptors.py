"""The budget of file descriptors: a reserve that clients cannot take from probes, peers and the store.

The kernel always gives out the lowest free number. So nothing has to be counted: a client whose socket gets a
number in the reserve, at the top of the range, is refused. The ports for HTTP, metrics and peers each bound their
connections, and the reserve is the sum of these bounds and of what the node opens by itself.
"""

import contextlib
import logging
import os
import resource
from typing import Final, NamedTuple

from cluster.transport.server import incoming_connections_max

logger = logging.getLogger(__name__)

HTTP_CONNECTIONS_MAX: Final = 500
"""On the port for HTTP, and on that for metrics, if the limit is high enough."""
HTTP_CONNECTIONS_MIN: Final = 8
INTERNAL_FDS_MAX: Final = 64
"""For what a running node opens by itself: links and probes to its peers, DNS look-ups, and files. It also covers
HTTP connections that have been cut and are not closed yet."""
REMEDY: Final = (
    "raise the limit of open files (ulimit -n; LimitNOFILE for systemd, --ulimit nofile for Docker)"
)


class DescriptorShares(NamedTuple):
    """The shares of a limit of open files.

    Args:
        http, metrics: connections that each of the two servers may have, with and without TLS together.
        reserve_from: the lowest number that the socket of a client may not have.
    """

    limit: int
    http: int
    metrics: int
    reserve_from: int


def split_limit(limit: int) -> DescriptorShares:
    """Divide a limit. The reserve is complete from a limit of 256 on; below that it is half of the limit."""
    http = min(max(limit // 8, HTTP_CONNECTIONS_MIN), HTTP_CONNECTIONS_MAX)
    metrics = min(max(limit // 32, HTTP_CONNECTIONS_MIN), HTTP_CONNECTIONS_MAX)
    reserve = INTERNAL_FDS_MAX + http + metrics + incoming_connections_max(limit)
    return DescriptorShares(limit, http, metrics, limit - min(reserve, limit // 2))


def budget() -> DescriptorShares:
    """The shares of the limit that this process has now. An operator may change it while the node runs."""
    return split_limit(resource.getrlimit(resource.RLIMIT_NOFILE)[0])


def raise_limit() -> None:
    """Raise the soft limit to the hard one. Docker and systemd keep it at 1,024 for programs that use `select`."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with contextlib.suppress(ValueError, OSError):  # the kernel allows less: the budget goes by what there is
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def clients_max(connections_max: int) -> int:
    """How many clients fit, about. Call it before they connect. It logs if that is less than the setting."""
    shares = budget()
    available = max(0, shares.reserve_from - len(os.listdir("/proc/self/fd")))
    if available < connections_max:
        logger.info(
            "%d file descriptors leave room for about %d clients; for more, %s",
            shares.limit,
            available,
            REMEDY,
        )
    return min(available, connections_max)
