"""`/api/cluster/upgrade`: how far an upgrade has come, and how to finish one that is held open."""

from dataclasses import asdict
from typing import Any

from node.broker.metadata.audit.commands import Detail
from node.management.api import errors
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.upgrade import finish_upgrade


class Upgrade(Resource, path="cluster/upgrade", read_tag=Tag.MONITORING):
    """The upgrade from the last release."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """`state` is `held`, `waiting` for the nodes in `older` and `down`, or `finished`. `cures` wait for its end."""
        return asdict(request.view.cluster.upgrade())


class UpgradeFinish(Resource, path="cluster/upgrade/finish", write_tag=Tag.ADMINISTRATOR):
    """Ends an upgrade that is held open. No node can go back to the last release afterwards."""

    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Answers as `GET /api/cluster/upgrade` does, or with 400 while a node is down or runs the last release."""
        node, cluster = request.node, request.view.cluster
        upgrade = cluster.upgrade()
        if upgrade.obstacle:
            raise errors.bad_request(upgrade.obstacle)
        if upgrade.state != "finished":
            await node.changes.confirm_permissions(request.caller)
            detail = Detail("cluster", "upgrade_finish_begun", text="finish the upgrade")
            await node.changes.record(request.caller, detail)
            await finish_upgrade(cluster, node.queries)
        return asdict(cluster.upgrade())
