"""No flipped bit changes what a small file of the data directory says."""

import json
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from node.config.settings import Config
from node.storage.data_directory import IDENTITY_FILE, StartupError, claim, stored_cluster_id
from node.storage.roster_file import ROSTER_FILE, StoredRoster, read_roster, write_roster
from node.storage.scrub.state import STATE_FILE, ScrubState, read_scrub_state
from node.storage.site_record import FILE, SiteRecord, read_record, write_record
from tests.storage.flip_campaign import ALONE


def write_all(data: Path) -> None:
    with closing(claim(Config(data=data, name="n1"))) as directory:
        directory.write_identity("c1", ALONE.formation)
    write_roster(data, StoredRoster("c1", 1, ALONE))
    write_record(data, SiteRecord(("c0",), claim="x"))
    (data / STATE_FILE).write_text(ScrubState(planned_ms=5, is_running=True).encode())


def read_site(data: Path) -> SiteRecord | None:
    try:
        return read_record(data)
    except StartupError:
        return None


READERS = pytest.mark.parametrize(
    ("name", "read", "damaged"),
    [
        (IDENTITY_FILE, stored_cluster_id, ""),
        (ROSTER_FILE, read_roster, None),
        (FILE, read_site, None),
        (STATE_FILE, read_scrub_state, ScrubState(planned_ms=0)),
    ],
)


@READERS
def test_flipped_bit_is_noticed_or_changes_nothing(
    tmp_path: Path, name: str, read: Callable[[Path], object], damaged: object
) -> None:
    write_all(tmp_path)
    data, intact = (tmp_path / name).read_bytes(), read(tmp_path)
    with (tmp_path / name).open("r+b", buffering=0) as file:
        for at, byte in enumerate(data):
            file.seek(0)
            file.write(data[:at] + bytes([byte ^ 2]) + data[at + 1 :])
            assert read(tmp_path) in (intact, damaged), at


@READERS
def test_file_of_an_older_release_needs_no_checksum(
    tmp_path: Path, name: str, read: Callable[[Path], object], damaged: object
) -> None:
    write_all(tmp_path)
    fields, intact = json.loads((tmp_path / name).read_bytes()), read(tmp_path)
    del fields["checksum"]
    (tmp_path / name).write_text(json.dumps(fields))
    assert read(tmp_path) == intact != damaged
