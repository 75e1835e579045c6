"""The commands with keys: what they accept, and that a bad key or file gets one line, without the secret.

tests/golden/encrypted_backup has the backups of `WITHOUT_MQTT` in format 2, and their key, which age-keygen has made.
"""

import hashlib
import json
import re
import shutil
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from node.backup import keys
from node.backup.catalog import Catalog
from node.backup.manifest import Manifest, encode, manifest_name
from node.backup.targets.folder import Folder
from node.cli.backup_keys import read_identities, read_recipients
from node.cli.main import main
from node.storage.data_directory import has_data
from tests.backup.golden import GOLDEN, IDENTITY, WITHOUT_MQTT

pytestmark = pytest.mark.usefixtures("one_parser")

ENCRYPTED = IDENTITY.parent
TEXT = IDENTITY.read_text()
PUBLIC, PRIVATE = TEXT.split()[-2:]
OTHER_TEXT, OTHER_PUBLIC = keys.generate()
RESTORABLE = f"7 messages in 3 queues; decrypted with the private key of {PUBLIC}"
NOBODY = ("--url", "http://127.0.0.1:1")

Run = Callable[..., tuple[int, str]]


@pytest.fixture
def target(tmp_path: Path) -> Path:
    return shutil.copytree(ENCRYPTED / "backups", tmp_path / "target")


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str]) -> Run:
    def run(*arguments: object) -> tuple[int, str]:
        try:
            code = main([str(each) for each in arguments])
        except SystemExit as error:
            code = error.code
        printed = capsys.readouterr()
        assert PRIVATE[20:40] not in (printed.out + printed.err).upper()
        return code, printed.err if code else printed.out

    return run


def newest(target: Path) -> Manifest:
    catalog = Catalog(Folder(target))
    return catalog.manifest(catalog.ids[-1])


def assert_not_restored(run: Run, target: Path, line: str, *arguments: object, code: int = 1) -> None:
    data = target.parent / "data"
    for command in (("restore", target), ("dev", "--restore", target)):
        ended, error = run(*command, "--data", data, *arguments)
        assert (ended, error.count("\n"), line in error, data.exists()) == (code, 1, True, False), error


def results(printed: str) -> list[str]:
    return [line.partition(": ")[2] for line in printed.splitlines()]


def test_verify_says_what_it_has_checked(run: Run, target: Path) -> None:
    without = f"all checksums match; not decrypted, which needs --identity with the private key of {PUBLIC}"
    code, printed = run("backup", "verify", target)
    assert (code, results(printed)) == (0, [without, without])
    code, printed = run("backup", "verify", target, "--identity", IDENTITY)
    older = "all checksums match; not decrypted, which --backup would do"
    assert (code, results(printed)) == (0, [f"can be restored: {RESTORABLE}", older])
    code, printed = run("backup", "verify", GOLDEN / WITHOUT_MQTT, "--identity", IDENTITY)
    assert (code, printed.count("; it is not encrypted\n")) == (0, 2)


def test_list_names_the_keys(run: Run, target: Path) -> None:
    listed = json.loads(run("backup", "list", target, "--json")[1])
    assert [each["recipients"] for each in listed] == [[PUBLIC], [PUBLIC]]
    last_column = [line.split()[-1] for line in run("backup", "list", target)[1].splitlines()]
    assert last_column == ["KEYS", PUBLIC[:12], PUBLIC[:12]]


@pytest.mark.parametrize(
    ("variable", "value"),
    [("WARREN_BACKUP_IDENTITY", TEXT), ("WARREN_BACKUP_IDENTITY_FILE", str(IDENTITY))],
    ids=["key", "file"],
)
def test_restore_takes_the_key_from_a_variable_and_needs_none_once_there_is_data(
    run: Run, target: Path, monkeypatch: pytest.MonkeyPatch, variable: str, value: str
) -> None:
    data = target.parent / "data"
    monkeypatch.setenv(variable, value)
    monkeypatch.setenv("WARREN_BACKUP_RECIPIENTS", PUBLIC)  # it is no setting, and no error
    code, printed = run("restore", target, "--data", data)
    assert (code, results(printed), has_data(data)) == (0, [RESTORABLE], True)
    assert run("restore", target, "--data", data, "--identity", "gone")[0] == 0


