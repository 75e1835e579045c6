"""`/api/audit`: who has changed what."""

from typing import Any, Final

from pydantic import Field

from node.broker.metadata.audit.trail import Record
from node.broker.metadata.audit.wording import sentence
from node.management.api import errors
from node.management.api.parsing.models import Count, Flag, LongCount, Model, is_number, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.audit_search import ABOVE_ALL_IDS, AuditFilter, displaced_ms_by_user, search

COUNT_MAX: Final = 1000
_EXACT_MATCH_FIELDS: Final = ("user", "vhost", "kind", "action", "name")
_RECORD_DEFAULTS: Final[Record] = {
    **dict.fromkeys(("id", "at_ms", "until_ms", "kind", "action", "vhost", "name", "text", "cause")),
    **dict.fromkeys(("user", "address", "protocol", "connection", "node", "messages", "before", "after")),
    "count": 1,
    "names": (),
    "is_temporary": False,
}


class AuditParams(Model):
    count: Count = Field(100, description=f"Items of a page, from 1 to {COUNT_MAX}.")
    cursor: str = Field("", description="`next` of the page before.")
    since_ms: LongCount = 0
    until_ms: LongCount = 0
    user: str = ""
    actor: str = Field("", description="A part of the user's name, in any case. The broker is `(broker)`.")
    vhost: str = ""
    kind: str = Field("", description="Such as queue, binding, policy or user.")
    action: str = Field("", description="Such as created, changed, deleted or purged.")
    name: str = Field("", description="The whole name. A binding has the names of both its ends.")
    text: str = Field("", description="A part of any value of a record, in any case.")
    temporary: Flag = Field(True, description="false: without exclusive, auto-delete and similar things.")


class Audit(Resource, path="audit", read_tag=Tag.ADMINISTRATOR):
    """The audit trail of the cluster."""

    @takes(query=AuditParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """List the changes, newest first. Returns `items`, and the cursor `next`; a page before the last may be empty.

        `is_complete` is false if older records are out of reach.
        `displaced` lists each `user` whose records up to `until_ms` have made room for newer ones.
        """
        params, view = request.params(AuditParams), request.view
        if not 1 <= params.count <= COUNT_MAX:
            raise errors.bad_request(f"count must be from 1 to {COUNT_MAX}")
        if params.cursor and not is_number(params.cursor, 20):
            raise errors.bad_request("cursor must be `next` of an earlier answer")
        wanted = AuditFilter(
            {field: value for field in _EXACT_MATCH_FIELDS if (value := getattr(params, field))},
            params.text.lower(),
            max(params.since_ms, view.cluster_ms() - view.options.audit_age_s_max * 1000),
            params.until_ms or ABOVE_ALL_IDS,
            params.temporary,
            params.actor.lower(),
        )
        found = await search(request.node.stats, wanted, int(params.cursor or ABOVE_ALL_IDS), params.count)
        return {
            "items": [
                _RECORD_DEFAULTS | each | {"id": str(each["id"]), "text": sentence(each)}
                for each in found.records
            ],
            "next": str(found.next_id) if found.next_id else None,
            "is_complete": found.is_complete,
            "displaced": [
                {"user": user or None, "until_ms": until_ms}
                for user, until_ms in sorted(displaced_ms_by_user(view, wanted).items())
            ],
        }
