"""The begin and the end of a connection at its session's home shard.

One command there makes this connection the owner of the session, and stores its will. The last owner goes first, on
whichever node that is (takeover.py).
"""

from collections.abc import Generator
from dataclasses import replace
from functools import partial
from typing import Any, Final

from cluster.types import METADATA_GROUP
from node.broker.effects import Rejection, SessionOpened
from node.broker.metadata.audit.commands import Detail, record_external_change
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.pages import SessionInfo, decode_sessions
from node.broker.topics.subscriptions import (
    BRIDGE_CLIENT_ID,
    Subscription,
    queue_names_of,
    session_queue_name,
)
from node.limits import HANDSHAKE_TIMEOUT_MS
from node.protocols.mqtt.connection.events import Connect, Will
from node.protocols.mqtt.records import pack_will
from node.protocols.mqtt.session import takeover
from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.login import check_vhost, log_in
from node.protocols.mqtt.session.permissions import client_id_error, publish_error, queue_error, refusal_of
from node.protocols.mqtt.session.publishing import wills
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.session.retained import RetainedScan
from node.protocols.mqtt.wire.reasons import Reason
from node.session.access import login
from node.session.access.access_control import has_tag
from node.session.access.remote_grant import RemoteGrant
from node.session.flow_control import charges
from node.session.interfaces import LINK, RequestRefused
from node.session.pending_requests import NoReply, Script, Task
from node.session.publishing.topic_routes import TOPIC_EXCHANGE

ASSIGNED_ID_BYTES: Final = 12
UNAVAILABLE_TEXT: Final = "MQTT is not available: a shard has no majority"
NO_SESSION: Final = SessionOpened(0, False, 0, 1, (), (), has_will_pending=False)


def take_session(session: MqttClient, packet: Connect) -> Generator[None, Any, SessionOpened]:
    """A client that has hung up, and has a newer connection by now, gets no session. Its messages still count."""
    node, service = session.node, session.service
    session.client_id = packet.client_id or f"warren-{node.random_bytes(ASSIGNED_ID_BYTES).hex()}"
    session.expiry_s = min(packet.session_expiry_s, service.options.session_expiry_s_max)
    size_bytes = _size_of(packet)
    login_bytes = size_bytes + len(packet.user or "") + len(packet.password or b"")
    vhost = yield from log_in(session, packet, charges.LOGIN.plus(login_bytes))
    yield from _await_shards(session, vhost)
    if session.opening is not None:  # a clean session has no queue in a shard
        has_queue = packet.client_id and session.expiry_s
        yield from session.opening.await_handover(session.script, session.home if has_queue else 0)
    check_vhost(session, vhost)
    if packet.client_id and not session.is_internal:
        yield from _check_client_id(session, vhost)
    packet = yield from _check_will(session, vhost, packet)
    if packet.will is not None and (yield from _adds_retained_in_alarm(session, vhost, packet.will)):
        yield from session.admit(charges.RETAINED.times(1, size_bytes))
    charge = charges.SESSION if size_bytes <= charges.SMALL_BYTES_MAX else charges.LARGE_SESSION
    charge, key = charge.times(1, size_bytes), (vhost, session.client_id)
    session.context.memory.replace(charge, key)
    yield from session.admit(charge)
    opened = yield from _open_in_turn(session, vhost, packet, 0, session.user)
    if opened is Rejection.OTHER_USER:
        opened = yield from _replace_session(session, vhost, packet)
    if opened is Rejection.OTHER_USER:
        text = f"the session of client id {session.client_id[:100]!r} is another user's: choose another id"
        raise Refusal(Reason.NOT_AUTHORIZED, text)
    if opened is Rejection.PRECEDED:
        opened, session.expiry_s = NO_SESSION, 0
    assert isinstance(opened, SessionOpened), opened
    login.enter(session, vhost)
    service.counters.connections[session.protocol] += 1
    check_vhost(session, vhost)  # the user or the vhost may have been deleted meanwhile
    session.is_persistent = opened.is_present or session.expiry_s > 0
    if session.is_persistent and not opened.is_present:
        yield from _admit_persistent(session)
    if (
        session.is_persistent
        and packet.will is not None
        and packet.will.delay_s
        and size_bytes > charges.SMALL_BYTES_MAX
    ):
        session.context.memory.keep_reserved(session, charge, key)
    if packet.will is not None and opened is not NO_SESSION and _would_wait(session, packet.will, opened):
        yield from _admit_waiting_will(session, charges.WAITING_WILL.times(1, size_bytes))
    return opened


def await_will(session: MqttClient) -> Script:
    """The will of the last owner must come before what the client publishes now."""
    uid = session.node.metadata.vhosts.uid_of(session.vhost)
    yield from session.script.ask(session.home, mqtt_commands.await_will, uid, session.client_id)


