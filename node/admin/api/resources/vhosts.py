"""`/api/vhosts`: virtual hosts."""

from collections.abc import Sequence
from typing import Any

from node.admin.api import refusals
from node.admin.api.call import Call, ManagedNode, Tag
from node.admin.api.described import FLAG, TAGS, TEXT, takes
from node.admin.api.details import SampleRange, show_lengths
from node.admin.api.listing import Listing
from node.admin.api.resource import Created, Resource
from node.admin.api.resources.queues import RANGES, count_vhost, lengths_keys
from node.admin.api.values import check_unicode, tags_of
from node.broker.topology import changes
from node.broker.topology.records import VhostNotes
from node.broker.version import Behaviour
from node.facts.everywhere import ClusterTraffic
from node.facts.stats import message_stats
from node.limits import DESCRIPTION_SIZE_MAX
from node.pace import rest

PROTECTION = "protected_from_deletion"
"""The global parameter `protected_from_deletion:NAME` protects a virtual host. So it moves with the definitions."""


class Vhosts(Resource, path="vhosts"):
    """The virtual hosts that the caller may enter; all of them for monitoring."""

    @takes(query=RANGES)
    async def get(self, call: Call) -> Listing[Any]:
        """A list."""
        sees_all = call.has(Tag.MONITORING)
        names = [name for name in call.node.core.topology.vhosts() if sees_all or call.may_enter(name)]
        return Listing(await _with_samples(call, names))


class OneVhost(Resource, path="vhosts/{vhost}", sees=Tag.ADMINISTRATOR, changes=Tag.ADMINISTRATOR):
    """One virtual host."""

    @takes(query=RANGES)
    async def get(self, call: Call) -> dict[str, Any]:
        """The same as in the list."""
        return (await _with_samples(call, [call.vhost]))[0]

    @takes(optional={"description": TEXT, "tags": TAGS, "tracing": FLAG})
    async def put(self, call: Call) -> Created | None:
        """Make it, or change its description and tags. Who makes it gets all permissions there."""
        name, user = call["vhost"], call.caller.name
        body = {key: "" if value is None else value for key, value in call.body().items()}
        if call.flag("tracing"):
            raise refusals.bad_request("tracing must be false: Warren cannot trace messages")
        topology = call.node.core.topology
        is_new = name not in topology.vhosts()
        before = topology.vhost_notes(name)
        description = body.get("description", before.description)
        tags = tags_of(body["tags"]) if "tags" in body else before.tags
        if not isinstance(description, str):
            raise refusals.bad_request("description must be a text")
        if description != before.description and len(description) > DESCRIPTION_SIZE_MAX:
            raise refusals.bad_request(f"description has more than {DESCRIPTION_SIZE_MAX} characters")
        check_unicode("description", description)
        notes = VhostNotes(description, tags)
        if notes != before:
            await call.require(Behaviour.GOVERNED)
        if is_new:
            await call.change(f"vhost {name!r}: added", lambda ticket: changes.add_vhost(ticket, name))
            if call.caller.grant is None:  # else only the token says what the caller may do
                await call.change(
                    f"vhost {name!r}: all permissions for user {user!r}",
                    lambda ticket: changes.set_permissions(ticket, user, name, ".*", ".*", ".*"),
                )
        if notes != before:
            await call.change(
                f"vhost {name!r}: {notes}", lambda ticket: changes.note_vhost(ticket, name, notes)
            )
        return Created() if is_new else None

    async def delete(self, call: Call) -> None:
        """Delete it with all that is in it, and close its connections."""
        name = call.vhost
        if _is_protected(call.node, name):
            raise refusals.RequestRefused(
                412, "precondition_failed", f"vhost {name!r} is protected from deletion"
            )
        await call.change(f"vhost {name!r}: deleted", lambda ticket: changes.delete_vhost(ticket, name))


class VhostProtection(Resource, path="vhosts/{vhost}/deletion/protection", changes=Tag.ADMINISTRATOR):
    """Whether a virtual host can be deleted."""

    async def post(self, call: Call) -> None:
        """Protect it: nobody can delete it until the protection is lifted."""
        await call.require(Behaviour.GOVERNED)
        vhost = call.vhost
        await call.change(
            f"vhost {vhost!r}: protected from deletion",
            lambda ticket: changes.set_parameter(ticket, "", "", _protection_of(vhost), value=True),
        )

    async def delete(self, call: Call) -> None:
        """Lift the protection. If there is none, nothing changes."""
        vhost = call.vhost
        if _is_protected(call.node, vhost):
            await call.change(
                f"vhost {vhost!r}: no longer protected from deletion",
                lambda ticket: changes.clear_parameter(ticket, "", "", _protection_of(vhost)),
            )


async def _with_samples(call: Call, names: Sequence[str]) -> list[dict[str, Any]]:
    lengths, counters = SampleRange(call, "lengths"), SampleRange(call, "msg_rates")
    await lengths.load(lengths_keys(names), rows=len(names))
    await counters.load([("vhost", name) for name in names], rows=len(names))
    traffic = await call.node.facts.traffic([])
    rows = []
    for name in names:
        shown = await show_vhost(call.node, name, traffic)
        counters.add_to(shown["message_stats"], [("vhost", name)])
        rows.append(lengths.add_to(shown, lengths_keys([name])))
        await rest()
    return rows


async def show_vhost(node: ManagedNode, name: str, traffic: ClusterTraffic) -> dict[str, Any]:
    """A virtual host in JSON."""
    totals = await count_vhost(node, name, traffic)
    notes = node.core.topology.vhost_notes(name)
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
            totals.ready, totals.unacked, [node.facts.growth(key, traffic) for key in lengths_keys([name])]
        ),
        "message_stats": message_stats(traffic.vhosts([name])),
    }


def _protection_of(vhost: str) -> str:
    return f"{PROTECTION}:{vhost}"


def _is_protected(node: ManagedNode, vhost: str) -> bool:
    parameter = node.core.topology.parameter("", "", _protection_of(vhost))
    return parameter is not None and parameter.value is True
