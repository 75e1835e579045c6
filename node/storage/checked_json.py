"""The small JSON files of a data directory. Most flipped bits leave valid JSON, so each object has a checksum.

It is one more field, which older releases ignore and do not write. It is a CRC-32, because the command line imports
this module on systems without the libraries of a node.
"""

import json
import zlib
from collections.abc import Mapping
from typing import Any

_FIELD = "checksum"


def encode(fields: Mapping[str, Any], *, indent: int | None = None) -> str:
    return json.dumps({**fields, _FIELD: _checksum_of(fields)}, indent=indent) + "\n"


def decode(data: bytes) -> dict[str, Any]:
    """Raises ValueError if the data are damaged."""
    fields = json.loads(data)
    if not isinstance(fields, dict):
        raise ValueError("it has no JSON object")  # noqa: TRY004 - damage, and no wrong argument
    if _FIELD in fields and fields.pop(_FIELD) != _checksum_of(fields):
        raise ValueError("it does not match its checksum")
    return fields


def _checksum_of(fields: Mapping[str, Any]) -> int:
    return zlib.crc32(json.dumps(fields, sort_keys=True).encode())
