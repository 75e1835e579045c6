"""Whatever is wrong with a real backup, verify and restore say it in one line, and restore writes nothing."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from node.backup.catalog import Catalog
from node.backup.manifest import Group, Manifest, encode, manifest_name
from node.backup.parts import PartWriter
from node.backup.targets.folder import Folder
from node.cli.main import main
from node.storage.data_directory import has_data
from tests.backup.golden import GOLDEN, IDENTITY, WITHOUT_MQTT

pytestmark = pytest.mark.usefixtures("one_parser")

Run = Callable[..., tuple[int, str]]


@pytest.fixture
def target(tmp_path: Path) -> Path:
    return shutil.copytree(GOLDEN / "format-1", tmp_path / "target")


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str]) -> Run:
    def run(*arguments: object) -> tuple[int, str]:
        code = main([str(each) for each in arguments])
        printed = capsys.readouterr()
        return code, printed.err if code else printed.out

    return run


def newest(target: Path) -> Manifest:
    catalog = Catalog(Folder(target))
    return catalog.manifest(catalog.ids[-1])


def assert_refused(run: Run, target: Path, line: str) -> None:
    data = target.parent / "data"
    for command in (("restore", target, "--data", data), ("dev", "--restore", target, "--data", data)):
        code, error = run(*command)
        assert (code, error.count("\n"), line in error, data.exists()) == (1, 1, True, False), error
    code, error = run("backup", "verify", target)
    assert (code, line in error) == (1, True), error


@pytest.mark.parametrize("backup", sorted(GOLDEN.iterdir()), ids=lambda path: path.name)
def test_the_backup_of_each_release_verifies(run: Run, backup: Path) -> None:
    code, printed = run("backup", "verify", backup, "--identity", IDENTITY)
    results = [line.partition(": ")[2].partition(";")[0] for line in printed.splitlines()]
    held = {
        WITHOUT_MQTT: "7 messages in 3 queues",
        "0.4.0": "49 messages in 19 queues",
        "0.5.0": "169 messages in 27 queues",
        "1.0.0": "193 messages in 31 queues",
        "1.1.0": "273 messages in 36 queues",
        "1.2.0": "281 messages in 41 queues",
        "1.3.0": "288 messages in 45 queues",
    }[backup.name]
    assert (code, results) == (0, [f"can be restored: {held}", "all checksums match"])


@pytest.mark.parametrize(
    "damage", [lambda data: data[:-1], lambda data: data[:-9] + bytes([data[-9] ^ 1]) + data[-8:]]
)
def test_damage_to_any_file_is_found(run: Run, target: Path, damage: Callable[[bytes], bytes]) -> None:
    manifest = newest(target)
    needed = {manifest_name(manifest.id), *(part.name for part in manifest.parts())}
    for name in Folder(target).files():
        data = (target / name).read_bytes()
        (target / name).write_bytes(damage(data.rjust(9)))
        if name in needed:
            assert_refused(run, target, name)
        else:
            assert run("backup", "verify", target)[0] == 1
            assert run("backup", "verify", "--backup", manifest.id, target)[0] == 0
        (target / name).write_bytes(data)


def test_a_missing_file_is_found(run: Run, target: Path) -> None:
    name = min(part.name for part in newest(target).parts())
    (target / name).unlink()
    assert_refused(run, target, f"{name} is missing")
    assert {each["error"] for each in json.loads(run("backup", "list", target, "--json")[1])} == {
        f"{name} is missing"
    }
    shutil.rmtree(target / "manifests")
    assert_refused(run, target, "is incomplete: it has no manifest")
    shutil.rmtree(target)
    assert_refused(run, target, "there is no backup in")


def bad_rows(target: Path, group: Group) -> dict[str, object]:
    writer = PartWriter(Folder(target), f"parts/{newest(target).id}/9-rows")
    writer.add_row(b"m\xff", b"garbage")
    writer.flush()
    return {"rows": tuple(writer.parts)}


@pytest.mark.parametrize(
    ("change", "line"),
    [
        (lambda _, group: {"entries": group.entries[:-1]}, "no file has the log entry"),
        (lambda _, group: {"live": ()}, "of the log entries that hold its messages"),
        (bad_rows, "does not load"),
        (lambda _, group: {"version": 999}, "is of a newer Warren"),
    ],
)
def test_right_checksums_are_not_enough(
    run: Run, target: Path, change: Callable[[Path, Group], dict[str, object]], line: str
) -> None:
    manifest = newest(target)
    groups = tuple(
        each.model_copy(update=change(target, each)) if each.live else each for each in manifest.groups
    )
    (target / manifest_name(manifest.id)).write_bytes(encode(manifest.model_copy(update={"groups": groups})))
    assert_refused(run, target, line)


def test_a_newer_format_is_refused_and_an_older_backup_can_be_chosen(run: Run, target: Path) -> None:
    older, newer = Catalog(Folder(target)).ids
    (target / manifest_name(newer)).write_text('{"format": 3}')
    assert_refused(run, target, "has format 3, and this program knows 2")
    data = target.parent / "data"
    assert run("restore", target, "--backup", "../other", "--data", data)[0] == 1
    assert run("restore", target, "--backup", older, "--data", data)[1].startswith(f"restored backup {older}")
    assert has_data(data)


@pytest.mark.parametrize("arguments", [("backup",), ("backup", "verify"), ("backup", "x", "--keep", "0")])
def test_bad_usage_takes_no_backup(arguments: tuple[str, ...]) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(arguments)
