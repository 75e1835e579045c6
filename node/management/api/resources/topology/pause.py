"""`.../pause`: the consumers of a queue get no messages until somebody lets them go on."""

from node.broker.effects import Rejection
from node.broker.queues.commands import pause_queue
from node.broker.version import Behaviour
from node.errors import ResourceLocked
from node.management.api import errors
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.topology.queues import find_queue
from node.session.queue_creation import create_command


class QueuePause(Resource, path="queues/{vhost}/{queue}/pause", changes=Tag.ADMINISTRATOR):
    """A pause for all consumers of a queue. They stay connected, and messages can still be published."""

    async def put(self, call: ApiRequest) -> None:
        """Pause them, on all nodes and until a `DELETE`."""
        await _set(call, is_paused=True)

    async def delete(self, call: ApiRequest) -> None:
        """Let them go on."""
        await _set(call, is_paused=False)


async def _set(call: ApiRequest, *, is_paused: bool) -> None:
    vhost, core = call.vhost, call.node.core
    record = find_queue(call)
    if record.exclusive:
        raise ResourceLocked(f"queue '{record.name}' is exclusive: only its own connection can use it")
    await call.require(Behaviour.RELEASE_0_3)
    # Nobody has used the queue yet if its group does not know it.
    before = () if core.knows_queue(record.group, record.uid) else create_command(core.metadata, record)
    text = f"queue {record.name!r} in vhost {vhost!r}: its consumers {'pause' if is_paused else 'go on'}"
    reply = await call.node.changes.submit(
        call.caller,
        text,
        record.group,
        lambda request_id: (
            before + pause_queue(request_id, record.uid, is_paused=is_paused, by=call.caller.name)
        ),
    )
    if isinstance(reply, Rejection):
        raise errors.not_found()  # it was deleted at the same time
