"""`/api/vhosts`: virtual hosts."""

from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any

from pydantic import BeforeValidator

from cluster.roster import node_name_of
from node.broker.metadata import changes
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.policies.parameter import DELETE_PROTECTION_KEY, protection_parameter_name
from node.broker.metadata.records import VhostMetadata
from node.limits import DESCRIPTION_SIZE_MAX
from node.management.api import errors
from node.management.api.parsing.models import Flag, Model, Tags, check_unicode, takes
from node.management.api.rate_details import SampleRange, show_lengths
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.topology.queues import (
    SAMPLE_RANGES,
    VhostTotals,
    length_series_keys,
    show_unreachable_shards,
    totals_per_vhost,
)
from node.management.api.responses.pagination import Listing, searchable_columns
from node.management.interfaces import Command
from node.management.stats.cluster import ClusterTraffic
from node.management.stats.message_stats import message_stats
from node.system.cooperative import yield_if_due

_NULL_AS_EMPTY = BeforeValidator(lambda value: "" if value is None else value)


class VhostBody(Model):
    """An omitted field keeps its value; null clears it."""

    description: Annotated[str | None, _NULL_AS_EMPTY] = None
    tags: Annotated[Tags | None, _NULL_AS_EMPTY] = None
    tracing: Flag | None = None


class Vhosts(Resource, path="vhosts"):
    """Virtual hosts."""

    @takes(ranges=SAMPLE_RANGES)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that the caller can access; with the `monitoring` tag, all of them."""
        sees_all = request.has_tag(Tag.MONITORING)
        names = [name for name in request.metadata.vhosts.names() if sees_all or request.may_enter(name)]
        return Listing(await _vhost_rows(request, names), names=searchable_columns("description"))


class OneVhost(Resource, path="vhosts/{vhost}", read_tag=Tag.ADMINISTRATOR, write_tag=Tag.ADMINISTRATOR):
    """One virtual host."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.VHOST, request["vhost"])

    @takes(ranges=SAMPLE_RANGES)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its metadata, message counts and rates."""
        return (await _vhost_rows(request, [request.vhost]))[0]

    @takes(VhostBody)
    async def put(self, request: ApiRequest) -> Created | None:
        """Create it, or update its description, its tags and its firehose. Its creator gets full permissions in it."""
        name, user = request["vhost"], request.caller.name
        body = request.body(VhostBody)
        is_new = name not in request.metadata.vhosts.names()
        before = request.metadata.vhosts.metadata(name)
        description = before.description if body.description is None else body.description
        tags = before.tags if body.tags is None else body.tags
        if description != before.description and len(description) > DESCRIPTION_SIZE_MAX:
            raise errors.bad_request(f"description has more than {DESCRIPTION_SIZE_MAX} characters")
        check_unicode("description", description)
        vhost_metadata = VhostMetadata(description, tags)
        is_traced = name in request.metadata.vhosts.traced
        commands: dict[str, Command] = {}
        if is_new:
            commands[f"vhost {name!r}: added"] = partial(changes.add_vhost, name=name)
            if request.caller.grant is None:  # else only the token says what the caller may do
                commands[f"vhost {name!r}: all permissions for user {user!r}"] = partial(
                    changes.set_permissions, user=user, vhost=name, configure=".*", write=".*", read=".*"
                )
        if vhost_metadata != before:
            commands[f"vhost {name!r}: {vhost_metadata}"] = partial(
                changes.set_vhost_metadata, name=name, metadata=vhost_metadata
            )
        if body.tracing is not None and body.tracing != is_traced:
            commands[f"vhost {name!r}: tracing {'off' if is_traced else 'on'}"] = partial(
                changes.set_tracing, vhost=name, is_on=not is_traced
            )
        if commands:
            await request.node.changes.change_together(request.caller, commands, request.condition)
        return Created() if is_new else None

    async def delete(self, request: ApiRequest) -> None:
        """Delete it with everything in it, and close its connections."""
        name = request.vhost
        if request.metadata.parameters.is_vhost_protected(name):
            raise errors.ApiError(412, "precondition_failed", f"vhost {name!r} is protected from deletion")
        await request.change(
            f"vhost {name!r}: deleted", lambda request_id: changes.delete_vhost(request_id, name)
        )


class VhostProtection(Resource, path="vhosts/{vhost}/deletion/protection", write_tag=Tag.ADMINISTRATOR):
    """Deletion protection of a virtual host."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.VHOST, request["vhost"])

    async def post(self, request: ApiRequest) -> None:
        """Enable it."""
        vhost = request.vhost
        await request.change(
            f"vhost {vhost!r}: protected from deletion",
            lambda request_id: changes.set_parameter(
                request_id, "", "", protection_parameter_name(vhost), value=True
            ),
        )

    async def delete(self, request: ApiRequest) -> None:
        """Disable it. Succeeds if it is not enabled."""
        vhost = request.vhost
        if request.metadata.parameters.is_vhost_protected(vhost):
            await request.change(
                f"vhost {vhost!r}: no longer protected from deletion",
                lambda request_id: changes.clear_parameter(
                    request_id, "", "", protection_parameter_name(vhost)
                ),
            )


async def _vhost_rows(request: ApiRequest, names: Sequence[str]) -> list[dict[str, Any]]:
    lengths, counters = SampleRange(request, "lengths"), SampleRange(request, "msg_rates")
    await lengths.load(length_series_keys(names), rows=len(names))
    await counters.load([("vhost", name) for name in names], rows=len(names))
    traffic = await request.node.stats.traffic([])
    rows = []
    for name, totals in zip(names, await totals_per_vhost(request.node, names, traffic), strict=True):
        shown = show_vhost(request, name, traffic, totals)
        counters.add_to(shown["message_stats"], [("vhost", name)])
        rows.append(lengths.add_to(shown, length_series_keys([name])))
        await yield_if_due()
    return rows


def show_vhost(
    request: ApiRequest, name: str, traffic: ClusterTraffic, totals: VhostTotals
) -> dict[str, Any]:
    node = request.node
    vhost_metadata = node.view.metadata.vhosts.metadata(name)
    described = {
        "description": vhost_metadata.description,
        "tags": list(vhost_metadata.tags),
        "default_queue_type": "classic",  # of a queue declared without a type
        DELETE_PROTECTION_KEY: request.metadata.parameters.is_vhost_protected(name),
    }
    return {
        "name": name,
        **described,
        "metadata": described,
        "tracing": name in node.view.metadata.vhosts.traced,
        "cluster_state": dict.fromkeys(map(node_name_of, node.view.names.values()), "running"),
        "queues": totals.queues,
        **show_lengths(totals.lengths),
        **show_unreachable_shards(request, totals.unreachable_shards),
        "message_stats": message_stats(traffic.vhosts([name])),
        "messages_in_streams": totals.lengths.stream_messages,
        "messages_total": totals.lengths.total,
    }