def _check_client_id(session: MqttClient, vhost: str) -> Script:
    """The permissions of an external user are known only while it logs in, so its session notes the answer."""
    is_required = session.service.options.checks_client_id
    if not is_required and session.grant is None:
        return
    if error := (yield from session.decided(partial(client_id_error, session, vhost))):
        refusal = refusal_of(session, f"its client id needs a permission (mqtt_check_client_id): {error}")
        if is_required:
            raise refusal
        session.lacks_id_permission = not refusal.is_temporary


def _check_will(session: MqttClient, vhost: str, packet: Connect) -> Generator[None, Any, Connect]:
    """Returns the packet without a will that is dropped."""
    if packet.will is None:
        return packet
    error = yield from session.decided(partial(publish_error, session, vhost, packet.will.header.topic))
    if not error:
        return packet
    session.service.counters.forbidden += 1
    refusal = refusal_of(session, f"its will: {error}")
    if refusal.is_temporary or not session.service.options.drops_forbidden:
        raise refusal
    text = f"MQTT client {session.client_id[:100]!r}: its will is dropped: {error}"
    session.context.outputs.append(RequestRefused(session.conn, text))
    return replace(packet, will=None)


def _size_of(packet: Connect) -> int:
    """What the home shard keeps of it."""
    will = packet.will
    will_bytes = len(will.header.topic) + len(will.header.properties) + len(will.payload) if will else 0
    return len(packet.client_id) + will_bytes


def _adds_retained_in_alarm(session: MqttClient, vhost: str, will: Will) -> Generator[None, Any, bool]:
    """Whether the will would add a retained topic during a memory alarm. That outlasts the session's reserve."""
    if not (will.header.retain and will.payload and session.context.memory.has_any_alarm):
        return False
    scan = RetainedScan(session.service, vhost, [(will.header.topic, Subscription(0))])
    while not scan.is_done:
        if any((yield from scan.read_page(session.script))):
            return False
    return True


def _admit_persistent(session: MqttClient) -> Script:
    """Only the home shard knows that a session is new. If it is refused, it ends with its connection."""
    expiry_s, session.expiry_s, session.has_will = session.expiry_s, 0, False
    yield from session.admit(charges.PERSISTENT_SESSION)
    session.expiry_s, session.has_will = expiry_s, True


def _would_wait(session: MqttClient, will: Will, opened: SessionOpened) -> bool:
    """Whether the will may have to stay in the outbox. A little room lets only few of them out."""
    return session.context.memory.has_any_alarm and (
        opened.has_will_pending
        or wills.is_costly(session.service, session.vhost, session.client_id, will.header)
    )


def _admit_waiting_will(session: MqttClient, charge: charges.Charge) -> Script:
    """Each connection may leave one behind, so the charge stays. A connection that is refused leaves none."""
    session.has_will = False
    yield from session.admit(charge)
    session.has_will = True
    session.context.memory.keep_reserved(session, charge, (session.vhost, session.user))


def _await_shards(session: MqttClient, vhost: str) -> Script:
    """A node that has just started needs a moment to join the subscribers, and to hear from the shards."""
    service, node = session.service, session.node
    deadline_ms = node.now_ms() + HANDSHAKE_TIMEOUT_MS
    while signal := service.obstacle() or service.obstacle(
        service.shard_of(vhost, session.client_id), service.shard_of(vhost)
    ):
        if node.now_ms() >= deadline_ms:
            raise Refusal(Reason.SERVER_BUSY, UNAVAILABLE_TEXT)
        yield from session.script.wait(signal, deadline_ms - node.now_ms())
    session.home = service.shard_of(vhost, session.client_id)


def _replace_session(session: MqttClient, vhost: str, packet: Connect) -> Generator[None, Any, object]:
    """Another user has the client id. Returns the reply to a second attempt, or the same refusal."""
    script, uid = session.script, session.node.metadata.vhosts.uid_of(vhost)
    found = decode_sessions(
        (yield from script.ask(session.home, mqtt_commands.find_session, uid, session.client_id))
    )
    yield from script.barrier()  # its user may be newer than this node's metadata
    old = next((each for each in found if each.user != session.user), None)
    if old is not None and session.kind is LINK and not packet.clean_start:
        # A bridge, whose client id no user chooses. Its session outlasts a change of the user whose permissions it has.
        return (yield from _open_in_turn(session, vhost, packet, 0, old.user))
    if old is not None:
        check = partial(_may_replace, session, vhost, old, clean_start=packet.clean_start)
        if not (yield from session.decided(check)):
            return Rejection.OTHER_USER
    return (yield from _open_in_turn(session, vhost, packet, old.session if old else 0, session.user))


