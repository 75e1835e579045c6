"""`/api/definitions`: all that was declared and set up, as one JSON object that RabbitMQ reads and writes, too."""

from typing import Annotated, Any

from pydantic import WithJsonSchema

from node.broker.version import Behaviour
from node.errors import ResourceError
from node.management.api import errors
from node.management.api.parsing.models import Flag, Model, takes
from node.management.api.parsing.request_body import NOT_JSON
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.definitions.definitions import Definitions
from node.management.definitions.importer import run_import
from node.management.definitions.plan import ImportPlan, Remark
from node.management.definitions.section import InvalidDefinitions
from node.system.cooperative import clear_cooperatively

ONLY = Tag.ADMINISTRATOR
GROWING = ("queues", "exchanges", "bindings")
"""Every node keeps all of these in memory. An import never changes one, so each of their steps adds one."""
LOGGED_MAX = 100
"""Remarks of each kind that the log names. The answer has all of them."""
Section = Annotated[Any, WithJsonSchema({"type": "array", "items": {"type": "object"}})]


class DefinitionsBody(Model):
    """Only names the sections: the importer validates them, cooperatively, as it does for a file."""

    may_be_empty = False
    vhosts: Section = None
    users: Section = None
    permissions: Section = None
    topic_permissions: Section = None
    policies: Section = None
    exchanges: Section = None
    queues: Section = None
    bindings: Section = None
    parameters: Section = None
    global_parameters: Section = None


class ImportParams(Model):
    dry_run: Flag = False


class AllDefinitions(Resource, path="definitions", sees=ONLY, changes=ONLY, is_bulk=True):
    """The definitions of the cluster."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """Export."""
        return await Definitions(call.node.core).export()

    @takes(DefinitionsBody, query=ImportParams)
    async def post(self, call: ApiRequest) -> dict[str, Any] | None:
        """Import. The answer is 204, or 200 with what is `left_out` or has `no_effect`.

        With `dry_run=true` nothing changes, and the answer also says what would.
        """
        return await _import(call, None)


class DefinitionsOfVhost(Resource, path="definitions/{vhost}", sees=ONLY, changes=ONLY, is_bulk=True):
    """The definitions of a virtual host."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """Export."""
        return await Definitions(call.node.core).export(call.vhost)

    @takes(DefinitionsBody, query=ImportParams)
    async def post(self, call: ApiRequest) -> dict[str, Any] | None:
        """Import into this virtual host, as above."""
        return await _import(call, call.vhost)


async def _import(call: ApiRequest, vhost: str | None) -> dict[str, Any] | None:
    await call.require(Behaviour.RELEASE_0_3)
    await call.node.changes.catch_up()
    if not isinstance(call.content, dict):
        cause = "the file is empty" if call.content is None else "the file is not a JSON object"
        raise errors.bad_request(NOT_JSON, {"file": cause})
    owner = call.caller.name if call.caller.grant is None else None  # else only the token gives permissions
    try:
        plan = await Definitions(call.node.core).plan(call.content, vhost, owner)
    except InvalidDefinitions as error:
        raise errors.bad_request(str(error)) from None
    if call.params(ImportParams).dry_run:
        return plan.show()
    if call.node.core.frontend.is_low_on_memory and any(step.section.name in GROWING for step in plan.steps):
        raise ResourceError("low on memory: no new queues, exchanges or bindings until the memory alarm ends")
    await call.require(await plan.version())
    text = f"definitions: {len(plan.steps)} things"
    refused = await run_import(
        plan, lambda wanted: call.node.changes.change_all(call.caller, text, wanted), LOGGED_MAX
    )
    for things in (plan.steps, *call.content.values()):
        if isinstance(things, list):
            await clear_cooperatively(things)
    if refused:
        raise _refusal(refused, plan)
    return plan.show_remarks() if plan.left_out or plan.no_effect else None


def _refusal(refused: list[Remark], plan: ImportPlan) -> errors.ApiError:
    """For what only the cluster can judge, such as the limit of queues. The fields have all remarks."""
    fields: dict[str, str] = {}
    for each in (*refused, *plan.left_out, *plan.no_effect):
        fields[each.subject] = "; ".join(filter(None, (fields.get(each.subject), each.reason)))
    lines = [f"{each.subject}: {each.reason}" for each in refused]
    return errors.bad_request("\n".join([f"{len(refused)} things are not imported:", *lines]), fields)
