"""Finds the target that a user names."""

import re
from collections.abc import Callable
from pathlib import Path

from node.backup.targets.folder import Folder
from node.backup.targets.target import Target
from node.config.settings import ConfigError
lazy from node.backup.targets.s3 import S3Prefix  # botocore is slow to import


def open_target(address: str, note: Callable[[str], None] = lambda _: None) -> Target:
    """A folder, or `s3://bucket/prefix`. Nothing is read or written yet. Raises ConfigError.

    `note` gets a line now and then while the target is waited for.
    """
    if address and not re.match(r"\w+://|s3:", address):
        return Folder(Path(address))
    found = re.fullmatch(r"s3://([A-Za-z0-9][\w.-]*)(/.*)?", address, re.ASCII)
    parts = [part for part in (found[2] or "").split("/") if part] if found else []
    if not found or not address.isprintable() or {".", ".."} & set(parts):
        raise ConfigError(f"{address!r} is neither a folder nor s3://bucket/prefix")
    return S3Prefix(bucket=found[1], prefix="/".join(parts), note=note)
