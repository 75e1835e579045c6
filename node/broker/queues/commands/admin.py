"""The commands that create, change, pause, purge and delete a queue, or act on single messages in it."""

import struct
from collections.abc import Iterable, Sequence
from enum import IntEnum
from functools import lru_cache
from typing import NamedTuple

from node.broker.argument_tables import CACHED_BYTES_MAX, CACHED_TABLES_MAX
from node.broker.queue_arguments import QUEUE_ARGUMENTS, Settings, settings_of
from node.broker.queues.commands.fields import (
    U32,
    FieldReader,
    pack_blob,
    pack_flags,
    pack_numbers,
    unpack_flags,
)
from node.broker.queues.commands.framing import (
    U64_PAIR,
    CommandKind,
    MalformedCommand,
    Parts,
    decode_exact,
    decode_head,
    decode_u64_pair,
    frame,
)
from node.broker.queues.commands.publishing import EntryTraits
from node.broker.version import NEWEST, Behaviour

CONFIG_VERSION = 1
ARGUMENTS_VERSIONS = sorted({max(row.since, Behaviour.RELEASE_0_4) for row in QUEUE_ARGUMENTS.values()})
"""The versions that have brought new arguments. A configuration stores the position of its own."""
_CONFIG_FLAG_BITS = 3
"""The number of flags in a configuration. That position is in the bits above them."""
USER_NAME_BYTES_MAX = 255
"""A longer user name is truncated."""

DELETE = struct.Struct(">QQB")
BOUNDED_PURGE_STRUCT = struct.Struct(">QQQQQ")
CHANGE_STRUCT = struct.Struct(">QQQ")
ONLY_EXPIRIES_BIT = 1 << 63
"""In the last entry of a backfill; see `extend_expiries`."""
BACKFILL_STRUCT = struct.Struct(">QQQ")
ENTRY_TRAITS = struct.Struct(">QIQqI")
HAS_TIMES = 1 << 31
"""In the number of sizes: `EntryTraits.times` follows them. Only an `ENQUEUE_COLUMNS` in the log leads to that."""
HAS_KEYS = 1 << 30
HAS_UNIQUE_IDS = 1 << 29
"""Likewise for `EntryTraits.keys`, and then for `EntryTraits.unique_ids`."""
MESSAGE_OP_STRUCT = struct.Struct(">QQBQ")
MESSAGE_RANGE = struct.Struct(">QIIIQ")
WAITING_LETTERS = (1 << 64) - 1
"""As `MessageRange.due_ms`: the messages were waiting dead letters (`Behaviour.RELEASE_1_4`)."""
PAUSE_STRUCT = struct.Struct(">QQB")


class QueueConfig(NamedTuple):
    """The configuration with which a queue is created.

    Args:
        durable: as declared. The machine treats durable queues like all others.
        exclusive: as declared. The metadata checks who owns the queue.
        auto_delete: the queue ends when its last consumer goes.
        arguments: the arguments in force, as an encoded field table; see `node.broker.queue_arguments`.
        arguments_version: the arguments that this version knows have their effect. It is the oldest version that gives
            the queue its settings. Only the machine sets it.
    """

    durable: bool = True
    exclusive: bool = False
    auto_delete: bool = False
    arguments: bytes = b""
    arguments_version: int = Behaviour.RELEASE_0_4

    @property
    def settings(self) -> Settings:
        return settings_of(self.arguments, self.arguments_version)

    def awaits_upgrade(self, version: int = NEWEST) -> bool:
        """Whether an argument has no effect yet, which a group at `version` knows."""
        return version > self.arguments_version and self.settings != settings_of(self.arguments, version)

    def with_arguments(self, arguments: bytes, version: int) -> QueueConfig:
        """The configuration that a group at `version` gives the queue."""
        configure = _build_config_cached if len(arguments) <= CACHED_BYTES_MAX else _build_config
        return configure(self[:3], arguments, version)

    def encode(self) -> bytes:
        flags = self.durable | self.exclusive << 1 | self.auto_delete << 2
        flags |= ARGUMENTS_VERSIONS.index(self.arguments_version) << _CONFIG_FLAG_BITS
        return bytes((CONFIG_VERSION, flags)) + self.arguments

    @staticmethod
    def decode(data: bytes) -> QueueConfig:
        """Raises MalformedCommand if the bytes are too short or of another version."""
        return (_decode_config_cached if len(data) <= CACHED_BYTES_MAX else _decode_config)(data)


def _build_config(flags: tuple[bool, bool, bool], arguments: bytes, version: int) -> QueueConfig:
    settings = settings_of(arguments, version)
    oldest = next(each for each in ARGUMENTS_VERSIONS if settings_of(arguments, each) == settings)
    return QueueConfig(*flags, arguments, oldest)


