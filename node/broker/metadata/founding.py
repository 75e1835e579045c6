"""How this cluster began from another one, until the audit trail has that. It is a parameter of the broker.

A restore or a promotion writes its row. The command that clears the row makes the record, so there is exactly one,
whichever node dies. A cluster whose version has no audit trail keeps the row until it has one.
"""

from typing import Final, Literal, NamedTuple

from node.broker.metadata.policies.parameter import encode_json_value
from node.broker.metadata.rows import RowKind, encode_row

FOUNDING_PARAMETER: Final = ("", "backup", "founding")
"""The names of the parameter."""
_PARAMETER_UID: Final = 0xFFFD
"""Like the uid in ancestors.py, it stands for the log index 0."""


class Founding(NamedTuple):
    """The fields of its record. `name` is that of the new cluster."""

    action: Literal["restored", "promoted"]
    name: str
    cause: str

    def row(self) -> tuple[bytes, bytes]:
        """Of the metadata machine."""
        fields = (*FOUNDING_PARAMETER, encode_json_value(self._asdict()))
        return encode_row(RowKind.PARAMETER, _PARAMETER_UID, fields)
