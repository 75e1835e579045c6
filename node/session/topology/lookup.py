"""Steps that the scripts of requests share: names, and the way to a queue."""

from base64 import urlsafe_b64encode
from collections.abc import Generator
from contextlib import suppress
from typing import Any

from cluster.types import METADATA_GROUP, transient_group_of
from node.broker.effects import QueueState, Rejection
from node.broker.metadata.accounts.permissions import resource_name
from node.broker.metadata.audit.commands import delete_ended_queue
from node.broker.metadata.records import Owner, QueueRecord
from node.errors import AccessRefused, AmqpError, InternalError, NotFound, PreconditionFailed
from node.session.clients.client import ClientSession
from node.session.clients.sequencer import Sequencer
from node.session.pending_requests import NoReply, Script, Signal, Task

NAME_RANDOM_BYTES = 17
"""Random bytes in a server-generated name. As URL-safe base64, the first 22 characters hold 132 bits of them."""
OWNER_RECHECK_MS = 500
"""No signal says that a node which was taken for dead is heard again."""


def generate_name(session: ClientSession, prefix: str) -> str:
    """A unique name: `prefix` and 22 random URL-safe characters."""
    name = prefix + urlsafe_b64encode(session.node.random_bytes(NAME_RANDOM_BYTES)).decode("ascii")[:22]
    return name if session.opening is None else session.opening.value(prefix, name)


def await_metadata(script: Task) -> Script:
    """Wait until the local metadata has every change that any node has answered. Mostly the lease proves that."""
    if not script.requests.node.lease_proves():
        yield from script.barrier()


def await_move(script: Sequencer[Any], record: QueueRecord) -> Generator[None, Any, QueueRecord]:
    """Wait while a queue moves between shards. Returns its present record, or its last if it was deleted."""
    return script.session.context.moves.await_end(script, record, has_deadline=True)


def query_state(script: Sequencer[Any], group: int, uid: int) -> Generator[None, Any, QueueState | None]:
    """Query a queue in its group, or where it has moved meanwhile. None: the group does not have it."""
    node = script.session.node
    value: object = Rejection.MOVED
    if group >= 0:  # or it is a placeholder
        script.session.context.consumers.recall_getters(uid)
        node.query_queue(group, uid, script.request(group))
        value = yield
    while value is Rejection.MOVED:
        yield from script.barrier()
        record = node.metadata.topology.queue_by_uid(uid)
        if record is None:
            return None
        group = (yield from await_move(script, record)).group
        node.query_queue(group, uid, script.request(group))
        value = yield
    return value if isinstance(value, QueueState) else None


def auto_delete_record(session: ClientSession, uid: int) -> QueueRecord | None:
    """The record of a queue that ends with its last consumer."""
    record = session.node.metadata.topology.queue_by_uid(uid)
    return record if record is not None and record.auto_delete else None


def finish_auto_delete(script: Task, session: ClientSession, record: QueueRecord) -> Script:
    """If a consumer has just ended its auto-delete queue, wait until no node routes to that any more.

    Otherwise a client could know that the queue is gone, and still lose a message to it that should be unroutable.
    """
    record = yield from session.context.moves.await_end(script, record)
    session.node.query_queue(record.group, record.uid, script.request(record.group))
    if (yield) is Rejection.NO_QUEUE:
        yield from script.ask(METADATA_GROUP, delete_ended_queue, record)


def find_queue(
    script: Sequencer[Any], name: str, *, is_deferred: bool = False
) -> Generator[None, Any, QueueRecord]:
    """Find a queue that the connection may use. Raises 404, or 405 if it belongs to another connection.

    Another node may have declared the queue a moment ago. Or its owner may have gone, which nobody is answered for,
    so the lease does not prove a 405.

    Args:
        is_deferred: if its group must create the queue, that command leaves with the caller's next one.
    """
    session = script.session
    owner = Owner(session.node.node_id, session.id)
    result = session.node.metadata.topology.find_queue(session.vhost, name, owner)
    if isinstance(result, AmqpError):
        yield from await_metadata(script) if isinstance(result, NotFound) else script.barrier()
        yield from outlast_dead_owner(script, session, name)
        result = session.node.metadata.topology.find_queue(session.vhost, name, owner)
        if isinstance(result, AmqpError):
            raise result
    if (opening := session.opening) is not None:
        yield from opening.await_handover(script, result.group)
        if session.opening is not opening:  # it has waited, and the queue may have changed
            return (yield from find_queue(script, name, is_deferred=is_deferred))
    record = yield from await_move(script, result)
    session.context.queue_creator.ensure(record, is_deferred=is_deferred)
    return record


def outlast_dead_owner(
    script: Task, session: ClientSession, name: str, *, is_lock: bool = False
) -> Generator[None, Any, bool]:
    """If a queue is exclusive to a client of another node, wait until that node answers or the queue has ended.

    A client whose node has died is back sooner than the cluster ends its old session, and would get 405 for its own
    queue. The failure detector bounds the wait, so it has no deadline. Returns False if the name stays taken.

    Args:
        is_lock: the queue is only in the metadata, so any answer of its node counts.
    """
    node = session.node
    record = node.metadata.topology.queue(session.vhost, name)
    if record is None or record.owner is None or record.owner.node == node.node_id:
        return record is None
    decided, watchers = Signal(), session.context.queue_watchers
    watchers.add(record.uid, decided.fire)
    doubt_ms = 0 if is_lock else session.requests.timeout_ms
    session.requests.run(_probe_owner, record.uid, record.owner.node, doubt_ms, decided, owner=session)
    try:
        yield from script.wait(decided)
    finally:
        watchers.remove(record.uid, decided.fire)
    return node.metadata.topology.queue_by_uid(record.uid) is None


def _probe_owner(task: Task, uid: int, owner: int, doubt_ms: int, heard: Signal) -> Script:
    """Ask a node for its queue until it answers as the owner. A new process of that node answers too, but lacks it.

    So does an owner whose declaration has timed out, which is why that answer counts after `doubt_ms`.
    """
    node, group = task.requests.node, transient_group_of(owner)
    doubt_ends_ms = node.now_ms() + doubt_ms
    while True:
        answer = None
        if node.keeps_sessions(owner):
            node.query_queue(group, uid, task.request(group, has_deadline=True))
            with suppress(NoReply):
                answer = yield
        is_believed = answer is Rejection.NO_QUEUE and node.now_ms() >= doubt_ends_ms
        if (is_believed or isinstance(answer, QueueState)) and node.keeps_sessions(owner):
            heard.fire()
            return
        yield from task.sleep(OWNER_RECHECK_MS)
        if not heard.waits:
            return


def rejection_error(session: ClientSession, rejection: Rejection, name: str) -> AmqpError:
    queue = resource_name("queue", name, session.vhost)
    match rejection:
        case Rejection.NO_QUEUE:
            return NotFound(f"no {queue}")
        case Rejection.EXCLUSIVE_USE:
            return AccessRefused(f"{queue} in exclusive use")
        case Rejection.IN_USE:
            return PreconditionFailed(f"{queue} in use")
        case Rejection.NOT_EMPTY:
            return PreconditionFailed(f"{queue} not empty")
        case Rejection.MIXED_GROUP:
            return PreconditionFailed(
                f"{queue} has readers of this name that take turns by another rule: use another name"
            )
        case _:
            return InternalError(f"{queue}: {rejection.value}")
