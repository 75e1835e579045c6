"""The commands of moves, loads and careful deletions for golden logs."""

import random

from node.broker.argument_tables import encode_table
from node.broker.queues import commands
from node.broker.queues.commands import MessageAction, MessageOptions, MessageRange, Parts, QueueConfig, links
from node.broker.queues.commands.admin import WAITING_LETTERS
from node.broker.queues.commands.publishing import Move
from node.broker.queues.commands.waiting_letters import set_aside
from node.broker.queues.state.books import Exit
from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.old_commands import get_one

COUNT = 4
DELAY_MS = 3_000
LIMITS: tuple[Table, ...] = (
    {"x-max-length": 2},
    {"x-max-length-bytes": 2},
    {"x-max-length": 2, "x-overflow": "reject-publish"},
    {"x-max-length": 2, "x-dead-letter-exchange": "dead"},
)
"""Each leaves room for two messages."""


def make_transfer_commands(rng: random.Random, ts: int, index: int, offset: int) -> Parts:
    """The lives of five new queues, for this offset in the entry of this time and index."""
    uid = rng.randrange(7_000_000, 8_000_000, 5)
    made = _move(rng, uid, ts, index, offset) + _resumed_load(rng, uid + 2) + _deletion_if_empty(uid + 3)
    return made + _selected_letters(uid + 4, uid + 1, index, offset + sum(map(len, made)))


def _move(rng: random.Random, source: int, ts: int, index: int, offset: int) -> Parts:
    """Ready and delayed messages leave for a queue that stores two of them. The others return."""
    target, last = source + 1, 2 * COUNT
    made = _create(source, {}) + _create(target, rng.choice(LIMITS))
    selection = []
    for delay_ms, due_ms in ((0, 0), (DELAY_MS, ts + DELAY_MS)):
        selection.append(MessageRange(index, offset + sum(map(len, made)), 0, COUNT, due_ms))
        made += _enqueue(source, MessageOptions(delay_ms=delay_ms))
    action = rng.choice((MessageAction.MOVE, MessageAction.REDRIVE))
    made += commands.message_op(1, source, action, target, selection)
    options = MessageOptions(source_uid=source, source_low=1, source_seq=1, move=Move(last))
    made += _enqueue(target, options)
    made += _enqueue(target, options._replace(source_seq=COUNT + 1, deliver_at_ms=ts + DELAY_MS))
    return made + commands.dead_letters_done(source, last, [(3, last, Exit.TAKEN_BACK)])


def _selected_letters(source: int, target: int, index: int, offset: int) -> Parts:
    """Of four waiting dead letters, one is deleted. Two are moved, and their target refuses the second."""
    made = _create(source, {"x-max-length": 0, "x-dead-letter-exchange": "dead"})
    deleted = MessageRange(index, offset + sum(map(len, made)), 1, 1, WAITING_LETTERS)
    made += _enqueue(source, MessageOptions()) + set_aside(source, COUNT, ())
    made += commands.message_op(1, source, MessageAction.DELETE, 0, [deleted])
    made += commands.message_op(
        1, source, MessageAction.MOVE, target, [deleted._replace(first_record=0, messages=3)]
    )
    return made + commands.dead_letters_done(source, COUNT + 2, [(COUNT + 2, COUNT + 2, Exit.TAKEN_BACK)])


def _resumed_load(rng: random.Random, uid: int) -> Parts:
    """Some numbers of the second batch are skipped before it arrives."""
    sequence = links.sequence_of(uid)
    options = MessageOptions(source_uid=sequence, source_low=1, source_seq=1, move=Move())
    made = _create(uid, {}) + _enqueue(uid, options)
    made += links.skip_numbers(uid, sequence, COUNT + rng.randint(2, COUNT))
    return made + _enqueue(uid, options._replace(source_seq=COUNT + 1))


def _deletion_if_empty(uid: int) -> Parts:
    """A queue stays, first for a message that a client holds, and then for delayed ones."""
    made = _create(uid, {}) + _enqueue(uid, MessageOptions())
    made += get_one(1, 1, uid, uid) + commands.purge(1, uid)
    made += commands.delete_queue(1, uid, if_unused=False, if_empty=True, counts_all=True)
    made += _enqueue(uid, MessageOptions(delay_ms=DELAY_MS))
    return made + commands.delete_queue(1, uid, if_unused=False, if_empty=True)


def _create(uid: int, arguments: Table) -> Parts:
    return commands.create_queue(1, uid, QueueConfig(arguments=encode_table(arguments)).encode())


def _enqueue(uid: int, options: MessageOptions) -> Parts:
    records = [pack_record("", "key", BasicProperties(), b"x")] * COUNT
    return commands.enqueue_with(1, commands.pack_targets([uid]), COUNT, records, options)
