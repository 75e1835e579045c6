"""How many bytes the messages and requests of clients count for in flow control."""

from typing import Final

from node.message.published_run import PACKED, PublishedRun

RUN_BYTES: Final = 256
"""Each run counts for so many bytes more than its messages. So empty messages are bounded too."""
EVENT_BYTES: Final = 256
"""Each waiting event counts for so many bytes."""


def charged_bytes(runs: list[PublishedRun]) -> int:
    size_bytes = RUN_BYTES * len(runs)
    for run in runs:
        size_bytes += len(run[PACKED])
    return size_bytes
