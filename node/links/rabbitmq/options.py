"""What these sources share with `warren migrate`, which also runs without the libraries of a node."""

from typing import Final

LOCK_PURPOSE: Final = "link-lock"
"""The x-internal-purpose of the queue of a `SourceLock`."""
SOURCE_LOCK: Final = "source_lock"
SKIP_GAPS: Final = "skip_stream_gaps"
KEEP_AMQP10: Final = "keep_amqp10"
DELIVERY_LIMIT: Final = "delivery_limit"
"""Options of the URI. The last is that of the queue, which AMQP cannot ask for."""
NO_PREVIEW: Final = "AMQP 1.0 could not read some messages, so they have only the fields of AMQP 0-9-1"
NEAR_LIMIT: Final = "some messages were near their delivery limit, so they have only the fields of AMQP 1.0"
OVERTAKEN: Final = "some messages, which only AMQP 1.0 can read, have overtaken others"
