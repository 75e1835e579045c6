"""Both sides of a takeover. All that the old connection has sent takes effect before the new one begins.

The home shard refuses a newcomer while the session has an owner, and asks that owner to leave. The owner reads what its
client has sent, closes, waits for its requests, and gives the session up. The newcomer repeats its command meanwhile,
as in node/session/delivery/succession.py, so the shard keeps no state for this. The end of the owner's node frees the
session too, and at a deadline the newcomer takes it by force.
"""

from collections.abc import Callable, Generator
from typing import Any, Final

from node.broker.effects import Rejection, TakeoverRequested
from node.limits import REQUEUE_TIMEOUT_MS
from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.refusal import taken_over
from node.session.pending_requests import Script, Signal, Task

QUICK_ATTEMPTS: Final = 3
"""Without a pause. An owner whose client has said DISCONNECT needs no more rounds than that."""
QUIET_MS: Final = 50
"""An owner whose client has sent nothing for so long has read it all."""
READ_OLD_OWNER_MS_MAX: Final = 500
"""An owner whose client goes on sending is read for so long."""
BLOCKED_MS_MAX: Final = 3_000
"""One that back-pressure keeps from being read gets so long. Some devices wait only 4 s for CONNACK."""
NEWER_OWNER_MARGIN_MS: Final = 1_000
"""An owner that has connected so long after an attempt was submitted has overtaken it, even if the clocks differ."""

Attempt = Callable[[bool], Generator[None, Any, object]]


# The newcomer


def open_in_turn(session: MqttClient, vhost: str, attempt: Attempt) -> Generator[None, Any, object]:
    """Returns the reply to the last `attempt(in_turn)`. It is `PRECEDED` only if the owner `refuses_takeover`.

    A device that connects anew for each message may have several connections waiting. Those of a node keep their order.
    """
    lines, key = session.service.lines, (vhost, session.user, session.client_id)
    line = lines.setdefault(key, {})
    line[session.id] = is_first = Signal()
    try:
        if len(line) > 1:
            yield from session.script.wait(is_first)
            yield from session.script.wait(session.service.next_turn)
        return (yield from _retry_open(session, attempt))
    finally:
        was_first = next(iter(line)) == session.id
        del line[session.id]
        if not line:
            del lines[key]
        elif was_first:
            next(iter(line.values())).fire()


def _retry_open(session: MqttClient, attempt: Attempt) -> Generator[None, Any, object]:
    successions, attempts = session.context.successions, 0
    with successions.register_newcomer(session.id) as newcomer:
        while True:
            if newcomer.is_predecessor_alive and session.has_hung_up:
                return Rejection.PRECEDED
            reply = yield from attempt(successions.must_wait(newcomer))
            if reply is not Rejection.PRECEDED:
                return reply
            attempts += 1
            if attempts >= QUICK_ATTEMPTS:
                yield from successions.pause(session.script, newcomer)


def newer_owner_cutoff_ms(session: MqttClient) -> int:
    """An owner that has connected after this time stays.

    While an attempt waits in a busy cluster, its client may give up and connect again. If it has not, it tries again.
    """
    return (
        max(accepted_ms(session), 1)
        if session.has_hung_up
        else session.node.cluster_ms() + NEWER_OWNER_MARGIN_MS
    )


def accepted_ms(session: MqttClient) -> int:
    """When its socket was accepted, by the cluster's clock."""
    return session.node.cluster_ms() - (session.node.now_ms() - session.connected_ms)


# The owner


def refuses_takeover(session: MqttClient, asked: TakeoverRequested) -> bool:
    """A client that has hung up during a slow login must not throw out its own next connection."""
    is_leaving = session.has_hung_up or session.mqtt.closing
    return not is_leaving and 0 < asked.hung_up_accepted_ms < accepted_ms(session)


def hand_over_session(task: Task, session: MqttClient, give_up: Callable[[], None]) -> Script:
    """Close when the socket has been read and quiet for a while: a DISCONNECT may be in it, or behind a backlog.

    `give_up` frees the session without waiting for its requests.
    """
    node = session.node
    asked_ms = read_ms = node.now_ms()  # since when the socket is read
    while not (session.ended or session.mqtt.closing):
        read_count = session.read_count
        yield from task.sleep(QUIET_MS)
        now_ms, is_blocked = node.now_ms(), session.mqtt.reading_paused or session.has_input
        is_blocked |= session.read_count == read_count and session.context.timers.has_unread(session.conn)
        read_ms = now_ms if is_blocked else read_ms
        is_quiet = session.read_count == read_count and not is_blocked
        if is_quiet or now_ms - read_ms >= READ_OLD_OWNER_MS_MAX or now_ms - asked_ms >= BLOCKED_MS_MAX:
            session.leave(taken_over())
    session.changed = session.changed or Signal()
    while session.uid and (left_ms := asked_ms + REQUEUE_TIMEOUT_MS - node.now_ms()) > 0:
        yield from task.wait(session.changed, left_ms)
    if session.uid:
        give_up()