def _decode_config(data: bytes) -> QueueConfig:
    if len(data) < 2 or data[0] != CONFIG_VERSION or data[1] >> _CONFIG_FLAG_BITS >= len(ARGUMENTS_VERSIONS):
        raise MalformedCommand("not a queue configuration")
    durable, exclusive, auto_delete = unpack_flags(data[1], _CONFIG_FLAG_BITS)
    return QueueConfig(
        durable, exclusive, auto_delete, data[2:], ARGUMENTS_VERSIONS[data[1] >> _CONFIG_FLAG_BITS]
    )


# Queues that are declared alike share one object.
_build_config_cached = lru_cache(CACHED_TABLES_MAX)(_build_config)
_decode_config_cached = lru_cache(CACHED_TABLES_MAX)(_decode_config)


class MessageAction(IntEnum):
    """What a message operation does with the selected messages."""

    DELETE = 1
    MOVE = 2  # to another queue, through the dead-letter outbox
    REDRIVE = 3  # the same, with the exchange and routing key that they had before they died
    DELAY = 4  # until another time


class MessageRange(NamedTuple):
    """Consecutive messages of one enqueue command that an operator has selected.

    Args:
        index: log index of the command.
        command_offset: where it begins in the entry.
        first_record, messages: which of its messages.
        due_ms: when they are due, as browsed. 0: they were ready. See also `WAITING_LETTERS`.
    """

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    command_offset: int
    first_record: int
    messages: int
    due_ms: int = 0


def create_queue(request_id: int, uid: int, config: bytes) -> Parts:
    """Create a queue, unless the uid exists already. `config` is an encoded `QueueConfig`. The reply is None."""
    return frame(CommandKind.CREATE_QUEUE, U64_PAIR.pack(request_id, uid) + config)


def decode_create_queue(data: bytes, body: int, end: int) -> tuple[int, int, QueueConfig]:
    request_id, uid, config = decode_head(U64_PAIR, data, body, end)
    return request_id, uid, QueueConfig.decode(config)


def change_queue(request_id: int, uid: int, revision: int, arguments: bytes) -> Parts:
    """Replace the arguments of a queue. The reply is None or a `Rejection`.

    Args:
        revision: of the arguments. The command changes nothing if the queue has this revision or a newer one.
        arguments: all arguments that are then in force, as an encoded field table.
    """
    return frame(CommandKind.CHANGE_QUEUE, CHANGE_STRUCT.pack(request_id, uid, revision) + arguments)


def backfill(uid: int, revision: int, last: int, entry_traits: Sequence[EntryTraits]) -> Parts:
    """Apply the present settings of a queue to messages that are older than the settings; see `reconfigure`.

    Args:
        revision: of the settings for which the leader has read the entries.
        last: log index. With this command, all messages up to this entry are backfilled.
        entry_traits: what the leader has read in the entries.
    """
    parts = [BACKFILL_STRUCT.pack(uid, revision, last)]
    for one in entry_traits:
        flags = (HAS_TIMES if one.times else 0) | (HAS_KEYS if one.keys else 0)
        flags |= HAS_UNIQUE_IDS if one.unique_ids else 0
        parts.append(ENTRY_TRAITS.pack(*one[:4], len(one.sizes) | flags))
        parts.append(struct.pack(f">{len(one.sizes)}I", *one.sizes))
        if one.times:
            parts += [pack_numbers("Q", one.times[0]), pack_numbers("q", one.times[1])]
        if one.keys:
            parts.append(pack_numbers("I", one.keys))
        if one.unique_ids:
            parts += [U32.pack(len(one.unique_ids)), *map(pack_blob, one.unique_ids)]
    return frame(CommandKind.BACKFILL, b"".join(parts))


def extend_expiries(uid: int, revision: int, last: int, entry_traits: Sequence[EntryTraits]) -> Parts:
    """Like `backfill`, but it only lets messages live longer, and they stay pending (`Behaviour.RELEASE_1_2`)."""
    return backfill(uid, revision, last | ONLY_EXPIRIES_BIT, entry_traits)


def decode_backfill(data: bytes, body: int, end: int) -> tuple[int, int, int, list[EntryTraits]]:
    reader, entry_traits = FieldReader(data, body, end), []
    uid, revision, last = reader.fixed(BACKFILL_STRUCT)
    while reader.has_more:
        *fixed, count = reader.fixed(ENTRY_TRAITS)
        sizes = reader.array("I", count % HAS_UNIQUE_IDS)
        times = (reader.numbers("Q"), reader.numbers("q")) if count & HAS_TIMES else None
        if times and len(times[0]) != len(times[1]):
            raise MalformedCommand
        keys = reader.numbers("I") if count & HAS_KEYS else ()
        ids = [reader.blob() for _ in range(*reader.fixed(U32))] if count & HAS_UNIQUE_IDS else ()
        entry_traits.append(EntryTraits._make((*fixed, sizes, times, keys, ids)))
    return uid, revision, last, entry_traits


