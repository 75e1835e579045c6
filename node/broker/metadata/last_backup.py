"""When the cluster was last backed up. It is a parameter with a component and no vhost, which no client can name."""

from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.rows import RowKind, decode_row

_PARAMETER_KEY = ("", "backup", "last")


def last_backup_ms(metadata: MetadataMachine) -> int | None:
    """The time of the cut of the newest complete backup; None if there was none."""
    parameter = metadata.parameters.get(*_PARAMETER_KEY)
    return None if parameter is None else int(parameter.value)


def set_last_backup(request_id: int, time_ms: int) -> changes.Parts:
    return changes.set_parameter(request_id, *_PARAMETER_KEY, time_ms)


def is_last_backup_row(key: bytes, value: bytes) -> bool:
    """Whether a row of the metadata machine is this record. A restored cluster has had no backup yet."""
    return key[0] == RowKind.PARAMETER and tuple(decode_row(key, value)[2][:3]) == _PARAMETER_KEY
