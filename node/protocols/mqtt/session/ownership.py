"""A session is its user's. This says when the connection of another user may end it, and have its client id."""

from node.broker.queues.mqtt.pages import SessionInfo
from node.broker.topics.subscriptions import session_queue_name
from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.permissions import queue_error
from node.session.access.access_control import has_tag
from node.session.access.remote_grant import RemoteGrant
from node.session.publishing.topic_routes import TOPIC_EXCHANGE


def may_replace(session: MqttClient, vhost: str, old: SessionInfo, *, clean_start: bool) -> bool:
    """Who may delete it over HTTP may do so by Clean Start. And a user who cannot use its session locks nobody out.

    The metadata must be current.
    """
    may_configure = not queue_error(session, session_queue_name(session.client_id), "configure", vhost=vhost)
    if clean_start and may_configure and has_tag(session, "administrator"):
        return True
    if old.queue_uid and not may_configure:
        return False
    accounts = session.node.metadata.accounts
    options = session.context.options
    if accounts.user(old.user) is not None:
        refusals = [
            accounts.check_access(old.user, vhost, each, "exchange", TOPIC_EXCHANGE)
            for each in ("read", "write")
        ]
        if not (all(refusals) and options.has_remote_users):  # else a server may give it what it lacks here
            return all(refusals)
    if not (options.takes_tokens or options.has_remote_users):
        return True
    if isinstance(session.grant, RemoteGrant):
        return may_configure  # its server knows the client id, and whose it is
    # The user of a token or a server is not stored either. It is not a deleted one if it is connected. Otherwise only
    # a stored user takes its place, and only one who could delete its queue anyway.
    return not old.node and session.grant is None and may_configure
