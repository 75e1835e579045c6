"""Requests that are no HTTP, in the log: a line for some of them, because whoever sends many must not fill the disk.

aiohttp tells a logger of each one with a traceback, and with what was sent, where a password may be.
"""

import logging
from typing import Final

from aiohttp.http_exceptions import HttpProcessingError

from node.auth.failed_logins import RejectionLog


class _Short(logging.Filter):
    def __init__(self) -> None:
        super().__init__()
        self._refusals = RejectionLog("requests")

    def filter(self, record: logging.LogRecord) -> bool:
        """Faults of the node pass as they are."""
        error = record.exc_info[1] if record.exc_info else None
        if not isinstance(error, HttpProcessingError):
            return True
        address = record.args[0] if isinstance(record.args, tuple) and record.args else "somewhere"
        # What was sent stands behind the colon.
        self._refusals.log(f"a request from {address}", f"it is no HTTP: {error.message.partition(':')[0]}")
        return False


logger: Final = logging.getLogger(__name__)
"""For aiohttp's server."""
logger.addFilter(_Short())
