"""Names the subscriber with the largest backlog, for the alarms `slow_subscriber` and `memory`."""

from collections.abc import Iterator
from typing import Final

from node.command_line import warren_command
from node.management.alarms.context import AlarmContext
from node.management.finding import Finding, Text, mention
from node.management.view.node import NodeView
from node.session.clients.client import ClientSession

BACKLOG_ALARM_MS: Final = 10_000
"""A backlog that leaves the disk sooner was only a burst."""
LOSS_ALARM_MS: Final = 3_600_000
"""The alarm reports for so long that the disk has lost a part of a backlog."""
GENERAL_REMEDY: Final = (
    "let their subscribers read them, or close these connections, which drops the messages"
)


def check_slow_subscribers(context: AlarmContext) -> Iterator[Finding]:
    """Report that the backlogs of this node's exclusive queues take much of its disk, or that the disk fails them."""
    view, backlogs = context.view, context.view.exclusive_backlogs
    if backlogs.failed_read_ms is not None and view.now_ms() - backlogs.failed_read_ms < LOSS_ALARM_MS:
        problem = "messages of exclusive queues were lost, because the disk did not return them:"
        yield Finding(problem, "look for errors in the kernel's log, and replace the disk")
    if backlogs.write_error:
        problem = f"stay in memory, because the disk takes no more ({backlogs.write_error})"
    elif backlogs.disk_bytes >= backlogs.share_bytes:
        problem = f"take {backlogs.disk_bytes >> 20} MiB of this node's disk"
    else:
        return
    if context.now_ms - context.onsets.note("spilled") < BACKLOG_ALARM_MS and not backlogs.write_error:
        return
    _, uid = backlogs.heaviest()
    queue = Text("a queue of direct replies")
    if record := view.metadata.topology.queue_by_uid(uid):
        where = f"exclusive queue {record.name!r} of vhost {record.vhost!r}"
        queue = mention("queue", where, vhost=record.vhost, name=record.name)
    if uid:
        problem = f"the backlogs of exclusive queues {problem}, and the largest is that of "
        yield Finding(problem + queue + ":", remedy_for(view, uid))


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
