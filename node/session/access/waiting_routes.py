"""Routes that wait for an exchange: dead letters, alternate exchanges and policies name it, and outlast it.

Such a route may have been made while the exchange had another type, for which no topic permission counts. So a new
topic exchange checks the authors of these routes, as if they made them now. The permissions of a token or a server are
known only while their user is connected, so such an author is checked if it declares the exchange itself.
"""

from collections.abc import Iterator
from functools import partial
from typing import Any, Final, NamedTuple

from node.broker.metadata.accounts.permissions import resource_name
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.definition import ALTERNATE
from node.broker.metadata.records import POLICY_COMPONENT
from node.errors import PreconditionFailed
from node.session.access.access_control import AccessSource, DetachedPrincipal, Principal
from node.session.access.forwarding import dead_letter_target, may_write_topic, targets_of_policy
from node.session.access.remote_checks import decided
from node.session.clients.sequencer import Sequencer
from node.session.pending_requests import Script

STEPS_PER_TICK_MAX: Final = 5_000
"""Of the search, which has one for each queue and exchange of the vhost."""


class _Route(NamedTuple):
    """`source`: the queue, exchange or policy, in words. `key`: None if the messages keep their own."""

    source: str
    author: str
    key: str | None


def check_new_topic_exchange(script: Sequencer[Any], name: str) -> Script:
    """Raise 406 if a route that waits for this exchange would pass the topic permission of its author."""
    session = script.session
    metadata = session.node.metadata
    if not metadata.accounts.has_topic_permissions(session.vhost, name) and (
        yield from decided(script, session, partial(may_write_topic, session, name, None))
    ):
        return
    for number, route in enumerate(_routes_into(metadata, session.vhost, name), 1):
        if route and (
            error := (yield from decided(script, session, partial(_route_error, session, name, route)))
        ):
            raise error
        if not number % STEPS_PER_TICK_MAX:
            yield from script.next_tick()


def check_imported_topic_exchange(node: AccessSource, vhost: str, name: str) -> None:
    """The same for an import, which knows only the stored users."""
    if node.metadata.accounts.has_topic_permissions(vhost, name):
        importer = DetachedPrincipal(node, "", None, vhost, None)
        for route in filter(None, _routes_into(node.metadata, vhost, name)):
            if error := _route_error(importer, name, route):
                raise error


def _route_error(declarer: Principal, exchange: str, route: _Route) -> PreconditionFailed | None:
    """A stored administrator is not checked: it may have imported the route, and could grant itself the permission."""
    author = declarer
    if declarer.grant is None or declarer.user != route.author:
        user = declarer.node.metadata.accounts.user(route.author)
        if user is None or "administrator" in user.tags:
            return None
        author = DetachedPrincipal(declarer.node, user.name, None, declarer.vhost, None)
    if may_write_topic(author, exchange, route.key):
        return None
    keys = "every routing key" if route.key is None else f"the routing key '{route.key}'"
    return PreconditionFailed(
        f"{route.source} would pass the topic permission of user '{route.author}' at "
        f"{resource_name('exchange', exchange, declarer.vhost)}: remove that route, or allow the user {keys}"
    )


def _routes_into(metadata: MetadataMachine, vhost: str, exchange: str) -> Iterator[_Route | None]:
    """Those whose author is known. None is a step of the search without a find."""

    def route(source: str, author: str | None, key: str | None) -> _Route | None:
        return _Route(source, author, key) if author else None

    for queue in list(metadata.topology.queues(vhost)):
        name, key = dead_letter_target(queue.arguments) or (None, None)
        is_route = name == exchange and queue.settings.dead_letter_exchange == exchange
        yield route(f"queue '{queue.name}'", metadata.audit.maker_of(queue.uid), key) if is_route else None
    for record in list(metadata.topology.exchanges(vhost)):
        is_route = record.arguments.get(ALTERNATE) == exchange
        yield (
            route(f"exchange '{record.name}'", metadata.audit.maker_of(record.uid), None)
            if is_route
            else None
        )
    for policy in metadata.policies.in_vhost(vhost, is_operator=False):
        if (author := metadata.authors.get(vhost, POLICY_COMPONENT, policy.name)) is not None:
            for target in targets_of_policy(metadata, policy, [exchange]):
                name, key = target or (None, None)
                yield route(f"policy '{policy.name}'", author.user, key) if name == exchange else None
