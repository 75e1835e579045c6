"""Applies the commands that fill the copy of a queue in the target of its move."""

from collections.abc import Callable

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.queues.commands.fields import FieldReader
from node.broker.queues.commands.framing import CommandKind, MalformedCommand, decode_u64
from node.broker.queues.moves.copy_commands import (
    COPY_HEAD,
    TOKEN_LIMIT,
    ResumePoint,
    decode_messages,
    decode_rows,
)
from node.broker.queues.moves.incoming import CopyProgress, IncomingCopy
from node.broker.queues.moves.rows import translate_row
from node.broker.queues.moves.states import MoveStates
from node.broker.queues.state import columns
from node.broker.version import Behaviour


def begin_copy(states: MoveStates, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    request_id, uid, token = _decode_head(states, data, body, end)
    plan, incoming = decode_u64(data, body + COPY_HEAD.size, end), states.incoming
    head = incoming.by_uid[uid].head if uid in incoming.by_uid else CopyProgress(plan)
    if plan < head.plan:
        states.engine.effects.reply(meta, request_id)
        return
    if plan > head.plan:
        incoming.drop(uid)
        head = CopyProgress(plan)
    incoming.put_head(uid, head._replace(token=token))
    yield from incoming.drop_rows(uid)
    resume = ResumePoint(states.get(uid).move, *head[2:], incoming.by_uid[uid].places.end)
    states.engine.effects.reply(meta, request_id, resume.encode())


def drop_copy(states: MoveStates, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, token = _decode_head(states, data, body, end)
    if _accept_token(states, meta, request_id, uid, token):
        states.incoming.drop(uid)


def copy_messages(states: MoveStates, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, token = _decode_head(states, data, body, end)
    as_of, incarnation, places, commands, counts = decode_messages(data, body, end)
    if copy := _accept_token(states, meta, request_id, uid, token):
        offsets, size_bytes = [offset for offset, _ in commands], copy.head.size_bytes + end - body
        states.incoming.add_places(
            uid, columns.encode([*places, counts, [meta.index] * len(counts), offsets])
        )
        states.incoming.put_head(
            uid, copy.head._replace(as_of=as_of, incarnation=incarnation, size_bytes=size_bytes)
        )


def copy_rows(states: MoveStates, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    request_id, uid, token = _decode_head(states, data, body, end)
    rows = decode_rows(uid, data, body, end)
    if copy := _accept_token(states, meta, request_id, uid, token):
        for key, value in rows:
            states.incoming.put_row(uid, key, value and translate_row(key, value, copy.places.translate))
            yield


def _decode_head(states: MoveStates, data: bytes, body: int, end: int) -> tuple[int, ...]:
    head = FieldReader(data, body, end).fixed(COPY_HEAD)
    if states.engine.version < Behaviour.RELEASE_1_1 or head[-1] >= TOKEN_LIMIT:
        raise MalformedCommand
    return head


def _accept_token(
    states: MoveStates, meta: ApplyContext, request_id: int, uid: int, token: int
) -> IncomingCopy | None:
    """Reply, and use up the token. None: it is the wrong one."""
    copy = states.incoming.by_uid.get(uid)
    if copy is None or copy.head.token != token:
        states.engine.effects.reply(meta, request_id, 0)
        return None
    states.incoming.put_head(uid, copy.head._replace(token=token + 1))
    states.engine.effects.reply(meta, request_id, 1)
    return copy


HANDLERS: dict[int, Callable[[MoveStates, ApplyContext, bytes, int, int], Steps[None] | None]] = {
    CommandKind.BEGIN_COPY: begin_copy,
    CommandKind.DROP_COPY: drop_copy,
    CommandKind.COPY_MESSAGES: copy_messages,
    CommandKind.COPY_ROWS: copy_rows,
}
