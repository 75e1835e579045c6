"""Rate-limited logs of rejected connections and failed logins."""

import logging
import time
from collections.abc import Callable

from cluster.rate_limited_log import RateLimitedLog

logger = logging.getLogger(__name__)

PERIOD_S = 60.0
NAME_CHARS_MAX = 100


class RejectionLog:
    """Rate-limited log of who was refused, and why. `what` is a plural, such as "logins"."""

    def __init__(self, what: str, now_s: Callable[[], float] = time.monotonic) -> None:
        self._log = RateLimitedLog(logger, f"refused {what}", PERIOD_S, now_s)

    def log(self, who: str, reason: str) -> None:
        self._log.warn(f"refused {who}: {reason}")


class FailedLoginLog(RejectionLog):
    """Logins that were refused, and clients that did not come as far as that."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        super().__init__("logins", now_s)

    def note(self, user: str, address: str, reason: str) -> None:
        """A login was refused. Without a user, the client was refused before it named one."""
        who = f"user {user[:NAME_CHARS_MAX]!r}" if user else "a client"
        self.log(f"{who} from {address}", reason)
