"""What `warren backup` and its subcommands do and print."""

import argparse
import contextlib
import http.client
import signal
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from cluster.backup.stream import BackupFailed, Header, Position, Record, read_records
from node.backup.catalog import LATEST, Catalog, delete_backup
from node.backup.errors import ArchivedFile, BackupError, DamagedBackup, StreamDropped
from node.backup.keys import Identities, name_of
from node.backup.manifest import Group, Manifest, NewerFormat
from node.backup.progress import ProgressReporter
from node.backup.take import take_backup
from node.backup.targets.address import open_target
from node.backup.targets.target import Target
from node.cli.api_client import ApiClient
from node.cli.backup_keys import read_identities, read_recipients, write_new_identity
from node.cli.http_client import RequestError
from node.cli.output import format_count, print_line, print_note, show_json, show_list
from node.cli.progress_line import ProgressLine
from node.fatal_errors import ConfigError
from node.units import format_size
lazy from node.backup.verify import verify, verify_files  # taking a backup needs no broker

COLUMNS = {
    "ID": "id",
    "CLUSTER": "cluster_name",
    "KIND": "kind",
    "MESSAGES": "messages",
    "SIZE": "size",
    "ADDED": "added",
    "ERROR": "error",
    "KEYS": "keys",
}
SHOWN_KEY_CHARACTERS = 12
"""The table shows so much of each public key."""
SHOWN_FOLDERS_MAX = 4
STREAM_IDLE_SUSPECT_S = 10.0
"""A stream that was not read for so long may have ended for that reason. Proxies commonly wait for 30 or 60 s."""


def _create(options: argparse.Namespace) -> None:
    started = time.monotonic()
    recipients = _recipients(options)
    target = open_target_with_notes(options.target)
    # A scheduler ends a job with SIGTERM. As after Ctrl-C, the unfinished files and the lock are then deleted.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with ProgressLine() as progress:
        source = ApiSource(ApiClient(options.url), progress)
        manifest = take_backup(
            source, target, progress, is_full=options.full, keep=options.keep, recipients=recipients
        )
    warn_of_lost_entries(manifest)
    encryption = f"; encrypted to {', '.join(map(name_of, recipients))}" if recipients else ""
    print_line(
        f"backup {manifest.id}: {_kind(manifest)}, {format_count(manifest.messages, 'message')}; "
        f"wrote {format_size(manifest.added_bytes)} of "
        f"{format_size(manifest.size_bytes)} to {target} in {time.monotonic() - started:.1f} s; "
        f"publishers waited {manifest.pause_ms} ms{encryption}"
    )


def _recipients(options: argparse.Namespace) -> tuple[str, ...] | None:
    """As `take_backup` wants them."""
    if not options.no_encryption:
        return read_recipients(options.recipient, options.recipients_file) or None
    if options.recipient or options.recipients_file:
        raise ConfigError("--no-encryption: leave it out, or leave out the public keys")
    return ()


def _list(options: argparse.Namespace) -> None:
    catalog = Catalog(open_target_with_notes(options.target))
    catalog.require_plausible_target()
    items = [_backup_row(catalog, backup_id) for backup_id in catalog.ids]
    warn_of_unfinished(catalog)
    if options.json:
        show_json(items)
        return
    for item in items:
        item["keys"] = ",".join(name_of(key)[:SHOWN_KEY_CHARACTERS] for key in item.get("recipients", ()))
        if item["error"] is None:
            item |= {"size": format_size(item["size_bytes"]), "added": format_size(item["added_bytes"])}
    show_list(items, COLUMNS, of=f"backups in {catalog.target}")


def _backup_row(catalog: Catalog, backup_id: str) -> dict[str, Any]:
    try:
        manifest = catalog.manifest(backup_id)
    except (DamagedBackup, ArchivedFile, NewerFormat) as error:
        return {"id": backup_id, "error": str(error)}
    return {
        "id": backup_id,
        "taken_at": manifest.taken_at,
        "cluster_name": manifest.cluster_name,
        "lineage": manifest.lineage,
        "kind": _kind(manifest),
        "shards": len(manifest.groups) - 1,
        "messages": manifest.messages,
        "size_bytes": manifest.size_bytes,
        "added_bytes": manifest.added_bytes,
        "pause_ms": manifest.pause_ms,
        "written_by": manifest.written_by,
        "recipients": manifest.recipients,
        "error": _listed_flaw(catalog, manifest),
    }


