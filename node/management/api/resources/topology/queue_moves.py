"""`.../move`: move a queue or a stream to another shard, with all that it has."""

from collections import Counter
from functools import partial
from typing import Any, Final

from pydantic import Field

from cluster.roster import node_name_of
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.audit.commands import Detail
from node.broker.metadata.records import MOVE_PLANS_MAX, MoveReason, QueueRecord
from node.broker.queues.moves.weights import OVERHEAD_BYTES
from node.errors import ResourceLocked
from node.management.api import errors
from node.management.api.parsing.models import Count, ExactModel, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.topology.queues import find_queue, find_queue_after_cutover
from node.management.interfaces import Command
from node.management.queue_moves import GivenUpMove, describe_moves
from node.management.stats.queue_reader import read_queues
from node.management.stats.replicas import IDLE_QUEUE_STATS, QueueStats
from node.system.cooperative import yield_if_due

ROOM_ADVICE: Final = "consume or purge queues, or grow the disks"
"""New nodes need not help: the copy takes room on each node of the target shard, also on one that has the queue."""


class Destination(ExactModel):
    shard: Count | None = Field(None, description="The shard to move it to.")
    beside: str | None = Field(None, alias="with", description="A queue whose shard it shall share.")


class QueueMove(Resource, path="queues/{vhost}/{queue}/move", write_tag=Tag.ADMINISTRATOR):
    """The move of a queue or a stream to another shard."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its present `shard`, its `move` or null, and the last move that was `given_up` or null."""
        return await _describe(request)

    @takes(Destination)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Begin it: to a `shard`, to be `with` a queue, or else to a shard with room. Answers as `GET` does."""
        _check_movable(request, find_queue(request))
        destination = request.body(Destination)
        record = await find_queue_after_cutover(request)
        target = _choose_target(request, record, destination)
        if target == record.group:
            await _cancel(request, record)
        else:
            await _check_disk_room(request, record, target)
            await _submit_move_plan(request, record, target)
        return await _describe(request)

    async def delete(self, request: ApiRequest) -> None:
        """Cancel it. The queue stays where it is. 404 if it is not moving."""
        record = await find_queue_after_cutover(request)
        if record.uid not in request.metadata.moves.plans:
            reason = f"queue '{record.name}' is not moving: it is in shard {record.group}"
            raise errors.ApiError(404, "not_found", reason)
        await _cancel(request, record)


async def _describe(request: ApiRequest) -> dict[str, Any]:
    record, view, queries = find_queue(request), request.view, request.node.queries
    if record.exclusive:
        return {"shard": None, "move": None, "given_up": None}
    if moves := await describe_moves(view, queries, [record.uid]):
        return {"shard": record.group, "move": moves[0], "given_up": None}
    leader = view.cluster.groups[record.group].leader
    given_up = await queries.ask(leader, GivenUpMove(record.uid)) if leader in view.names else None
    return {"shard": record.group, "move": None, "given_up": given_up[0] if given_up else None}


def _check_movable(request: ApiRequest, record: QueueRecord) -> None:
    if record.exclusive:
        raise ResourceLocked(f"queue '{record.name}' is exclusive: it stays on the node of its connection")
    if not request.metadata.moves.is_movable(record.uid):
        raise errors.bad_request(f"queue '{record.name}' stays in the shard of its persistent MQTT session")


def _choose_target(request: ApiRequest, record: QueueRecord, destination: Destination) -> int:
    view, plans = request.view, request.metadata.moves.plans
    if destination.shard is not None:
        if destination.beside is not None:
            raise errors.bad_request("give either shard or with")
        count = view.cluster.roster.shard_count
        if not 1 <= destination.shard <= count:
            raise errors.bad_request(f"there is no shard {destination.shard}: choose one from 1 to {count}")
        return destination.shard
    if destination.beside is not None:
        other = request.metadata.topology.queue(record.vhost, destination.beside)
        if other is None:
            raise errors.bad_request(f"there is no queue '{destination.beside}' in vhost '{record.vhost}'")
        if other.exclusive:
            raise errors.bad_request(f"queue '{other.name}' is exclusive, so it is in no shard")
        return plans[other.uid].target if other.uid in plans else other.group
    if record.uid in plans:
        return plans[record.uid].target
    if view.cluster.roster.shard_count == 1:
        raise errors.bad_request(f"queue '{record.name}' stays where it is: the cluster has only one shard")
    if not (target := view.best_move_target(record.uid)):
        raise errors.bad_request(f"no other shard has room for queue '{record.name}': {ROOM_ADVICE}")
    return target


async def _check_disk_room(request: ApiRequest, record: QueueRecord, target: int) -> None:
    """A node that has both shards needs the room too, because the source keeps the queue until the end.

    Other moves count in full, as the reports of free space lag behind their copies.
    """
    view, metadata = request.view, request.metadata
    targets = {uid: plan.target for uid, plan in metadata.moves.plans.items()}
    if targets.get(record.uid) == target:
        return
    targets |= (own := dict.fromkeys(metadata.colocation.members(record.uid), target))
    records = list(filter(None, map(metadata.topology.queue_by_uid, targets)))
    reader, roster = await read_queues(request.node.stats, records), view.cluster.roster
    size_bytes, reserved = 0, Counter[str]()  # by node
    for each in records:
        weight = (
            _estimate_copy_bytes(reader.queue_stats(each) or IDLE_QUEUE_STATS)
            if each.group != targets[each.uid]
            else 0
        )
        if each.uid in own:
            size_bytes += weight
        else:
            reserved.update(
                dict.fromkeys(roster.node_names_of(roster.placements[targets[each.uid]].voters), weight)
            )
        await yield_if_due()
    for node in roster.placements[target].voters:
        name, free = node_name_of(view.names[node]), view.health.free_disk_bytes(node)
        if free is not None and free <= size_bytes + reserved[name]:
            others = f", and other moves need up to {_format_mib(reserved[name])}" if reserved[name] else ""
            raise errors.bad_request(
                f"shard {target} has no room for {_format_mib(size_bytes)}: its node {name} has "
                f"{_format_mib(free)} left "
                f"before its disk alarm{others}. Choose a shard on other nodes, or {ROOM_ADVICE}"
            )


def _estimate_copy_bytes(stats: QueueStats) -> int:
    """About the bytes that a copy takes."""
    count = stats.ready + stats.unacked + stats.delayed + stats.dead_letters
    return (stats.size_bytes or 0) + OVERHEAD_BYTES * (count + (stats.retained[0] if stats.retained else 0))


def _format_mib(size_bytes: int) -> str:
    return f"{size_bytes / (1 << 20):.1f} MiB"


async def _submit_move_plan(request: ApiRequest, record: QueueRecord, target: int) -> None:
    command = partial(
        changes.plan_move, uid=record.uid, source=record.group, target=target, reason=MoveReason.OPERATOR
    )
    await _commit(request, record, "move_begun", f"move from shard {record.group} to shard {target}", command)


async def _cancel(request: ApiRequest, record: QueueRecord) -> None:
    if (plan := request.metadata.moves.plans.get(record.uid)) is not None:
        command = partial(changes.cancel_move_plan, uid=record.uid, plan=plan.id)
        await _commit(request, record, "move_cancelled", f"cancel the move to shard {plan.target}", command)


async def _commit(request: ApiRequest, record: QueueRecord, action: str, text: str, command: Command) -> None:
    text = f"queue {record.name!r} in vhost {record.vhost!r}: {text}"
    subject = Detail("queue", action, record.vhost, record.name)
    if await request.node.changes.submit(request.caller, text, METADATA_GROUP, command, subject=subject):
        return
    errors.found_or_404(request.metadata.topology.queue_by_uid(record.uid))
    request.node.changes.check_not_moved(record)
    if len(request.metadata.moves.plans) >= MOVE_PLANS_MAX:
        raise errors.bad_request(
            f"{MOVE_PLANS_MAX} queues are moving already: try again when some have arrived"
        )
    raise errors.bad_request(f"queue '{record.name}' is just switching to another shard: try again")
