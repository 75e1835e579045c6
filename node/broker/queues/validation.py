"""Checks the commands that come from another node, before they are appended to the log of a queue machine."""

import struct
from typing import Final

from cluster.replication.hollow import MAGIC
from node.broker.errors import UnknownCommand
from node.broker.queues.commands import MalformedCommand, framing, hollow
from node.broker.queues.commands.publishing import ENQUEUE_KINDS, enqueue_layout, is_placeholder
from node.broker.queues.moves.copy_commands import decode_messages
from node.broker.queues.parts import PARTS
from node.message import codec

_COPY_MESSAGES: Final = int(framing.CommandKind.COPY_MESSAGES)
_RECORD_FINDERS: Final = {kind: finder for part in PARTS for kind, finder in part.RECORD_FINDERS.items()}


def are_valid(data: bytes, offset: int) -> bool:
    """Whether all commands in `data[offset:]` have a known kind, and whether their messages can be read.

    `apply` ignores other malformed bodies. But it does not read messages, so damaged ones would reach a delivery.
    A hollow entry is checked as a whole.
    """
    if data[:3] == MAGIC:
        return hollow.is_valid(data)
    try:
        for kind, command_offset, body, end in framing.frames(data, offset):
            if kind in ENQUEUE_KINDS:
                records, count = enqueue_layout(data, command_offset)
                if not codec.are_records(data, records, count, end):
                    return False
            elif kind == _COPY_MESSAGES:
                for start, stop in decode_messages(data, body, end).commands:
                    if not (
                        is_placeholder(data, start)
                        or codec.are_records(data, *enqueue_layout(data, start), stop)
                    ):
                        return False
            elif kind in _RECORD_FINDERS and not all(
                codec.are_records(record, 0, 1, len(record))
                for record in _RECORD_FINDERS[kind](data, body, end)
                if record
            ):
                return False
    except UnknownCommand, MalformedCommand, struct.error:
        return False
    return True
