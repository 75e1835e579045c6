"""`/api/definitions`: all that was declared and set up, as one JSON object that RabbitMQ reads and writes, too."""

from typing import Any

from node.admin.api import refusals
from node.admin.api.call import Call, Tag
from node.admin.api.described import FLAG, OBJECTS, takes
from node.admin.api.resource import Resource
from node.broker.version import Behaviour
from node.definitions.definitions import Definitions
from node.definitions.importing import carry_out
from node.definitions.section import WrongDefinitions
from node.errors import ResourceError
from node.pace import drop

ONLY = Tag.ADMINISTRATOR
GROWING = ("queues", "exchanges", "bindings")
"""Every node keeps all of these in memory. An import never changes one, so each of their steps adds one."""
DRY_RUN = {"dry_run": FLAG}
SECTIONS = dict.fromkeys(
    [
        "vhosts", "users", "permissions", "topic_permissions", "policies",
        "exchanges", "queues", "bindings", "parameters", "global_parameters",
    ],
    OBJECTS,
)  # fmt: skip


class AllDefinitions(Resource, path="definitions", sees=ONLY, changes=ONLY, is_bulk=True):
    """The definitions of the cluster."""

    async def get(self, call: Call) -> dict[str, Any]:
        """Export."""
        return await Definitions(call.node.core).export()

    @takes(optional=SECTIONS, query=DRY_RUN, is_body_needed=True)
    async def post(self, call: Call) -> dict[str, Any] | None:
        """Import. With `dry_run=true` nothing changes, and the answer says what would."""
        return await _import(call, None)


class DefinitionsOfVhost(Resource, path="definitions/{vhost}", sees=ONLY, changes=ONLY, is_bulk=True):
    """The definitions of a virtual host."""

    async def get(self, call: Call) -> dict[str, Any]:
        """Export."""
        return await Definitions(call.node.core).export(call.vhost)

    @takes(optional=SECTIONS, query=DRY_RUN, is_body_needed=True)
    async def post(self, call: Call) -> dict[str, Any] | None:
        """Import into this virtual host, as above."""
        return await _import(call, call.vhost)


async def _import(call: Call, vhost: str | None) -> dict[str, Any] | None:
    await call.require(Behaviour.WEIGHED)
    await call.node.changes.catch_up()
    if not isinstance(call.content, dict):
        raise refusals.bad_request("failed_to_parse_json")
    try:
        plan = await Definitions(call.node.core).plan(call.content, vhost)
    except WrongDefinitions as error:
        raise refusals.bad_request(str(error)) from None
    if call.asks_for("dry_run"):
        return plan.show()
    if call.node.core.frontend.is_low_on_memory and any(step.section.name in GROWING for step in plan.steps):
        raise ResourceError("low on memory: no new queues, exchanges or bindings until the memory alarm ends")
    text = f"definitions: {len(plan.steps)} things"
    refused = await carry_out(plan, lambda wanted: call.node.changes.change_all(call.caller, text, wanted))
    for things in (plan.steps, *call.content.values()):
        if isinstance(things, list):
            await drop(things)
    if refused:
        raise refusals.bad_request(f"{len(refused)} things are not imported, the first: {refused[0].reason}")
    return None
