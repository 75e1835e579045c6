"""Rate-limited logging of malformed HTTP requests, so that they cannot fill the disk.

aiohttp would log each with a traceback and with the bytes received, which may contain a password.
"""

import logging
from typing import Final

from aiohttp.http_exceptions import HttpProcessingError

from node.auth.failed_logins import RejectionLog


class _MalformedFilter(logging.Filter):
    def __init__(self) -> None:
        super().__init__()
        self._rejections = RejectionLog("requests")

    def filter(self, record: logging.LogRecord) -> bool:
        """Pass the node's own errors unchanged."""
        error = record.exc_info[1] if record.exc_info else None
        if not isinstance(error, HttpProcessingError):
            return True
        address = record.args[0] if isinstance(record.args, tuple) and record.args else "somewhere"
        # The bytes received follow the colon.
        self._rejections.log(
            f"a request from {address}", f"malformed HTTP: {error.message.partition(':')[0]}"
        )
        return False


logger: Final = logging.getLogger(__name__)
"""For aiohttp's server."""
logger.addFilter(_MalformedFilter())
