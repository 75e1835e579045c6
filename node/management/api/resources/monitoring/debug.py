"""`/api/debug`: the files of a debug bundle, without secrets and messages."""

from typing import Any

from node.management.api import errors
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.bundle.files import cluster_files, process_files


class DebugNodes(Resource, path="debug/nodes", read_tag=Tag.ADMINISTRATOR):
    """The parts of a debug bundle."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the `names` of all processes of all nodes, including those that are down."""
        return {"names": sorted(each.name for each in request.view.cluster.roster.members.values())}


class DebugNode(Resource, path="debug/nodes/{node}", read_tag=Tag.ADMINISTRATOR, is_long=True):
    """What a debug bundle has of one process."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its `files` by name, and what is `missing`. Their contents may change with any release."""
        members = {each.name: each.id for each in request.view.cluster.roster.members.values()}
        if request["node"] not in members:
            raise errors.not_found()
        part = await process_files(request.node, members[request["node"]])
        return {"files": part.files, "missing": part.missing}


class DebugCluster(Resource, path="debug/cluster", read_tag=Tag.ADMINISTRATOR, is_long=True):
    """What a debug bundle has of the whole cluster."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its `files` by name, and what is `missing`. Their contents may change with any release."""
        part = await cluster_files(request)
        return {"files": part.files, "missing": part.missing}
