"""Queue moves as a part of a shard: their commands, a row `M uid` for each state, and the rows of incoming copies."""

import struct
from collections.abc import Mapping
from functools import partial

from cluster.replication.state_machine import ApplyContext, Row
from cluster.replication.steps import Steps
from node.broker.queues.commands.framing import CommandKind, decode_head
from node.broker.queues.engine import Engine
from node.broker.queues.moves import copy_handlers, incoming
from node.broker.queues.moves.commands import MOVE_HEAD
from node.broker.queues.moves.handlers import CUTOVER_HANDLERS, MoveHandler, await_import
from node.broker.queues.moves.locating import apply_locate
from node.broker.queues.moves.states import MoveState, MoveStates, Stage
from node.broker.queues.moves.timelines import apply_hand_over
from node.broker.queues.part import Handler, ShardPart, StoredRows
from node.broker.queues.streams.kind import stream_of
from node.broker.version import Behaviour
from node.sizes import Holder, Sizes

_KEY = struct.Struct(">cQ")
_PREFIX = b"M"
_HEAD = struct.Struct(">QBQH")  # move, stage, target, number of nodes


class MovePart(ShardPart):
    SINCE = Behaviour.RELEASE_0_4
    KEY_PREFIXES = _PREFIX + incoming.PREFIX

    def __init__(self, engine: Engine) -> None:
        super().__init__(engine)
        self.state: MoveStates = MoveStates(engine)

    def handlers(self) -> Mapping[int, Handler]:
        return {
            **{kind: partial(self._apply, step) for kind, step in CUTOVER_HANDLERS.items()},
            **{kind: partial(self._apply_copy_command, kind) for kind in copy_handlers.HANDLERS},
            CommandKind.LOCATE_HELD: partial(apply_locate, self._engine),
            CommandKind.HAND_OVER_TIMELINES: lambda *command: apply_hand_over(self.state, *command),
        }

    def _apply_copy_command(
        self, kind: int, meta: ApplyContext, data: bytes, body: int, end: int
    ) -> Steps[None] | None:
        return copy_handlers.HANDLERS[kind](self.state, meta, data, body, end)

    def _apply(self, step: MoveHandler, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
        request_id, uid, move, rest = decode_head(MOVE_HEAD, data, body, end)
        yield from step(self.state, meta.origin, uid, move, rest) or ()
        self._engine.effects.reply(meta, request_id, self.state.get(uid).move)

    def take_rows(self, _version: int, *, full: bool) -> list[Row]:
        states = self.state
        uids, states.dirty = sorted(states.by_uid if full else states.dirty), set()
        return states.incoming.take_rows(full=full) + [
            (_KEY.pack(_PREFIX, uid), _encode(states.by_uid[uid]) if uid in states.by_uid else None)
            for uid in uids
        ]

    def restore(self, _version: int, rows: StoredRows) -> Steps[None]:
        self.state = MoveStates(self._engine)
        self._engine.moved_away_uids.clear()
        for key, value in sorted(rows):
            yield
            if key.startswith(incoming.PREFIX):
                self.state.incoming.read_row(key, value)
                continue
            if len(key) != _KEY.size:
                raise ValueError(f"row {key!r} is not of a queue machine")
            self.state.put(_KEY.unpack(key)[1], _decode(value))
        self.state.dirty.clear()

    def drop_sources(self) -> None:
        """The recovery may have lost an import, which is then repeated.

        Until then, no client may create that queue in its target. And a stream may have given out offsets there.
        """
        engine, states = self._engine, self.state
        for uid in sorted(states.incoming.by_uid):
            await_import(states, 0, uid, states.incoming.by_uid[uid].head.plan, b"")
        for uid, queue in engine.sealed.items():
            if (stream := stream_of(queue)) is not None:
                stream.skip_lost_offsets(engine.now, queue.settings.initial_offset)
                engine.dirty.touch(uid)

    def count_memory(self, sizes: Sizes) -> None:
        sizes.measure(Holder.QUEUES, self.state)
        sizes.add(Holder.COPIES, self.state.incoming.name_tables_bytes())


def _encode(state: MoveState) -> bytes:
    head = _HEAD.pack(state.move, state.stage, state.target, len(state.nodes))
    return head + struct.pack(f">{len(state.nodes)}H", *state.nodes) + state.exported


def _decode(value: bytes) -> MoveState:
    move, stage, target, count = _HEAD.unpack_from(value)
    nodes = struct.unpack_from(f">{count}H", value, _HEAD.size)
    return MoveState(move, Stage(stage), nodes, target, value[_HEAD.size + 2 * count :])
