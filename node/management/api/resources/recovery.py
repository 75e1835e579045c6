"""Recovery from the loss of a majority. These resources need no quorum."""

import logging
from typing import Any

from node.broker.metadata.audit.commands import Detail
from node.management import recovery
from node.management.api.parsing.models import Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource

logger = logging.getLogger(__name__)


class LostBody(Model):
    lost: list[str]


class RecoveryBody(LostBody):
    plan: str


class RecoveryPlan(
    Resource, path="cluster/recovery/plan", write_tag=Tag.ADMINISTRATOR, is_long=True, serves_retired=True
):
    """The plan for going on without nodes that are lost for good, or entries that no node can read."""

    @takes(LostBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Make the plan, and change nothing. 400 with the reason if a recovery is not possible or not needed."""
        lost, queries = request.body(LostBody).lost, request.node.queries
        plan = await recovery.run(request.node.actions.plan_recovery(lost), queries)
        reported = await queries.ask_all(recovery.QueuesInGroups(list(plan.losses)))
        return recovery.describe_plan(request.view, plan, reported.rows)


class Recovery(
    Resource,
    path="cluster/recovery",
    read_tag=Tag.ADMINISTRATOR,
    write_tag=Tag.ADMINISTRATOR,
    is_long=True,
    serves_retired=True,
):
    """Recovery from the loss of a majority."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """The groups that each node does not serve yet, and what the last recovery may have lost."""
        reported = await request.node.queries.ask_all(recovery.RecoveryProgress())
        return recovery.describe_progress(request.view, reported.rows)

    @takes(RecoveryBody)
    async def post(self, request: ApiRequest) -> None:
        """Carry out the plan with the id `plan`. Confirmed messages may be lost. 400 if the plan is out of date."""
        body, node = request.body(RecoveryBody), request.node
        plan = await recovery.run(node.actions.recover(body.lost, body.plan), node.queries)
        text = "recover the cluster without " + (
            f"the nodes {body.lost}" if body.lost else "its damaged entries"
        )
        request.node.changes.audit_eventually(request.caller, Detail("cluster", "recovered", text=text))
        for group, source, (_, index), _, loss in plan.restarts:
            logger.warning(
                "user %r has recovered group %d without %s: it goes on from entry %d of %s (possible loss: %s)",
                *(request.caller.name, group, list(plan.lost), index, node.view.names[source], loss),
            )
