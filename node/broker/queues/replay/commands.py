"""The commands that replay acknowledged messages (`Behaviour.RELEASE_0_5`)."""

import struct
from typing import Final, NamedTuple

from node.broker.queues.commands.admin import USER_NAME_BYTES_MAX
from node.broker.queues.commands.framing import U64_PAIR, CommandKind, Parts, frame
from node.limits import NEVER_MS

# Request id, uid, a `Period`, token, whether it is a dry run.
START_REPLAY_LAYOUT: Final = struct.Struct(">QQQQQ?")
DROP_HISTORY_LAYOUT: Final = struct.Struct(">QQQ")  # request id, uid, the end of a `Period`


class Period(NamedTuple):
    """When messages were acknowledged, in ms since 1970, without the end. It is widened to whole seconds."""

    since_ms: int = 0
    until_ms: int = NEVER_MS


def start_replay(
    request_id: int, uid: int, period: Period, *, token: int = 0, by: str = "", is_dry_run: bool = False
) -> Parts:
    """The reply is the number of messages, or a `Rejection`: IN_USE while another replay runs.

    A command with the `token` of the queue's last replay gets the same reply, and changes nothing.
    """
    name = by.encode("utf-8", "replace")[:USER_NAME_BYTES_MAX]
    return frame(
        CommandKind.START_REPLAY, START_REPLAY_LAYOUT.pack(request_id, uid, *period, token, is_dry_run) + name
    )


def cancel_replay(request_id: int, uid: int) -> Parts:
    """The messages that have not been delivered stay in the history. The reply is their number or a `Rejection`."""
    return frame(CommandKind.CANCEL_REPLAY, U64_PAIR.pack(request_id, uid))


def drop_history(request_id: int, uid: int, period: Period) -> Parts:
    """Drop the history up to the end of a period (`Behaviour.RELEASE_1_0`), and cancel a replay of any of it.

    The reply is the number of messages or a `Rejection`.
    """
    return frame(CommandKind.DROP_HISTORY, DROP_HISTORY_LAYOUT.pack(request_id, uid, period.until_ms))
