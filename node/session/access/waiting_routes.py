"""Routes that wait for an exchange: dead letters, alternate exchanges and policies name it, and outlast it.

Such a route may have been made while the exchange had another type, for which no topic permission counts. So a new
topic exchange checks the authors of these routes, as if they made them now. The permissions of a token or a server are
known only while their user is connected, so the metadata notes with the route if they would not allow it. Then only its
author can declare the topic exchange, once it has the permission.
"""

from collections.abc import Iterator
from functools import partial
from typing import Any, Final, NamedTuple

from node.broker.metadata import changes
from node.broker.metadata.accounts.permissions import resource_name
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.definition import ALTERNATE
from node.broker.metadata.records import (
    CONFINED_EXCHANGE,
    CONFINED_POLICY,
    CONFINED_QUEUE,
    POLICY_COMPONENT,
    LinkCreator,
    LinkPermissions,
)
from node.broker.queues.commands import Parts
from node.errors import PreconditionFailed
from node.session.access.access_control import AccessSource, DetachedPrincipal, Principal
from node.session.access.forwarding import Target, dead_letter_target, may_write_topic, targets_of_policy
from node.session.access.remote_checks import decided
from node.session.clients.sequencer import Sequencer
from node.session.pending_requests import Script

STEPS_PER_TICK_MAX: Final = 5_000
"""Of the search, which has one for each queue and exchange of the vhost."""


class _Route(NamedTuple):
    """`source`: the queue, exchange or policy, in words. `key`: None if the messages keep their own.

    `is_confined`: the token or the server of its author did not allow it for a topic exchange.
    """

    source: str
    author: str
    key: str | None
    is_confined: bool


def confinement_note(maker: Principal, component: str, name: str, target: Target) -> Parts:
    """What must follow the command that makes a route to the target. Mostly that is nothing."""
    if maker.grant is None:
        return ()
    exchange, key = target
    if not exchange or may_write_topic(maker, exchange, key):
        return ()
    return changes.set_author(maker.vhost, component, name, LinkCreator(maker.user, LinkPermissions.NONE))


def check_new_topic_exchange(script: Sequencer[Any], name: str) -> Script:
    """Raise 406 if a route that waits for this exchange would pass the topic permission of its author."""
    session = script.session
    metadata = session.node.metadata
    if not _may_have_forbidden_routes(metadata, session.vhost, name) and (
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
    """The same for an import."""
    if _may_have_forbidden_routes(node.metadata, vhost, name):
        importer = DetachedPrincipal(node, "", None, vhost, None)
        for route in filter(None, _routes_into(node.metadata, vhost, name)):
            if error := _route_error(importer, name, route):
                raise error


def _may_have_forbidden_routes(metadata: MetadataMachine, vhost: str, exchange: str) -> bool:
    return metadata.accounts.has_topic_permissions(vhost, exchange) or metadata.authors.has_confined(vhost)


def _route_error(declarer: Principal, exchange: str, route: _Route) -> PreconditionFailed | None:
    """A stored administrator is not checked: it may have imported the route, and could grant itself the permission."""
    author = declarer
    if declarer.grant is None or declarer.user != route.author:
        if route.is_confined:
            return _refusal(
                declarer.vhost, exchange, route, "let the user declare the exchange with a permission for"
            )
        user = declarer.node.metadata.accounts.user(route.author)
        if user is None or "administrator" in user.tags:
            return None
        author = DetachedPrincipal(declarer.node, user.name, None, declarer.vhost, None)
    if may_write_topic(author, exchange, route.key):
        return None
    return _refusal(declarer.vhost, exchange, route, "allow the user")


def _refusal(vhost: str, exchange: str, route: _Route, remedy: str) -> PreconditionFailed:
    keys = "every routing key" if route.key is None else f"the routing key '{route.key}'"
    return PreconditionFailed(
        f"{route.source} would pass the topic permission of user '{route.author}' at "
        f"{resource_name('exchange', exchange, vhost)}: remove that route, or {remedy} {keys}"
    )


def _routes_into(metadata: MetadataMachine, vhost: str, exchange: str) -> Iterator[_Route | None]:
    """Those whose author is known. None is a step of the search without a find."""

    def route(kind: str, component: str, name: str, author: str | None, key: str | None) -> _Route | None:
        note = metadata.authors.get(vhost, component, name)
        is_confined = note is not None and note.user == author
        return _Route(f"{kind} '{name}'", author, key, is_confined) if author else None

    for queue in list(metadata.topology.queues(vhost)):
        name, key = dead_letter_target(queue.arguments) or (None, None)
        is_route = name == exchange and queue.settings.dead_letter_exchange == exchange
        yield (
            route("queue", CONFINED_QUEUE, queue.name, metadata.audit.maker_of(queue.uid), key)
            if is_route
            else None
        )
    for record in list(metadata.topology.exchanges(vhost)):
        is_route = record.arguments.get(ALTERNATE) == exchange
        yield (
            route("exchange", CONFINED_EXCHANGE, record.name, metadata.audit.maker_of(record.uid), None)
            if is_route
            else None
        )
    for policy in metadata.policies.in_vhost(vhost, is_operator=False):
        if (author := metadata.authors.get(vhost, POLICY_COMPONENT, policy.name)) is not None:
            for target in targets_of_policy(metadata, policy, [exchange]):
                name, key = target or (None, None)
                yield (
                    route("policy", CONFINED_POLICY, policy.name, author.user, key)
                    if name == exchange
                    else None
                )
