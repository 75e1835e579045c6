"""`/api/vhosts`: virtual hosts."""

from collections.abc import Sequence
from typing import Annotated, Any

from pydantic import BeforeValidator

from node.broker.metadata import changes
from node.broker.metadata.records import VhostMetadata
from node.broker.version import Behaviour
from node.limits import DESCRIPTION_SIZE_MAX
from node.management.api import errors
from node.management.api.parsing.models import Flag, Model, Tags, check_unicode, takes
from node.management.api.rate_details import SampleRange, show_lengths
from node.management.api.request import ApiRequest, ManagedNode, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.topology.queues import RANGES, count_vhost, lengths_keys
from node.management.api.responses.pagination import Listing
from node.management.stats.cluster import ClusterTraffic
from node.management.stats.message_stats import message_stats
from node.system.cooperative import yield_if_due

PROTECTION = "protected_from_deletion"
"""The global parameter `protected_from_deletion:NAME` protects a virtual host. So it moves with the definitions."""


_NULL_AS_EMPTY = BeforeValidator(lambda value: "" if value is None else value)


class VhostBody(Model):
    """An omitted field keeps its value; null clears it."""

    description: Annotated[str | None, _NULL_AS_EMPTY] = None
    tags: Annotated[Tags | None, _NULL_AS_EMPTY] = None
    tracing: Flag = False


class Vhosts(Resource, path="vhosts"):
    """The virtual hosts that the caller may enter; all of them for monitoring."""

    @takes(ranges=RANGES)
    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        sees_all = call.has_tag(Tag.MONITORING)
        names = [name for name in call.node.core.metadata.vhosts.names() if sees_all or call.may_enter(name)]
        return Listing(await _with_samples(call, names))


class OneVhost(Resource, path="vhosts/{vhost}", sees=Tag.ADMINISTRATOR, changes=Tag.ADMINISTRATOR):
    """One virtual host."""

    @takes(ranges=RANGES)
    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the list."""
        return (await _with_samples(call, [call.vhost]))[0]

    @takes(VhostBody)
    async def put(self, call: ApiRequest) -> Created | None:
        """Make it, or change its description and tags. Who makes it gets all permissions there."""
        name, user = call["vhost"], call.caller.name
        body = call.body(VhostBody)
        if body.tracing:
            raise errors.bad_request("tracing must be false: Warren cannot trace messages")
        metadata = call.node.core.metadata
        is_new = name not in metadata.vhosts.names()
        before = metadata.vhosts.metadata(name)
        description = before.description if body.description is None else body.description
        tags = before.tags if body.tags is None else body.tags
        if description != before.description and len(description) > DESCRIPTION_SIZE_MAX:
            raise errors.bad_request(f"description has more than {DESCRIPTION_SIZE_MAX} characters")
        check_unicode("description", description)
        notes = VhostMetadata(description, tags)
        if notes != before:
            await call.require(Behaviour.RELEASE_0_3)
        if is_new:
            await call.change(
                f"vhost {name!r}: added", lambda request_id: changes.add_vhost(request_id, name)
            )
            if call.caller.grant is None:  # else only the token says what the caller may do
                await call.change(
                    f"vhost {name!r}: all permissions for user {user!r}",
                    lambda request_id: changes.set_permissions(request_id, user, name, ".*", ".*", ".*"),
                )
        if notes != before:
            await call.change(
                f"vhost {name!r}: {notes}",
                lambda request_id: changes.set_vhost_metadata(request_id, name, notes),
            )
        return Created() if is_new else None

    async def delete(self, call: ApiRequest) -> None:
        """Delete it with all that is in it, and close its connections."""
        name = call.vhost
        if _is_protected(call.node, name):
            raise errors.ApiError(412, "precondition_failed", f"vhost {name!r} is protected from deletion")
        await call.change(
            f"vhost {name!r}: deleted", lambda request_id: changes.delete_vhost(request_id, name)
        )


class VhostProtection(Resource, path="vhosts/{vhost}/deletion/protection", changes=Tag.ADMINISTRATOR):
    """Whether a virtual host can be deleted."""

    async def post(self, call: ApiRequest) -> None:
        """Protect it: nobody can delete it until the protection is lifted."""
        await call.require(Behaviour.RELEASE_0_3)
        vhost = call.vhost
        await call.change(
            f"vhost {vhost!r}: protected from deletion",
            lambda request_id: changes.set_parameter(request_id, "", "", _protection_of(vhost), value=True),
        )

    async def delete(self, call: ApiRequest) -> None:
        """Lift the protection. If there is none, nothing changes."""
        vhost = call.vhost
        if _is_protected(call.node, vhost):
            await call.change(
                f"vhost {vhost!r}: no longer protected from deletion",
                lambda request_id: changes.clear_parameter(request_id, "", "", _protection_of(vhost)),
            )


async def _with_samples(call: ApiRequest, names: Sequence[str]) -> list[dict[str, Any]]:
    lengths, counters = SampleRange(call, "lengths"), SampleRange(call, "msg_rates")
    await lengths.load(lengths_keys(names), rows=len(names))
    await counters.load([("vhost", name) for name in names], rows=len(names))
    traffic = await call.node.stats.traffic([])
    rows = []
    for name in names:
        shown = await show_vhost(call.node, name, traffic)
        counters.add_to(shown["message_stats"], [("vhost", name)])
        rows.append(lengths.add_to(shown, lengths_keys([name])))
        await yield_if_due()
    return rows


async def show_vhost(node: ManagedNode, name: str, traffic: ClusterTraffic) -> dict[str, Any]:
    """A virtual host in JSON."""
    totals = await count_vhost(node, name, traffic)
    notes = node.core.metadata.vhosts.metadata(name)
    described = {
        "description": notes.description,
        "tags": list(notes.tags),
        "default_queue_type": "classic",  # what a queue is called that is declared without a type
        PROTECTION: _is_protected(node, name),
    }
    return {
        "name": name,
        **described,
        "metadata": described,
        "tracing": False,
        "cluster_state": dict.fromkeys(node.names.values(), "running"),
        "queues": totals.queues,
        **show_lengths(
            totals.ready, totals.unacked, [node.stats.growth(key, traffic) for key in lengths_keys([name])]
        ),
        "message_stats": message_stats(traffic.vhosts([name])),
    }


def _protection_of(vhost: str) -> str:
    return f"{PROTECTION}:{vhost}"


def _is_protected(node: ManagedNode, vhost: str) -> bool:
    parameter = node.core.metadata.parameters.get("", "", _protection_of(vhost))
    return parameter is not None and parameter.value is True
