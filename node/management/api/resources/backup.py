"""`/api/backup`: a consistent copy of all messages and definitions, as `warren backup` reads it."""

from typing import Any

from pydantic import Field

from cluster.backup.manager import STALLED_MS_MAX
from cluster.backup.merge import BaseBackup
from cluster.cluster_time import SKEW_TOLERANCE_MS
from node.broker.metadata.ancestors import ancestors_of
from node.broker.metadata.audit.commands import Detail
from node.broker.metadata.last_backup import last_backup_ms, set_last_backup
from node.management.api import errors
from node.management.api.parsing.models import Count, Model, Object, is_number, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.responses.byte_stream import ByteStream

ADMINISTRATOR = Tag.ADMINISTRATOR


class BackupBody(Model):
    lineage: str = Field("", description="For an increment: from the header of the previous backup.")
    time_ms: Count = Field(0, description="For an increment: from the same header.")
    since: Object = Field(
        default_factory=dict,
        description="For an increment: by group, the index up to which entries are not sent.",
    )
    cuts: dict[str, list[Count]] = Field(
        default_factory=dict,
        description="For an increment: by group, the index and the incarnation in the same header.",
    )


class CompletedBody(Model):
    lineage: str = Field(description="From the header of the backup.")
    time_ms: Count = Field(description="From the same header.")


class Backup(Resource, path="backup", write_tag=ADMINISTRATOR, serves_retired=True):
    """A backup of the whole cluster."""

    @takes(BackupBody)
    async def post(self, request: ApiRequest) -> ByteStream:
        """Take a consistent cut over all groups, and stream it. The format is internal: use `warren backup`.

        A node serves one backup at a time, and answers a second one with 409.
        """
        base = _incremental_base(request.body(BackupBody))

        def on_cut(text: str) -> None:
            request.node.changes.audit_eventually(request.caller, Detail("backup", "taken", text=text))

        frames = request.node.backups.stream(
            request.caller.name, base, ancestors_of(request.metadata), on_cut
        )
        return ByteStream(await anext(frames), frames, STALLED_MS_MAX / 1000)


class LastBackup(
    Resource, path="backup/last", read_tag=Tag.MONITORING, write_tag=ADMINISTRATOR, serves_retired=True
):
    """The newest complete backup."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get `time_ms`, the time of its cut; null if there was none."""
        return {"time_ms": last_backup_ms(request.metadata)}

    @takes(CompletedBody)
    async def put(self, request: ApiRequest) -> None:
        """Record that a backup is complete and stored. A newer one stays on record."""
        body = request.body(CompletedBody)
        if body.lineage.partition("/")[0] != request.node.backups.cluster_id:
            raise errors.bad_request("this backup is of another cluster")
        now_ms = max(map(request.view.log_time, request.view.cluster.replicas)) + SKEW_TOLERANCE_MS
        time_ms = min(body.time_ms, now_ms)
        if not time_ms <= (last_backup_ms(request.metadata) or 0) <= now_ms:
            await request.change(
                "a backup is complete", lambda request_id: set_last_backup(request_id, time_ms)
            )


def _incremental_base(body: BackupBody) -> BaseBackup | None:
    if not all(is_number(group) and type(index) is int and index >= 0 for group, index in body.since.items()):
        raise errors.bad_request("since must be an object of group numbers and log indexes")
    if not all(is_number(group) and len(cut) == 2 for group, cut in body.cuts.items()):
        raise errors.bad_request(
            "cuts must be an object of group numbers, each with an index and an incarnation"
        )
    indexes = {int(group): index for group, index in body.since.items()}
    cuts = {int(group): (cut[0], cut[1]) for group, cut in body.cuts.items()}
    return BaseBackup(body.lineage, body.time_ms, indexes, cuts) if indexes else None
