"""How many bytes the messages and requests of clients count for in flow control."""

from typing import Final

from node.message.codec import totals
from node.message.published_run import PublishedRun

RUN_BYTES: Final = 256
"""Each run counts for so many bytes more than its messages. So empty messages are bounded too."""
EVENT_BYTES: Final = 256
"""Each waiting event counts for so many bytes."""


def charged_bytes(runs: list[PublishedRun]) -> int:
    return totals(runs)[1] + RUN_BYTES * len(runs)