def _listed_flaw(catalog: Catalog, manifest: Manifest) -> str | None:
    """What the listing of the target shows to be wrong with a backup."""
    names = [part.name for part in manifest.parts()]
    if missing := next((name for name in names if name not in catalog.files), None):
        return f"{missing} is missing"
    archived = next((name for name in names if catalog.files[name].archive), None)
    return archived and f"{archived} is archived"


def _verify(options: argparse.Namespace) -> None:
    identities = read_identities(options.identity)
    catalog = Catalog(open_target_with_notes(options.target))
    chosen = catalog.choose(options.backup or LATEST)
    if not options.backup and (doubt := describe_ambiguous_latest(catalog)):
        print_note(doubt)
    warn_of_unfinished(catalog)
    intact: set[str] = set()
    failures = []
    for backup_id in [chosen] if options.backup else reversed(catalog.ids):
        try:
            with ProgressLine() as progress:
                manifest = catalog.manifest(backup_id)
                if backup_id == chosen and (identities.recipients or not manifest.recipients):
                    result = f"can be restored: {verify(catalog.target, manifest, progress, identities)}"
                    result += describe_decryption(manifest, identities)
                else:
                    verify_files(catalog.target, manifest, progress, intact)
                    result = f"all checksums match{_describe_undecrypted(manifest, identities)}"
        except DamagedBackup as error:
            failures.append(describe_damage(catalog, backup_id, error))
        except ArchivedFile as error:
            if backup_id == chosen:
                failures.append(describe_archived(catalog, backup_id, error))
            else:
                print_note(f"backup {backup_id} is not verified: {error}")
        else:
            intact.update(part.name for part in manifest.parts())
            warn_of_lost_entries(manifest)
            print_line(f"backup {backup_id}: {result}")
    if failures:
        for failure in failures[:-1]:
            print_note(failure)
        raise BackupError(failures[-1])


def describe_decryption(manifest: Manifest, identities: Identities) -> str:
    """The end of the line about a backup that was read. Who gives a key expects that the backup needs it."""
    if recipient := identities.matching(manifest.recipients):
        return f"; decrypted with the private key of {name_of(recipient)}"
    return "; it is not encrypted" if identities.recipients else ""


def _describe_undecrypted(manifest: Manifest, identities: Identities) -> str:
    """The end of the line about a backup of which only the checksums were compared."""
    if not manifest.recipients:
        return describe_decryption(manifest, identities)
    if identities.matching(manifest.recipients):
        return "; not decrypted, which --backup would do"
    names = " or ".join(map(name_of, manifest.recipients))
    return f"; not decrypted, which needs --identity with the private key of {names}"


def _delete(options: argparse.Namespace) -> None:
    print_line(f"deleted backup {delete_backup(open_target_with_notes(options.target), options.backup)}")


def _keygen(options: argparse.Namespace) -> None:
    write_new_identity(options.file)


ACTIONS = {"create": _create, "list": _list, "verify": _verify, "delete": _delete, "keygen": _keygen}


def open_target_with_notes(address: str) -> Target:
    return open_target(address, ProgressLine().note)


def choose_manifest(catalog: Catalog, wanted: str | None) -> Manifest:
    """That of the backup which `--backup` names, or of the newest unless that is in doubt. Raises BackupError."""
    backup_id = catalog.choose(wanted or LATEST)
    warn_of_unfinished(catalog)
    with explain_unreadable(catalog, backup_id):
        manifest = catalog.manifest(backup_id)
    if backup_id != wanted and (doubt := describe_ambiguous_latest(catalog)):
        raise BackupError(doubt)
    return manifest


@contextlib.contextmanager
def explain_unreadable(catalog: Catalog, backup_id: str) -> Iterator[None]:
    """Turns an error about one file into a line about the backup, which says what to do."""
    try:
        yield
    except DamagedBackup as error:
        advice = "; choose another one with --backup" if len(catalog.ids) > 1 else ""
        raise BackupError(describe_damage(catalog, backup_id, error) + advice) from error
    except ArchivedFile as error:
        raise BackupError(describe_archived(catalog, backup_id, error)) from error


