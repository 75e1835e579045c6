"""How far the scrubber has come and what it has found. A file in the store keeps that across restarts."""

import logging
from enum import StrEnum
from pathlib import Path
from typing import Annotated, NamedTuple

from pydantic import BaseModel, BeforeValidator, ConfigDict, PlainSerializer

from node.storage import checked_json
from node.storage.lmdb import schema

logger = logging.getLogger(__name__)

STATE_FILE = "scrub.json"

_Key = Annotated[
    bytes, BeforeValidator(lambda text: bytes.fromhex(str(text))), PlainSerializer(lambda key: key.hex())
]


class DamageKind(StrEnum):
    """What is damaged, which decides on the repair."""

    ENTRY = "entry"
    SEGMENT = "segment"  # of the WAL
    ROW = "row"  # any other value
    FILE = "file"  # LMDB's own structure, or unreadable bytes: to touch them may end the process


class Damage(NamedTuple):
    """`part` is a table or a file of the WAL. A check from `key` on finds the damage again."""

    part: str
    key: _Key
    harm: DamageKind
    text: str
    entry: tuple[int, int] = (0, 0)  # group and index

    @property
    def checkpoint_group(self) -> int:
        """The group whose next whole checkpoint replaces this row, or -1."""
        return schema.group_of(self.key) if self.part in ("rows", "groups") else -1


class Cursor(NamedTuple):
    """`last` is the table's last key when its check began: a log can grow faster than it is read."""

    part: str
    key: _Key = b""
    last: _Key | None = None


class StepResult(NamedTuple):
    """The outcome of a step. `rest` is None at the end of the part."""

    damages: list[Damage]
    rest: Cursor | None
    size_bytes: int
    cost_bytes: int


class ScrubState(BaseModel):
    """`planned_ms`: the next pass is due an interval after it. `parts`: what the running pass has still to read."""

    model_config = ConfigDict(defer_build=True)

    planned_ms: int
    is_running: bool = False
    parts: list[Cursor] | None = None
    checked_bytes: int = 0
    total_bytes: int = 0
    found: int = 0  # by the running pass, or else by the last one
    ended_ms: int | None = None
    damages: list[Damage] = []  # not repaired yet
    has_untracked: bool = False  # there were too many for that list

    def encode(self) -> str:
        return checked_json.encode(self.model_dump(mode="json"))


def read_scrub_state(store: Path) -> ScrubState | None:
    """None if there is none yet. A damaged one makes a pass due."""
    try:
        return ScrubState.model_validate(checked_json.decode((store / STATE_FILE).read_bytes()))
    except FileNotFoundError:
        return None
    except OSError, ValueError:
        logger.warning("%s is damaged, and will be written again", store / STATE_FILE)
        return ScrubState(planned_ms=0)
