"""A restore from a backup pauses all links."""

from node.broker.metadata.fields import pack_fields, unpack_fields
from node.broker.metadata.rows import FIELD_FORMATS, RowKind, link_fields, link_record


def with_links_paused(key: bytes, value: bytes) -> bytes:
    """The value of a row of the metadata, for a cluster that is restored from a backup.

    The original may still run. So the copy neither takes over its links at other brokers, nor cleans up after them.
    """
    if key[0] != RowKind.LINK:
        return value
    record = link_record(unpack_fields(FIELD_FORMATS[RowKind.LINK], value, 0))
    paused = record._replace(is_restored=True, is_paused=True, has_run=False)
    return pack_fields(FIELD_FORMATS[RowKind.LINK], link_fields(paused))