def _may_replace(session: MqttClient, vhost: str, old: SessionInfo, *, clean_start: bool) -> bool:
    """Whether this connection may end the session of another user, and have its client id. The metadata is current.

    Who may delete it over HTTP may do so by Clean Start. A user with the permission for the id displaces one without.
    And a user who cannot use its session locks nobody out.
    """
    if _lacks_id_permission(session, vhost, old) and not client_id_error(session, vhost):
        return True
    may_configure = not queue_error(session, session_queue_name(session.client_id), "configure", vhost=vhost)
    if clean_start and may_configure and has_tag(session, "administrator"):
        return True
    if old.queue_uid and not may_configure:
        return False
    accounts = session.node.metadata.accounts
    options = session.context.options
    has_backends = options.takes_tokens or options.has_remote_users
    if accounts.user(old.user) is not None and not (old.is_external and has_backends):
        refusals = [
            accounts.check_access(old.user, vhost, each, "exchange", TOPIC_EXCHANGE)
            for each in ("read", "write")
        ]
        if not (all(refusals) and options.has_remote_users):  # else a server may give it what it lacks here
            return all(refusals)
    if not has_backends:
        return True
    if isinstance(session.grant, RemoteGrant):
        return may_configure  # its server knows the client id, and whose it is
    if old.is_external:
        return False
    # Its user is deleted, or has last logged in before release 1.1, which may have been by a token or a server. So only
    # a stored user takes its place, only while it is away, and only one who may configure its queue.
    return not old.node and session.grant is None and may_configure


def _lacks_id_permission(session: MqttClient, vhost: str, old: SessionInfo) -> bool:
    """Whether that is known of the user of another session. A bridge needs none, because no user chooses its id."""
    if old.is_external:
        return old.lacks_id_permission
    accounts = session.node.metadata.accounts
    if accounts.user(old.user) is None or BRIDGE_CLIENT_ID.fullmatch(old.client_id):
        return False
    return all(
        accounts.check_access(old.user, vhost, "configure", "queue", queue)
        for queue in queue_names_of(old.client_id)
    )


def _open_in_turn(
    session: MqttClient, vhost: str, packet: Connect, replaces: int, owner: str
) -> Generator[None, Any, object]:
    def attempt(in_turn: bool) -> Generator[None, Any, object]:
        script = partial(_open_session, replaces=replaces, owner=owner, in_turn=in_turn)
        return session.script.shield(script, session, vhost, packet)

    return takeover.open_in_turn(session, vhost, attempt)


def _open_session(
    task: Task,
    session: MqttClient,
    vhost: str,
    packet: Connect,
    *,
    replaces: int,
    owner: str,
    in_turn: bool,
) -> Generator[None, Any, object]:
    """A script of its own: if the client is gone by then, its session must still close."""
    will, session.has_will = packet.will, True
    stored_user = session.user if session.grant is None else None
    vhost_uid = session.node.metadata.vhosts.uid_of(vhost)
    opening = session.context.batcher.ask(
        task,
        session.home,
        mqtt_commands.open_session,
        session.id,
        vhost_uid,
        session.client_id,
        owner,
        clean_start=packet.clean_start or replaces > 0,
        expiry_s=session.expiry_s,
        will=pack_will(will.header, will.payload, stored_user) if will is not None else b"",
        will_delay_s=will.delay_s if will is not None else 0,
        replaces=replaces,
        in_turn=in_turn,
        is_external=session.grant is not None and session.kind is not LINK,
        lacks_id_permission=session.lacks_id_permission,
        hung_up_accepted_ms=takeover.newer_owner_cutoff_ms(session),
    )
    try:
        reply = yield from opening
    except Exception as error:
        if not isinstance(error, NoReply):
            task.requests.run(_end_if_open, session, vhost_uid)
        raise
    if isinstance(reply, SessionOpened):
        session.uid, session.generation = reply.session, reply.generation
        session.service.sessions[session.id] = session
        if replaces:
            task.requests.run(_audit_replacement, vhost, session.client_id, session=session)
    if session.ended:
        end_connection(session, 0)
    return reply


def _end_if_open(task: Task, session: MqttClient, vhost_uid: int) -> Script:
    """A bug has lost the reply, so only the home shard knows whether the connection has the session."""
    reply = yield from task.ask(session.home, mqtt_commands.find_session, vhost_uid, session.client_id)
    for found in decode_sessions(reply):
        if (found.node, found.connection) == (session.node.node_id, session.id):
            session.uid, session.service.sessions[session.id] = found.session, session
            end_connection(session, 0)


def _audit_replacement(task: Task, vhost: str, client_id: str) -> Script:
    """The record of the session's queue names only the broker."""
    detail = Detail("mqtt_session", "deleted", vhost, client_id, cause="another user has taken its client id")
    yield from task.ask(METADATA_GROUP, record_external_change, detail)


def end_connection(session: MqttClient, first_unsent: int) -> None:
    """See `mqtt_commands.end_connection`. It does nothing if the session is not open."""
    uid, session.uid = session.uid, 0
    if not uid:
        return
    del session.service.sessions[session.id]
    session.context.consumers.submit_settlements(session.home)
    node, heard_ts = session.node, 0
    if session.has_will:
        heard_ts = node.cluster_ms() - (node.now_ms() - (session.mqtt.silent_since_ms or node.now_ms()))
    command = mqtt_commands.end_connection(
        0,
        session.id,
        uid,
        has_will=session.has_will,
        expiry_s=session.expiry_s,
        first_unsent=first_unsent,
        heard_ts=heard_ts,
    )
    session.node.submit(session.home, command, is_deferred=session.context.batcher.is_batching)
