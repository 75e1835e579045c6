"""At most one connection for a container id in a vhost (OASIS, "Enforcing Connection Uniqueness").

The lock is an exclusive queue, so it ends with its connection or its node. It exists only in the metadata, where no
policy can let it expire. As with an MQTT client id, only its user or an administrator can take it over.
"""

from functools import partial
from hashlib import sha256
from typing import Final

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.errors import AmqpError, ResourceLocked
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.types import Symbol
from node.session.access import login
from node.session.access.access_control import has_tag
from node.session.clients.client import ClientSession
from node.session.flow_control import charges
from node.session.pending_requests import Script, Task

LOCK_PREFIX: Final = "amq.container."
ATTEMPTS_MAX: Final = 3
"""Other connections may take the lock between two attempts."""
_USER_ARGUMENT: Final = "x-user"


def acquire(task: Task, session: ClientSession, container_id: str, *, closes_existing: bool) -> Script:
    """Raises the error that refuses the connection."""
    name = LOCK_PREFIX + sha256(container_id.encode("utf-8", "surrogateescape")).hexdigest()[:32]
    declare = partial(
        changes.declare_queue, vhost=session.vhost, name=name,
        arguments={_USER_ARGUMENT: session.user}, session=session.id,
        durable=False, exclusive=True, auto_delete=False, server_named=True, group=0,
    )  # fmt: skip
    login.charge_memory(session, charges.QUEUE)
    for attempts_left in reversed(range(ATTEMPTS_MAX)):
        if session.ended:  # nothing would release the lock
            return
        session.has_metadata_state = True
        answer = yield from task.ask(METADATA_GROUP, declare)
        lock = session.node.metadata.topology.queue(session.vhost, name)
        if not isinstance(answer, AmqpError):
            if lock is None or lock.uid != answer.record.uid:
                break
            session.context.queue_watchers.add(lock.uid, partial(_close_displaced, session))
            return
        if not isinstance(answer, ResourceLocked):
            raise answer
        if lock is not None and not session.ended:
            may_take = lock.arguments.get(_USER_ARGUMENT) == session.user or has_tag(session, "administrator")
            if not (closes_existing and attempts_left and may_take):
                break
            yield from task.ask(METADATA_GROUP, changes.delete_queue, lock.uid)
    text = "another connection has this container id: close it, or choose another id"
    raise Amqp10Error(Condition.INVALID_FIELD, text, {"invalid-field": Symbol("container-id")})


def _close_displaced(session: ClientSession) -> None:
    """The lock also ends with its own connection, and with its vhost."""
    if (
        session.has_metadata_state
        and not session.ended
        and session.node.metadata.vhosts.uid_of(session.vhost)
    ):
        text = "another connection has taken over this container id"
        session.log(text)
        session.fail(Amqp10Error(Condition.RESOURCE_LOCKED, text, {"sole-connection-enforcement": True}))
