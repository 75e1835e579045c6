"""`/api/cluster/disks`: the space that the stores take, and how to shrink and scrub them. It needs no quorum."""

from typing import Any

from pydantic import Field

from cluster.roster import node_name_of
from node.broker.metadata.audit.commands import Detail
from node.management.api import errors
from node.management.api.parsing.models import ExactModel, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.disks import DiskUse, ask_disks
from node.management.scrubs import Scrub, ask_scrubs


class DisksBody(ExactModel):
    names: list[str] = Field([], description="The nodes; all of them if there are none.")


class Disks(Resource, path="cluster/disks", read_tag=Tag.MONITORING):
    """The space that the nodes' stores take."""

    async def get(self, request: ApiRequest) -> list[dict[str, Any]]:
        """List their bytes. `shrink` is `idle`, `running`, `done`, or `failed` with an `error`."""
        return await ask_disks(request.node.queries, (), DiskUse())


class DisksShrink(Resource, path="cluster/disks/shrink", write_tag=Tag.ADMINISTRATOR, serves_retired=True):
    """Gives the unused space of stores back to the file system, while the nodes go on serving."""

    @takes(DisksBody)
    async def post(self, request: ApiRequest) -> list[dict[str, Any]]:
        """Begin it. Answers with the rows that `GET /api/cluster/disks` has for these nodes."""
        node, names = request.node, _named_nodes(request)
        text = f"shrink the stores of {', '.join(names)}"
        node.changes.audit_eventually(request.caller, Detail("cluster", "shrink_begun", text=text))
        return await ask_disks(node.queries, names, DiskUse(shrinks=True))


class DisksScrub(
    Resource,
    path="cluster/disks/scrub",
    read_tag=Tag.MONITORING,
    write_tag=Tag.ADMINISTRATOR,
    serves_retired=True,
):
    """Each node's latest scrub."""

    async def get(self, request: ApiRequest) -> list[dict[str, Any]]:
        """`state` is `idle`, `running`, or `failed` with an `error`."""
        return await ask_scrubs(request.node.queries, (), Scrub())

    @takes(DisksBody)
    async def post(self, request: ApiRequest) -> list[dict[str, Any]]:
        """Begin one, unless it is running."""
        node, names = request.node, _named_nodes(request)
        text = f"scrub the stores of {', '.join(names)}"
        node.changes.audit_eventually(request.caller, Detail("cluster", "scrub_begun", text=text))
        return await ask_scrubs(node.queries, names, Scrub(begins=True))


def _named_nodes(request: ApiRequest) -> list[str]:
    names = set(request.body(DisksBody).names)
    members = set(map(node_name_of, request.node.queries.processes_of().values()))
    if unknown := names - members:
        raise errors.bad_request(
            f"the cluster has no node {min(unknown)!r}: `warren nodes` lists the members"
        )
    return sorted(names or members)
