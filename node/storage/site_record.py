"""What a node remembers of switches between two sites, and how it sets the data of a retired cluster aside.

The record is a file outside the store and the copy. It is written before each step, so the next start can finish one
that a crash has interrupted.
"""

import contextlib
import logging
import os
from dataclasses import asdict, dataclass, fields, replace
from itertools import count
from pathlib import Path

from node.fatal_errors import describe
from node.storage import checked_json, fsync
from node.storage.data_directory import IDENTITY_FILE, StartupError, lock_directory, write_file
from node.storage.roster_file import ROSTER_FILE

logger = logging.getLogger(__name__)

FILE = "warren.standby.json"
RETIRED_DIRECTORY_PREFIX = "warren.retired."
"""With a number, the name of a whole data directory of a retired cluster."""
LEFT_CLUSTERS_MAX = 64
DELETION_ADVICE = "delete it once this standby holds a whole copy, or its primary has all its replicas"
_MEMBER_FILE_PREFIXES = ("store", IDENTITY_FILE, ROSTER_FILE, "warren.process-")


@dataclass(slots=True, frozen=True)
class SiteRecord:
    """Args:
    left: the ids of the retired clusters that this node has left. It never joins them again.
    leaving: the name of the directory into which its data have yet to move.
    claim: of a promotion that may have retired the primary.
    founding: the id of the cluster that a promotion founds. From here on, the copy follows nobody.
    retirement_id: of the primary, if that promotion is a planned one.
    """

    left: tuple[str, ...] = ()
    leaving: str = ""
    claim: str = ""
    founding: str = ""
    retirement_id: int = 0


def read_record(data: Path) -> SiteRecord:
    """Raises StartupError: to guess could undo a promotion."""
    try:
        stored = checked_json.decode((data / FILE).read_bytes())
        record = SiteRecord(**{each.name: stored[each.name] for each in fields(SiteRecord)})
        return replace(record, left=tuple(record.left))
    except FileNotFoundError, NotADirectoryError:
        return SiteRecord()
    except OSError as error:
        raise StartupError(f"{data / FILE}: {describe(error)}") from error
    except (ValueError, TypeError, KeyError) as error:
        raise StartupError(
            f"{data / FILE} is damaged: delete it, and repeat the promotion if one was under way"
        ) from error


def write_record(data: Path, record: SiteRecord) -> None:
    """Atomic and durable. Raises OSError."""
    write_file(data / FILE, checked_json.encode(asdict(record)))


def end_promotion(data: Path) -> None:
    """The node is a member, so no promotion is to be resumed. Raises OSError."""
    record = read_record(data)
    if record.claim or record.founding:
        write_record(data, SiteRecord(record.left))


def begin_leaving(data: Path, cluster: str) -> None:
    """Have the next start set the data of this retired cluster aside. Raises OSError."""
    name = next(
        name for number in count(1) if not (data / (name := f"{RETIRED_DIRECTORY_PREFIX}{number}")).exists()
    )
    write_record(data, SiteRecord((*read_record(data).left, cluster)[-LEFT_CLUSTERS_MAX:], leaving=name))


def is_leaving(data: Path) -> bool:
    return os.access(data / FILE, os.F_OK) and bool(read_record(data).leaving)


def finish_leaving(data: Path) -> None:
    """Before the directory is claimed: move the data aside, if that is due. The node is blank then.

    Raises:
        StartupError
    """
    if not is_leaving(data):
        return
    lock = lock_directory(data)
    try:
        if (record := read_record(data)).leaving:
            _move_member_files(data, data / record.leaving)
            write_record(data, SiteRecord(record.left))
            logger.warning(
                "%s has the data of the retired cluster: %s", data / record.leaving, DELETION_ADVICE
            )
    except OSError as error:
        raise StartupError(f"data directory {data}: {describe(error)}") from error
    finally:
        os.close(lock)


def retired_directories(data: Path) -> list[Path]:
    with contextlib.suppress(OSError):
        return sorted(data.glob(f"{RETIRED_DIRECTORY_PREFIX}*"))
    return []


def _move_member_files(data: Path, target: Path) -> None:
    fsync.make_directory(target)
    for name in os.listdir(data):
        if name.startswith(_MEMBER_FILE_PREFIXES):
            fsync.rename(data / name, target / name)
