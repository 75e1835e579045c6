"""`/api/cluster/disks`: the space that the stores take, and how to give the unused part back. It needs no quorum."""

from typing import Any

from pydantic import Field

from cluster.roster import node_name_of
from node.broker.metadata.audit.commands import Detail
from node.broker.version import Behaviour
from node.management.api import errors
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.disks import DiskUse, ask_disks


class ShrinkBody(Model):
    names: list[str] = Field([], description="The nodes; all of them if there are none.")


class Disks(Resource, path="cluster/disks", read_tag=Tag.MONITORING):
    """The space that the nodes' stores take."""

    async def get(self, request: ApiRequest) -> list[dict[str, Any]]:
        """List their bytes. `shrink` is `idle`, `running`, `done`, or `failed` with an `error`."""
        return await ask_disks(request.node.queries, request.node.names, (), DiskUse())


class DisksShrink(Resource, path="cluster/disks/shrink", write_tag=Tag.ADMINISTRATOR, serves_retired=True):
    """Gives the unused space of stores back to the file system, while the nodes go on serving."""

    @takes(ShrinkBody)
    async def post(self, request: ApiRequest) -> list[dict[str, Any]]:
        """Begin it. Answers with the rows that `GET /api/cluster/disks` has for these nodes."""
        node, names = request.node, set(request.body(ShrinkBody).names)
        members = set(map(node_name_of, node.names.values()))
        if unknown := names - members:
            raise errors.bad_request(
                f"the cluster has no node {min(unknown)!r}: `warren nodes` lists the members"
            )
        await request.require(
            Behaviour.RELEASE_1_1
        )  # release 1.0 would count the holes as space that it owns
        text = f"shrink the stores of {', '.join(sorted(names or members))}"
        node.changes.record_eventually(request.caller, Detail("cluster", "shrink_begun", text=text))
        return await ask_disks(node.queries, node.names, names, DiskUse(shrinks=True))