@pytest.mark.parametrize(
    "saved",
    [
        TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
        f"{OTHER_TEXT}\n{TEXT}".encode(),
        f"AGE-PLUGIN-YUBIKEY-1QQ\nAGE-SECRET-KEY-PQ-1QQ\n  {PRIVATE} # ours".encode(),
        f'"{PRIVATE.lower()}"'.encode(),
    ],
    ids=["BOM and CRLF", "joined", "other kinds", "quoted"],
)
def test_identity_files_as_people_save_them(tmp_path: Path, saved: bytes) -> None:
    (tmp_path / "key").write_bytes(saved)
    assert read_identities([str(tmp_path / "key")]).matching([PUBLIC]) == PUBLIC


def test_recipients_come_from_flags_and_files_or_else_from_the_variable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    both = tuple(sorted([PUBLIC, OTHER_PUBLIC]))
    (tmp_path / "keys").write_text(f"# Anna\r\n{OTHER_PUBLIC}\r\n\r\n{PUBLIC}", "utf-8-sig")
    assert read_recipients([], []) == ()
    assert read_recipients([PUBLIC.upper()], [str(tmp_path / "keys")]) == both
    monkeypatch.setenv("WARREN_BACKUP_RECIPIENTS", f"{PUBLIC}, {OTHER_PUBLIC}\n")
    assert (read_recipients([], []), read_recipients([PUBLIC], [])) == (both, (PUBLIC,))


def test_a_missing_key_is_named(run: Run, target: Path) -> None:
    assert_not_restored(run, target, f"needs the private key of {PUBLIC}: give its file with --identity")


@pytest.mark.parametrize(
    ("saved", "code", "line"),
    [
        (OTHER_TEXT, 1, f"needs the private key of {PUBLIC}, but was given that of {OTHER_PUBLIC}"),
        (TEXT[:-2], 2, "line 3 of {} is not a private key of age"),
        (f"{PRIVATE[:16]} {PRIVATE[16:]}", 2, "{} is not a private key of age"),
        (PUBLIC, 2, "{} has a public key: give the private key"),
        (TEXT.replace("\n", " "), 2, "{} has no private key"),
        ("", 2, "{} has no private key"),
        ("AGE-SECRET-KEY-PQ-1QQ", 2, "post-quantum keys are not supported"),
        ("age-encryption.org/v1\n-> scrypt", 2, "is encrypted itself"),
        ("#" * (2 << 20), 2, "is too large"),
        (None, 2, "cannot read"),
    ],
    ids=[
        "wrong",
        "cut",
        "split",
        "public",
        "one line",
        "empty",
        "other kind",
        "passphrase",
        "large",
        "missing",
    ],
)
def test_a_bad_identity_gets_one_line(
    run: Run, target: Path, saved: str | None, code: int, line: str
) -> None:
    file = target.parent / "key"
    if saved is not None:
        file.write_text(saved)
    assert_not_restored(run, target, line.format(file), "--identity", file, code=code)
    ended, error = run("backup", "verify", target, "--identity", file)
    assert (ended, error.count("\n"), line.format(file) in error) == (code, 1, True)