def describe_ambiguous_latest(catalog: Catalog) -> str:
    """Empty if the newest backup is the one to restore."""
    choices = [
        f"{each.id} (cluster {each.cluster_name}, id {each.cluster_id[:8]}, {format_count(each.messages, 'message')})"
        for each in catalog.rivals()
    ]
    if not choices:
        return ""
    return (
        f"{catalog.target} has backups of more than one cluster, or of one that went back to older data, so a restore "
        f"needs --backup ID (in the chart: restore.backup). The newest of each: {'; '.join(choices)}"
    )


def describe_damage(catalog: Catalog, backup_id: str, error: DamagedBackup) -> str:
    return f"backup {backup_id} in {catalog.target} is damaged: {error}"


def describe_archived(catalog: Catalog, backup_id: str, error: ArchivedFile) -> str:
    """A retrieval takes hours, so the line tells of all files that need one, and not only of the first."""
    try:
        names = [part.name for part in catalog.manifest(backup_id).parts() if catalog.is_archived(part.name)]
    except ArchivedFile:
        cause = f"{error}, and so may be the files that it lists"
    else:
        folders = sorted({f"{name.rpartition('/')[0]}/" for name in names})
        where = ", ".join(folders) if len(folders) <= SHOWN_FOLDERS_MAX else f"{folders[0]} to {folders[-1]}"
        cause = f"the store has archived {len(names)} of its files, in {where}" if names else str(error)
    return (
        f"backup {backup_id} in {catalog.target} cannot be read: {cause}. Retrieve them with S3's RestoreObject, "
        "wait until that has ended, which can take hours, and try again"
    )


def warn_of_unfinished(catalog: Catalog) -> None:
    for backup_id in catalog.unfinished:
        print_note(f"backup {backup_id} does not count: it is still being taken, or was interrupted")


def warn_of_lost_entries(manifest: Manifest) -> None:
    if lost := sum(len(group.lost) for group in manifest.groups):
        print_note(
            f"backup {manifest.id} lacks the messages of {lost} log entries, which the cluster had lost"
        )


def _kind(manifest: Manifest) -> str:
    return "incremental" if manifest.is_incremental else "full"


class ApiSource:
    """A running cluster as the source of a backup, through the HTTP API of any node."""

    def __init__(self, api: ApiClient, progress: ProgressReporter) -> None:
        self._api = api
        self._progress = progress

    def require_access(self) -> None:
        user = self._api.get("whoami")
        if "administrator" not in user["tags"]:
            raise BackupError(f"a backup needs an administrator, and the user {user['name']!r} is none")

    @contextlib.contextmanager
    def cut(self, previous: Manifest | Header | None, since: Mapping[int, int]) -> Iterator[Iterator[Record]]:
        body: dict[str, object] = {}
        if previous:
            groups: Iterable[Group | Position] = previous.groups
            cuts = {
                gid: (each.index, each.incarnation) for gid, each in enumerate(groups) if each.incarnation
            }
            body = {"lineage": previous.lineage, "time_ms": previous.time_ms, "since": since, "cuts": cuts}
        with self._api.stream("backup", body=body) as response:
            yield self._records(response)

    def _records(self, response: http.client.HTTPResponse) -> Iterator[Record]:
        has_waited = False
        try:
            for record in read_records(response.read):
                handed_at = time.monotonic()
                yield record
                has_waited |= time.monotonic() - handed_at >= STREAM_IDLE_SUSPECT_S
        except (BackupFailed, OSError, http.client.HTTPException) as error:
            reason = "the connection has ended" if isinstance(error, http.client.IncompleteRead) else error
            kind = StreamDropped if has_waited else BackupError
            raise kind(f"the backup from {self._api.target.where} broke off: {reason}") from error

    def record(self, manifest: Manifest) -> None:
        try:
            self._api.put("backup", "last", body={"lineage": manifest.lineage, "time_ms": manifest.time_ms})
        except RequestError as error:
            self._progress.note(f"the backup is complete, but the cluster has not recorded its time: {error}")
