"""Times within the sentences of the API."""

import datetime as dt
from typing import Final

_LAST_SECOND: Final = 253_402_300_799
"""Of the year 9999, in Unix time."""


def format_utc_time(ms: int) -> str:
    """For a text that readers in any zone get, such as a record of the audit trail."""
    return dt.datetime.fromtimestamp(min(ms // 1000, _LAST_SECOND), dt.UTC).isoformat()