def test_a_key_and_its_file_in_each_others_place(
    run: Run, target: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert_not_restored(run, target, "takes the name of a file", "--identity", TEXT, code=2)
    monkeypatch.setenv("WARREN_BACKUP_IDENTITY", str(IDENTITY))
    assert_not_restored(run, target, "for a file, use WARREN_BACKUP_IDENTITY_FILE", code=2)


@pytest.mark.parametrize(
    ("arguments", "line"),
    [
        (("--recipient", PRIVATE), "--recipient has a private key"),
        (("--recipients-file", IDENTITY), f"line 3 of {IDENTITY} has a private key"),
        (("--recipients-file", PRIVATE), "takes the name of a file"),
        (("--recipient", PUBLIC, "--recipient", PUBLIC[:-1]), "--recipient number 2 is not a public key"),
        (("--recipient", PUBLIC, PRIVATE), "unrecognized arguments"),
        (("--recipient", PRIVATE[15:]), "is not a public key"),
        (("--recipient", "ssh-ed25519 AAAA"), "has an SSH key that is mistyped"),
        (("--recipient", IDENTITY), "for a file, use --recipients-file"),
        (("--recipient", f"age1{'q' * 52}5cu47z"), "has a placeholder, not a key"),
        (("--recipient", ""), "--recipient is empty, so nothing was done"),
        ((), "WARREN_BACKUP_RECIPIENTS has no public key"),
        (("--recipient", PUBLIC, "--no-encryption"), "--no-encryption: leave it out"),
    ],
    ids=lambda value: "" if isinstance(value, tuple) else value[-20:],
)
def test_a_bad_recipient_gets_one_line_before_anything_is_done(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: tuple[object, ...], line: str
) -> None:
    monkeypatch.setenv("WARREN_BACKUP_RECIPIENTS", "")
    code, error = run("backup", tmp_path / "new", *NOBODY, *arguments)
    assert (code, error.count("\n"), line in error, list(tmp_path.iterdir())) == (2, 1, True, []), error


Change = Callable[[bytes, bytes], bytes]
CHANGES: dict[str, Change] = {
    "cut": lambda data, _: data[:-1],
    "cut to its header": lambda data, _: data[: data.index(b"\n--- ") + 49],
    "flipped": lambda data, _: data[:-20] + bytes([data[-20] ^ 1]) + data[-19:],
    "swapped": lambda _, other: other,
    "to another key": lambda *_: keys.encrypt(b"rows", [OTHER_PUBLIC]),
    "plain": lambda data, _: read_identities([str(IDENTITY)]).decrypt(data, ""),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_a_changed_file_is_noticed_also_if_the_manifest_has_its_checksum(
    run: Run, target: Path, change: Change
) -> None:
    manifest = newest(target)
    part, other, *_ = manifest.parts()
    data = change((target / part.name).read_bytes(), (target / other.name).read_bytes())
    (target / part.name).write_bytes(data)
    code, error = run("backup", "verify", target)
    assert (code, part.name in error) == (1, True)
    part = part.model_copy(update={"size_bytes": len(data), "sha256": hashlib.sha256(data).hexdigest()})
    groups = (manifest.groups[0].model_copy(update={"rows": (part,)}), *manifest.groups[1:])
    (target / manifest_name(manifest.id)).write_bytes(encode(manifest.model_copy(update={"groups": groups})))
    assert_not_restored(run, target, part.name, "--identity", IDENTITY)


def test_a_manifest_that_names_a_key_lists_no_plain_part(run: Run, tmp_path: Path) -> None:
    target = shutil.copytree(GOLDEN / WITHOUT_MQTT, tmp_path / "target")
    manifest = newest(target).model_copy(update={"recipients": (PUBLIC,)})
    (target / manifest_name(manifest.id)).write_bytes(encode(manifest))
    assert_not_restored(run, target, "lists files that are not encrypted as it says", "--identity", IDENTITY)


def test_keygen_writes_a_private_file_and_never_replaces_one(run: Run, tmp_path: Path) -> None:
    file = tmp_path / "backup.key"
    code, printed = run("keygen", file)
    assert (code, read_identities([str(file)]).recipients) == (0, printed.split())
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    text = file.read_text()
    assert (run("keygen", file)[0], file.read_text()) == (2, text)
    assert re.fullmatch(r"# created: \S+\n# public key: age1\w{58}\n\S{74}\n", run("keygen", "-")[1])
