"""`/api/cluster`: the members of the cluster, their moves, and the changes that operators make to them."""

from collections.abc import Sequence
from dataclasses import asdict, replace
from functools import partial
from typing import Annotated, Any

from pydantic import Field, PlainValidator, WithJsonSchema

from cluster.membership import roster_changes
from cluster.membership.moves import MoveKind
from cluster.membership.roster_changes import UnknownMember
from cluster.membership.roster_requests import Change
from cluster.roster import Roster, node_name_of
from node.management.api import errors
from node.management.api.parsing.models import Model, is_number, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.responses.pagination import Listing
from node.management.interfaces import MoveStatus
from node.management.processes import by_node
from node.management.queue_moves import describe_moves
from node.management.stats.local import NodeInfo

NAMES_MAX = 2 * roster_changes.MEMBERS_MAX


def _parse_node_names(value: Any) -> list[str]:
    is_list = isinstance(value, list) and 0 < len(value) <= NAMES_MAX
    if not is_list or not all(isinstance(name, str) for name in value):
        raise ValueError(f"a list of 1 to {NAMES_MAX} names")
    return list(dict.fromkeys(value))


class NamesBody(Model):
    names: Annotated[
        list[str],
        PlainValidator(_parse_node_names),
        WithJsonSchema({"type": "array", "items": {"type": "string"}}),
    ]


def _parse_member_ids(value: str) -> list[int]:
    words = value.split(",") if value else []
    if not all(is_number(word, 5) for word in words):
        raise ValueError("ids of members, separated by commas")
    return list(map(int, words))


class ClusterQuery(Model):
    draining: Annotated[
        Sequence[int],
        PlainValidator(_parse_member_ids),
        WithJsonSchema({"type": "string"}),
        Field(
            description="Ids of members whose drain the caller waits for. If this node is one, it leaves last."
        ),
    ] = ()


class ReplicasBody(Model):
    replicas: Annotated[int, Field(description=f"1 to {roster_changes.REPLICAS_MAX}.")]


class Cluster(Resource, path="cluster", read_tag=Tag.MONITORING):
    """Members, moves and replicas."""

    @takes(query=ClusterQuery)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get all of it. `moves` and `queue_moves` are empty at rest; `is_current` is false without a quorum.

        `why_no_moves` says why no queue moves.
        """
        draining = request.params(ClusterQuery).draining
        if draining:
            request.require_tag(Tag.ADMINISTRATOR)
        return await _describe(request, draining) | await _queue_moves(request)


class ClusterMembers(
    Resource,
    path="cluster/members",
    read_tag=Tag.MONITORING,
    write_tag=Tag.ADMINISTRATOR,
    serves_retired=True,
):
    """The members."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them, each with its state and the move that concerns it."""
        return Listing((await _describe(request))["members"])

    @takes(NamesBody)
    async def put(self, request: ApiRequest) -> dict[str, Any]:
        """Drain all members but these, and let these stay or join again. Returns the members that are `draining`."""
        names, cluster = request.body(NamesBody).names, request.view.cluster

        def keep(roster: Roster) -> Roster:
            removed = {tombstone.name for tombstone in roster.tombstones}
            for name in names:
                # Not for a node that stays anyway: that would cancel the drain of its surplus processes.
                member = roster.named(name)
                is_leaving = member is not None and member.departure is not None
                if is_leaving or (member is None and name in removed):
                    roster = roster_changes.undrain(roster, name)
            return cluster.roster_after_drain(roster, _members_except(roster, names))

        _check_majorities(request, _members_except(cluster.roster, names))
        roster = await _change_roster(request, f"keep only the nodes {names}", keep)
        return _drain_response(request, roster, _members_except(roster, names))


