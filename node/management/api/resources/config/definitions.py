"""`/api/definitions`: export and import of the metadata, in RabbitMQ's JSON format."""

from typing import Annotated, Any, Literal

from pydantic import WithJsonSchema

from node.management.api import errors
from node.management.api.parsing.models import Flag, Model, takes
from node.management.api.protected_users import REMEDY, ForceParams, is_protected
from node.management.api.request import ApiRequest, Tag
from node.management.api.request_body import NOT_JSON_REASON
from node.management.api.resource import Resource
from node.management.api.warnings import add_warnings
from node.management.definitions.definitions import Definitions
from node.management.definitions.files import STAYS_TEXT
from node.management.definitions.importer import run_import
from node.management.definitions.plan import ImportPlan, ImportStep, Remark
from node.management.effects.lockout import Account, find_lockout
from node.system.cooperative import filter_cooperatively, map_cooperatively, yield_if_due

ADMIN = Tag.ADMINISTRATOR
MEMORY_CHARGED_SECTIONS = ("queues", "exchanges", "bindings")
"""Every node keeps these in memory. An import never modifies one, so each of their steps adds one."""
LOGGED_REMARKS_MAX = 100
"""Remarks of each kind that are logged. The response has all of them."""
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


class ImportParams(ForceParams):
    dry_run: Flag = False
    remarks: Flag = False
    links: Literal["paused"] | None = None


class AllDefinitions(Resource, path="definitions", read_tag=ADMIN, write_tag=ADMIN, is_bulk=True):
    """The definitions of the cluster."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Export them."""
        return await Definitions(request.view, request.node.actions.place_queue).export(request.node.stats)

    @takes(DefinitionsBody, query=ImportParams)
    async def post(self, request: ApiRequest) -> dict[str, Any] | None:
        """Import them. Returns 204, or 200 with the entities that were skipped (`left_out`) or have `no_effect`.

        With `dry_run=true` nothing changes, and the response also lists what would. With `links=paused`, the links
        that it adds or changes are paused. A response with a body has any `warnings`, as below `/api/dry-run`.
        With `remarks=true` it always has a body.
        """
        return await _import(request, None)


class DefinitionsOfVhost(Resource, path="definitions/{vhost}", read_tag=ADMIN, write_tag=ADMIN, is_bulk=True):
    """The definitions of a virtual host."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Export them."""
        return await Definitions(request.view, request.node.actions.place_queue).export(
            request.node.stats, request.vhost
        )

    @takes(DefinitionsBody, query=ImportParams)
    async def post(self, request: ApiRequest) -> dict[str, Any] | None:
        """Import them into this virtual host. The response is that of `POST /api/definitions`."""
        return await _import(request, request.vhost)


async def _import(request: ApiRequest, vhost: str | None) -> dict[str, Any] | None:
    await request.node.changes.catch_up()
    if not isinstance(request.content, dict):
        cause = "the file is empty" if request.content is None else "the file is not a JSON object"
        raise errors.bad_request(NOT_JSON_REASON, {"file": cause})
    # A caller with a token gets permissions only from the token.
    owner = request.caller.name if request.caller.grant is None else None
    params = request.params(ImportParams)
    definitions = Definitions(
        request.view, request.node.actions.place_queue, request.caller, pauses_links=params.links == "paused"
    )
    plan = await definitions.plan(request.content, vhost, owner, request.node.stats)
    await _leave_out_protected(request, plan)
    await _warn_of_lockout(request, plan)
    request.node.changes.check_room(plan.outcome.growth_bytes)
    if params.dry_run:
        return plan.show()
    is_growth = any(step.section.name in MEMORY_CHARGED_SECTIONS for step in plan.steps)
    await request.require(await plan.version())
    text = f"definitions: {len(plan.steps)} entities"
    refused = await run_import(
        plan,
        request.node.changes,
        request.metadata,
        request.caller,
        text=text,
        is_growth=is_growth,
        logged_max=LOGGED_REMARKS_MAX,
    )
    if refused:
        raise await _import_error(refused, plan)
    add_warnings(request, plan.outcome)
    return plan.show_remarks() if plan.left_out or plan.no_effect or params.remarks else None


async def _leave_out_protected(request: ApiRequest, plan: ImportPlan) -> None:
    def allowed(step: ImportStep) -> ImportStep | None:
        if step.section.name != "users" or not is_protected(request, step.entity["name"]):
            return step
        plan.left_out.append(
            Remark.on(step.section, step.entity, f"it is protected, and {STAYS_TEXT}: {REMEDY}")
        )
        return None

    plan.steps[:] = filter(None, await map_cooperatively(allowed, plan.steps))


async def _warn_of_lockout(request: ApiRequest, plan: ImportPlan) -> None:
    users = [
        step.entity
        for step in await filter_cooperatively(lambda step: step.section.name == "users", plan.steps)
    ]
    changed = {user["name"]: Account(user["tags"], bool(user.get("password_hash"))) for user in users}
    plan.outcome.warnings[:0] = find_lockout(request.metadata, changed) if changed else []


async def _import_error(refused: list[Remark], plan: ImportPlan) -> errors.ApiError:
    """For failures that only the cluster can detect, such as the queue limit. `fields` has all remarks."""
    fields: dict[str, str] = {}
    for each in (*refused, *plan.left_out, *plan.no_effect):
        fields[each.subject] = "; ".join(filter(None, (fields.get(each.subject), each.reason)))
        await yield_if_due()
    lines = await map_cooperatively(lambda each: f"{each.subject}: {each.reason}", refused)
    return errors.bad_request("\n".join([f"{len(refused)} entities were not imported:", *lines]), fields)
