"""Encoders of commands that old logs have, and that no node sends."""

from node.broker.queues.commands.consuming import GET_STRUCT
from node.broker.queues.commands.fields import pack_text
from node.broker.queues.commands.framing import CommandKind, Parts, frame
from node.broker.queues.mqtt.commands import LIST_STRUCT


def get_one(request_id: int, session: int, consumer: int, uid: int) -> Parts:
    """Like `get_some`, without read-ahead."""
    return frame(CommandKind.GET, GET_STRUCT.pack(request_id, session, consumer, uid))


def list_sessions(request_id: int, vhost: int, after: str, count: int) -> Parts:
    """Like `find_session`, for the next `count` client ids."""
    return frame(
        CommandKind.LIST_SESSIONS, LIST_STRUCT.pack(request_id, vhost, count, False) + pack_text(after)
    )
