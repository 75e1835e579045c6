"""`.../pause`: suspend and resume deliveries from a queue."""

from node.broker.effects import Rejection
from node.broker.metadata.conditions import Subject
from node.broker.queues.commands import pause_queue
from node.errors import ResourceLocked
from node.management.api import errors
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.topology.queues import find_queue, queue_subject


class QueuePause(Resource, path="queues/{vhost}/{queue}/pause", write_tag=Tag.ADMINISTRATOR):
    """Paused deliveries from a queue. Consumers stay connected, and publishing continues."""

    def subject(self, request: ApiRequest) -> Subject:
        return queue_subject(request)

    async def put(self, request: ApiRequest) -> None:
        """Pause deliveries, cluster-wide, until a `DELETE`."""
        await _set_paused(request, is_paused=True)

    async def delete(self, request: ApiRequest) -> None:
        """Resume deliveries."""
        await _set_paused(request, is_paused=False)


async def _set_paused(request: ApiRequest, *, is_paused: bool) -> None:
    vhost = request.vhost
    record = find_queue(request)
    if record.exclusive:
        raise ResourceLocked(f"queue '{record.name}' is exclusive: only its own connection can use it")
    record = errors.found_or_404(await request.node.changes.queue_after_cutover(record.uid))
    text = f"queue {record.name!r} in vhost {vhost!r}: deliveries {'paused' if is_paused else 'resumed'}"
    reply = await request.node.changes.submit_to_queue(
        request.caller,
        text,
        record,
        lambda request_id: pause_queue(request_id, record.uid, is_paused=is_paused, by=request.caller.name),
        action="paused" if is_paused else "resumed",
    )
    if isinstance(reply, Rejection):
        raise errors.not_found()  # it was deleted at the same time
