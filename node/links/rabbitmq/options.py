"""What these sources share with `warren migrate`, which also runs without the libraries of a node."""

from typing import Final

LOCK_PURPOSE: Final = "link-lock"
"""The x-internal-purpose of the queue of a `SourceLock`."""
SOURCE_LOCK_OPTION: Final = "source_lock"
SKIP_GAPS_OPTION: Final = "skip_stream_gaps"
KEEP_AMQP10_OPTION: Final = "keep_amqp10"
DELIVERY_LIMIT_OPTION: Final = "delivery_limit"
"""Options of the URI. The last is that of the queue, which AMQP cannot ask for."""
NO_PREVIEW_WARNING: Final = (
    "AMQP 1.0 could not read some messages, so they have only the fields of AMQP 0-9-1"
)
NEAR_LIMIT_WARNING: Final = (
    "some messages were near their delivery limit, so they have only the fields of AMQP 1.0"
)
REORDERED_WARNING: Final = "some messages, which only AMQP 1.0 can read, have overtaken others"
