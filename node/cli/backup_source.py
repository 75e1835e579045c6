"""A running cluster as the source of a backup, through the HTTP API of any node."""

import contextlib
import http.client
import time
from collections.abc import Iterable, Iterator, Mapping

from cluster.backup.stream import BackupFailed, Header, Position, Record, read_records
from node.backup.errors import BackupError, Dropped
from node.backup.manifest import Group, Manifest
from node.backup.progress import Progress
from node.cli.api_client import ApiClient
from node.cli.http_client import RequestError

LONG_WAIT_S = 10.0
"""A stream that was not read for so long may have ended for that reason. Proxies commonly wait for 30 or 60 s."""


class ApiSource:
    def __init__(self, api: ApiClient, progress: Progress) -> None:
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
                has_waited |= time.monotonic() - handed_at >= LONG_WAIT_S
        except (BackupFailed, OSError, http.client.HTTPException) as error:
            reason = "the connection has ended" if isinstance(error, http.client.IncompleteRead) else error
            kind = Dropped if has_waited else BackupError
            raise kind(f"the backup from {self._api.target.where} broke off: {reason}") from error

    def record(self, manifest: Manifest) -> None:
        try:
            self._api.put("backup", "last", body={"lineage": manifest.lineage, "time_ms": manifest.time_ms})
        except RequestError as error:
            self._progress.note(f"the backup is complete, but the cluster has not recorded its time: {error}")
