"""The backups from which this cluster descends by restores. Like last_backup.py, it is a parameter of the broker."""

from collections.abc import Sequence
from typing import Final

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.parameter import encode_json_value
from node.broker.metadata.rows import RowKind, encode_row

Ancestor = tuple[str, int]
"""The lineage of a backup, and its index of the metadata."""

ANCESTORS_MAX: Final = 64
_PARAMETER_KEY: Final = ("", "backup", "ancestors")
_PARAMETER_UID: Final = 0xFFFF
"""It stands for the log index 0, whose only uids are the few of a new cluster's defaults."""


def ancestors_of(metadata: MetadataMachine) -> tuple[Ancestor, ...]:
    """Oldest first. The cluster was restored from the last one."""
    parameter = metadata.parameters.get(*_PARAMETER_KEY)
    return () if parameter is None else tuple([(lineage, index) for lineage, index in parameter.value])


def ancestors_row(ancestors: Sequence[Ancestor]) -> tuple[bytes, bytes]:
    """The row of the metadata machine that a restore writes. It replaces that of the backup."""
    fields = (*_PARAMETER_KEY, encode_json_value(ancestors[-ANCESTORS_MAX:]))
    return encode_row(RowKind.PARAMETER, _PARAMETER_UID, fields)