class DrainMembers(Resource, path="cluster/drain", write_tag=Tag.ADMINISTRATOR, serves_retired=True):
    """Several members that leave together."""

    @takes(NamesBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Begin to drain all of them, or none. Returns the members that are `draining`."""
        names = request.body(NamesBody).names
        return _drain_response(request, await _drain(request, names), names)


class DrainMember(
    Resource, path="cluster/members/{name}/drain", write_tag=Tag.ADMINISTRATOR, serves_retired=True
):
    """The drain of one member."""

    async def put(self, request: ApiRequest) -> None:
        """Begin it. It is over when the node is no member any more. 400 if too few nodes would be left."""
        await _drain(request, [request["name"]])

    async def delete(self, request: ApiRequest) -> None:
        """Cancel it. A node that was removed already may join again."""
        name = request["name"]
        await _change_roster(
            request, f"undrain the node {name!r}", partial(roster_changes.undrain, name=name)
        )


class Replicas(
    Resource,
    path="cluster/replicas",
    read_tag=Tag.MONITORING,
    write_tag=Tag.ADMINISTRATOR,
    serves_retired=True,
):
    """How many nodes vote in each shard."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the wanted number."""
        return {"replicas": request.view.cluster.roster.replicas}

    @takes(ReplicasBody)
    async def put(self, request: ApiRequest) -> None:
        """Set it. The votes have moved when `/api/cluster` lists no rebalance."""
        replicas = request.body(ReplicasBody).replicas
        await _change_roster(
            request, f"{replicas} replicas", partial(roster_changes.set_replicas, replicas=replicas)
        )


def _members_except(roster: Roster, names: list[str]) -> list[str]:
    return [name for name in roster.node_names if name not in names]


def _drain_response(request: ApiRequest, roster: Roster, names: list[str]) -> dict[str, Any]:
    nodes = by_node((member.name, member) for member in roster.members.values())
    members = [processes[0] for name, processes in nodes.items() if name in names]  # the first leaves last
    request.node.actions.drain_watch.note_poll([member.id for member in members])
    return {"draining": [{"id": member.id, "name": member.profile.node_name} for member in members]}


async def _drain(request: ApiRequest, names: list[str]) -> Roster:
    _check_majorities(request, names)
    change = partial(request.view.cluster.roster_after_drain, names=names)
    return await _change_roster(request, f"drain the nodes {names}", change)


def _check_majorities(request: ApiRequest, names: list[str]) -> None:
    """Refuse to drain nodes that are down if a group has no majority without them: it could not commit that."""
    outage, roster = request.view.health.outage(with_refusals=False), request.view.cluster.roster
    down = [node for node in outage.down if roster.members[node].profile.node_name in names]
    if stopped := outage.groups_stopped_by(down):
        raise errors.bad_request(
            f"the drain of {', '.join(names)} could not end, since {outage.explain(stopped)}"
        )


async def _change_roster(request: ApiRequest, text: str, change: Change) -> Roster:
    try:
        return await request.node.changes.change_roster(request.caller, text, change)
    except UnknownMember as refusal:
        raise errors.ApiError(404, "not_found", str(refusal)) from None


async def _describe(request: ApiRequest, draining: Sequence[int] = ()) -> dict[str, Any]:
    await request.node.status.update_copied()
    is_current = await request.node.changes.read_barrier()
    request.node.actions.drain_watch.note_poll(draining)
    status, cluster = request.node.status.status(), request.view.cluster
    moves = await _with_copy_progress(request, status.moves)
    by_name = {move.node: asdict(move) for move in moves}
    rebalance = by_name.get(None)
    return {
        "node": status.node,
        "is_current": is_current,
        "has_majority": request.view.health.has_majority(),
        "replicas": status.replicas,
        "failures_tolerated": status.failures_tolerated,
        "last_backup_ms": status.last_backup_ms,
        "last_backup_age_s": status.last_backup_ms
        and max(0, request.view.wall_ms() - status.last_backup_ms) // 1000,
        "standby": status.standby,
        "members": [
            asdict(member) | {"move": by_name.get(member.name, rebalance)} for member in status.members
        ],
        "moves": list(by_name.values()),
        "removed": [
            {"name": each.name, "id": each.id, "reason": each.departure.value, "may_rejoin": each.may_rejoin}
            for each in cluster.roster.tombstones
            if each.name == node_name_of(each.name)
        ],
    }


async def _queue_moves(request: ApiRequest) -> dict[str, Any]:
    """A queue has no name here unless the caller may enter its vhost."""
    view, unnamed = request.view, {"vhost": None, "queue": None}
    moves = await describe_moves(view, request.node.queries, view.metadata.moves.plans)
    return {
        "queue_moves": [move if request.may_enter(move["vhost"]) else move | unnamed for move in moves],
        "why_no_moves": [] if moves else view.why_no_moves(),
    }


async def _with_copy_progress(request: ApiRequest, moves: list[MoveStatus]) -> list[MoveStatus]:
    """Ask the nodes that join how far they are."""
    if not any(move.kind == MoveKind.JOIN for move in moves):
        return moves
    copied = {row["name"]: row.get("copied") for row in (await request.node.queries.ask_all(NodeInfo())).rows}
    return [
        replace(
            move,
            groups_done=progress["groups"],
            groups=progress.get("of", move.groups),
            copied_bytes=progress["bytes"],
        )
        if move.kind == MoveKind.JOIN and (progress := copied.get(move.node))
        else move
        for move in moves
    ]
