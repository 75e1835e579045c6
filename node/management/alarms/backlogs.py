"""Names the subscriber whose messages take most memory, for the alarms `slow_subscriber` and `memory`."""

from collections.abc import Iterator
from typing import Final

from node.broker.metadata.records import DIRECT_REPLY_UID_BIT
from node.command_line import warren_command
from node.management.alarms.context import AlarmContext
from node.management.finding import Finding, Text, mention
from node.management.view.node import NodeView
from node.session.clients.client import ClientSession

HELD_ALARM_MS: Final = 3_000
"""A shorter hold is only flow control: the subscriber reads, and its publishers get its pace."""
GENERAL_REMEDY: Final = (
    "let their subscribers read them, or close these connections, which drops the messages"
)


def check_slow_subscribers(context: AlarmContext) -> Iterator[Finding]:
    """Name the heaviest of this node's queues that hold up their publishers."""
    view, held = context.view, context.view.exclusive_backlogs.held
    lasting = [
        uid
        for uid in held
        if (uid & DIRECT_REPLY_UID_BIT or view.metadata.topology.queue_by_uid(uid))
        and context.now_ms - context.onsets.note("held", uid) >= HELD_ALARM_MS
    ]
    if not lasting:
        return
    uid = max(lasting, key=held.__getitem__)
    queue = Text("a queue of direct replies")
    if record := view.metadata.topology.queue_by_uid(uid):
        where = f"exclusive queue {record.name!r} of vhost {record.vhost!r}"
        queue = mention("queue", where, vhost=record.vhost, name=record.name)
    others = f", and so are those of {len(lasting) - 1:,} more" if lasting[1:] else ""
    yield Finding(
        "the publishers of "
        + queue
        + f" are held up{others}, because its waiting messages take {held[uid] >> 20} MiB of memory:",
        remedy_for(view, uid),
    )


def remedy_for(view: NodeView, uid: int) -> Text:
    """What frees the messages of a transient queue of this node."""
    session = _subscriber_of(view, uid)
    if session is None or session.is_internal:
        return Text(GENERAL_REMEDY)
    command = warren_command("connections close", f"{session.peer} -> {session.local.address}")
    lead = "let its subscriber read and acknowledge them, or drop them by closing "
    phrase = f"the connection of user {session.user!r} with `{command}`"
    return lead + mention("user", phrase, vhost=session.vhost, name=session.user)


def _subscriber_of(view: NodeView, uid: int) -> ClientSession | None:
    """A queue of direct replies has no record, but always has its consumer."""
    sessions, record = view.clients.sessions(), view.metadata.topology.queue_by_uid(uid)
    if record is not None and record.owner is not None:
        return next((each for each in sessions if each.id == record.owner.session), None)
    return next((each for each in sessions for consumer in each.consumers() if consumer.uid == uid), None)
