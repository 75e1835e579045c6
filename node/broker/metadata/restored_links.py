"""A restore from a backup pauses all links."""

from node.broker.metadata.fields import pack_fields, unpack_fields
from node.broker.metadata.records import LinkRecord
from node.broker.metadata.rows import FIELD_FORMATS, RowKind


def with_links_paused(key: bytes, value: bytes) -> bytes:
    """The value of a row of the metadata, for a cluster that is restored from a backup.

    The original may still run. So the copy neither takes over its links at other brokers, nor cleans up after them.
    """
    if key[0] != RowKind.LINK:
        return value
    record = LinkRecord(*unpack_fields(FIELD_FORMATS[RowKind.LINK], value, 0))
    return pack_fields(
        FIELD_FORMATS[RowKind.LINK], record._replace(is_restored=True, is_paused=True, has_run=False)
    )
