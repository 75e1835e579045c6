"""Drops what a node keeps of users and vhosts that were deleted: their route caches and their counters.

It compares with the metadata instead of following its effects. A snapshot has none, and a message that is under way
can bring an entry back.
"""

from collections.abc import Mapping

from node.session.clients.connection import ClientConnection
from node.session.interfaces import NodeInterface
from node.session.monitoring.counters import NodeCounters
from node.session.publishing.router import Router


def drop_leftovers(
    node: NodeInterface, sessions: Mapping[int, ClientConnection], router: Router, counters: NodeCounters
) -> None:
    """What a connection still refers to stays until a later call. The name "" is nobody's, and always stays."""
    metadata = node.metadata
    router.clear_stale_plans()
    owners = {*router.owners(), *[(vhost, "") for vhost in counters.vhost_names()]}
    gone = {
        (vhost, user)
        for vhost, user in owners
        if (vhost and metadata.topology.exchange(vhost, "") is None)
        or (user and metadata.accounts.user(user) is None)
    }
    if gone:
        for session in sessions.values():
            gone.discard((session.vhost, session.user))
            gone.discard((session.vhost, ""))
        router.drop_plans(gone)
        counters.drop_vhosts({vhost for vhost, user in gone if not user})