def delete_queue(
    request_id: int, uid: int, *, if_unused: bool, if_empty: bool, counts_all: bool = False
) -> Parts:
    """Delete a queue. The reply is a `Rejection`, or what `Removal.of` reads.

    `counts_all`: unacked messages, and dead letters that are on their way, fail `if_empty` too. RabbitMQ's clients
    expect that they do not. Before `Behaviour.RELEASE_1_3` it is ignored, and so are delayed messages.
    """
    return frame(
        CommandKind.DELETE_QUEUE, DELETE.pack(request_id, uid, pack_flags(if_unused, if_empty, counts_all))
    )


def decode_delete_queue(data: bytes, body: int, end: int) -> tuple[int, int, bool, bool, bool]:
    request_id, uid, flags = decode_exact(DELETE, data, body, end)
    if_unused, if_empty, counts_all = unpack_flags(flags, 3)
    return request_id, uid, if_unused, if_empty, counts_all


class PurgeBound(NamedTuple):
    """The messages that a queue had when somebody looked at it.

    Args:
        generation: of the queue. After a move its messages have other log indexes, and the bound covers none.
        end: they lie before this log index, or in a stream before this offset.
        messages: so many were ready. Others from before `end`, such as delayed ones, may have become ready since.
    """

    generation: int
    end: int
    messages: int


def purge(request_id: int, uid: int, bound: PurgeBound | None = None) -> Parts:
    """Drop the ready messages, but not those that clients hold. The reply is as for a deletion.

    A `bound` needs `Behaviour.RELEASE_1_3`.
    """
    if bound is None:
        return frame(CommandKind.PURGE, U64_PAIR.pack(request_id, uid))
    return frame(CommandKind.PURGE, BOUNDED_PURGE_STRUCT.pack(request_id, uid, *bound))


def decode_purge(data: bytes, body: int, end: int, version: int) -> tuple[int, int, PurgeBound | None]:
    if version < Behaviour.RELEASE_1_3 or end - body != BOUNDED_PURGE_STRUCT.size:
        return (*decode_u64_pair(data, body, end), None)
    request_id, uid, *bound = decode_exact(BOUNDED_PURGE_STRUCT, data, body, end)
    return request_id, uid, PurgeBound._make(bound)


def pause_queue(request_id: int, uid: int, *, is_paused: bool, by: str) -> Parts:
    """Pause or resume the consumers of a queue (`Behaviour.RELEASE_0_3`). The reply is None or a `Rejection`.

    `by` names the user. If the queue is paused already, the first user stays recorded.
    """
    body = PAUSE_STRUCT.pack(request_id, uid, is_paused) + by.encode(errors="replace")[:USER_NAME_BYTES_MAX]
    return frame(CommandKind.PAUSE, body)


def decode_pause(data: bytes, body: int, end: int) -> tuple[int, int, bool, bytes]:
    request_id, uid, is_paused, by = decode_head(PAUSE_STRUCT, data, body, end)
    if len(by) > USER_NAME_BYTES_MAX:
        raise MalformedCommand
    return request_id, uid, bool(is_paused), by


def message_op(
    request_id: int, uid: int, action: MessageAction, value: int, selection: Iterable[MessageRange]
) -> Parts:
    """Apply an action to single messages (`Behaviour.RELEASE_0_3`). The reply is their number or a `Rejection`.

    Messages that a consumer has, or that have left the queue, are skipped. Since `Behaviour.RELEASE_1_3`, MOVE and
    REDRIVE reply with `MessagesSent` in place of the number.

    Args:
        value: the uid of the queue that they go to, or the time at which delayed messages are ready; else 0.
        selection: the messages. Before `Behaviour.RELEASE_1_3`, only DELETE and DELAY find delayed ones.
            DELAY finds no waiting dead letter.
    """
    encoded = b"".join([MESSAGE_RANGE.pack(*each) for each in selection])
    return frame(CommandKind.MESSAGE_OP, MESSAGE_OP_STRUCT.pack(request_id, uid, action, value) + encoded)


def decode_message_op(
    data: bytes, body: int, end: int
) -> tuple[int, int, MessageAction, int, list[MessageRange]]:
    request_id, uid, action, value, ranges = decode_head(MESSAGE_OP_STRUCT, data, body, end)
    if len(ranges) % MESSAGE_RANGE.size or not MessageAction.DELETE <= action <= MessageAction.DELAY:
        raise MalformedCommand
    selection = list(map(MessageRange._make, MESSAGE_RANGE.iter_unpack(ranges)))
    return request_id, uid, MessageAction(action), value, selection
