"""Published messages whose plan is not cached: checks their permissions, and asks the router for their plans.

Single messages are inspected only where a route depends on more than the routing key, and where they are special
(`directives.py`).
"""

import struct
from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from node.broker.exchanges.routable import random_integer, repeatable_integer
from node.broker.metadata.accounts.permissions import resource_name
from node.broker.metadata.records import QueueRecord
from node.broker.queues.commands import MessageOptions
from node.broker.queues.death_headers import routing_keys_in
from node.broker.topics.names import TOPIC_HEADER, routing_key_of, topic_of
from node.errors import AccessRefused, AmqpError, NotFound, PreconditionFailed
from node.limits import COPY_KEYS_MAX
from node.message import codec
from node.message.properties import BasicProperties, decode_header, decode_only_headers
from node.message.published_run import SPECIAL_FLAG, PublishedRun, parse_destination
from node.session.access.access_control import (
    Principal,
    TopicPermissions,
    check_access,
    check_topic,
    may_write_any_key,
    routing_key_checker,
    topic_error,
    topic_permissions,
)
from node.session.access.remote_checks import is_decided
from node.session.access.remote_grant import RemoteGrant
from node.session.access.token_scopes import Identity
from node.session.clients.client import ClientSession
from node.session.flow_control.accounting import RUN_BYTES
from node.session.publishing.bundle import HeaderOptions
from node.session.publishing.digests import with_digests
from node.session.publishing.directives import directives_of, stored_header, with_negated_delay
from node.session.publishing.publisher import Publisher
from node.session.publishing.route_cache import RETURN_PLAN, ReplyPlan, RoutePlan
from node.session.publishing.router import NoPlanYet, QueueHeld
from node.session.publishing.sorter import key_class
from node.session.publishing.topic_routes import TOPIC_EXCHANGE
from node.session.topology import direct_reply

CACHED_KEYS_SIZE_MAX = 512
"""The plan for keys in CC and BCC is cached only if they are this short together, because they are its cache key."""
_new_tuple = tuple.__new__  # makes a named tuple in a third of the time
_LENGTHS = struct.Struct(">II")
_FLAGS_BYTES = 1


class MessageCursor:
    """A cursor over the messages of a run. To an exchange it is the current message (`RoutableMessage`).

    Attributes:
        destination: exchange, routing key and the mandatory flag.
        is_current: the metadata is no older than they are.
        is_special: their properties have directives for the broker.
        left: how many there are from the current one on.
        was_inspected: a route depended on more than the routing key.
        identity: the sequence and the number of the current one, if a link has sent it. Each resend of such a message
            takes the same random route, because only the queue that has it would know it.
    """

    __slots__ = (
        "_address_bytes",
        "_choice_count",
        "_offset",
        "_packed",
        "_random_bytes",
        "_start",
        "destination",
        "identity",
        "is_current",
        "is_special",
        "left",
        "was_inspected",
    )  # fmt: skip

    def __init__(
        self, run: PublishedRun, random_bytes: Callable[[int], bytes], *, is_current: bool = False
    ) -> None:
        self.is_current = is_current
        args, self.left, self._packed = run
        self.destination = parse_destination(args)
        self.is_special = bool(args[-1] & SPECIAL_FLAG)
        self._address_bytes = len(args) - _FLAGS_BYTES
        self._random_bytes = random_bytes
        self._offset = self._start = self._choice_count = 0
        self.identity: tuple[int, int] | None = None
        self.was_inspected = False

    def skip(self) -> None:
        self._offset = codec.skip(self._packed, self._offset, 1)
        self.left -= 1
        if self.identity is not None:
            self.identity, self._choice_count = (self.identity[0], self.identity[1] + 1), 0

    def take(self) -> bytes:
        """The records of all messages that were skipped since the last call."""
        start, self._start = self._start, self._offset
        return self._packed[start : self._offset]

    def header(self) -> bytes:
        """The content header of the current message."""
        size, _ = _LENGTHS.unpack_from(self._packed, self._offset)
        start = self._offset + _LENGTHS.size
        return self._packed[start + self._address_bytes : start + size]

    def rewritten(self, record: bytes, header: bytes) -> bytes:
        """A record of this run with another content header."""
        head_bytes, body_bytes = _LENGTHS.unpack_from(record)
        address = record[_LENGTHS.size : _LENGTHS.size + self._address_bytes]
        lengths = _LENGTHS.pack(len(address) + len(header), body_bytes)
        return b"".join((lengths, address, header, record[_LENGTHS.size + head_bytes :]))

    def headers(self) -> dict[str, Any]:
        self.was_inspected = True
        return decode_only_headers(self.header())

    def properties(self) -> BasicProperties:
        self.was_inspected = True
        return decode_header(self.header())[1]

    def random_below(self, bound: int) -> int:
        self.was_inspected = True
        if self.identity is None:
            return random_integer(self._random_bytes, bound)
        self._choice_count += 1
        return repeatable_integer((*self.identity, self._choice_count), bound)


class RoutedPart(NamedTuple):
    """Messages that follow each other and have one plan: what `Bundler.add` takes.

    Args:
        plan: where they go, perhaps nowhere.
        packed: their records, as they are stored.
        size_bytes: what they count for in flow control.
        header_options: of a single message that has any.
    """

    plan: RoutePlan
    count: int  # type: ignore[assignment]  # as in a run; tuple.count is not used
    packed: bytes
    size_bytes: int
    header_options: HeaderOptions | None = None


def route(
    publisher: Publisher, run: PublishedRun, *, is_current: bool, identity: tuple[int, int] | None = None
) -> tuple[list[RoutedPart], AmqpError | None]:
    """Route a run whose plan is not cached. `identity` is that of its first message; see `MessageCursor`.

    Returns:
        Its parts, in order, and the error of the message after them. Neither: some message is unroutable, which
        counts only when the metadata `is_current`; or the router has no plan yet; or a server has not
        decided the permissions yet (`prefetch_permissions`).

    Raises:
        AccessRefused: 403, the user may not write to the exchange, or it is internal.
        NotFound: 404, there is no such exchange.
    """
    session = publisher.session
    if session.grant is not None and not is_decided(session, partial(prefetch_permissions, session, [run])):
        return [], None
    messages = MessageCursor(run, session.node.random_bytes, is_current=is_current)
    messages.identity = identity
    try:
        if messages.is_special and (key := _cached_key(session, run[0], messages)) is not None:
            parts, error = _route_with_directives(publisher, messages, key)
        elif _check_destination(session, run, messages):
            parts, error = _parts(publisher, run, messages)
        else:
            return [], None
    except NoPlanYet:
        return [], None
    if not is_current and not all(part.plan.groups for part in parts):
        return [], None
    if parts:
        parts[0] = parts[0]._replace(size_bytes=parts[0].size_bytes + RUN_BYTES)
    return parts, error


def first_group_of(publisher: Publisher, run: PublishedRun) -> int:
    """The group that has all queues of the first message of a run. 0: there are several, or none is known yet."""
    args, _, packed = run
    try:
        parts, _ = route(publisher, (args, 1, packed[: codec.skip(packed, 0, 1)]), is_current=False)
    except AmqpError as error:
        error.drop_traceback()
        return 0
    groups = {group for part in parts for group in part.plan.groups}
    return groups.pop() if len(groups) == 1 else 0


def route_to_subscribers(
    publisher: Publisher, run: PublishedRun, *, is_current: bool, identity: tuple[int, int] | None = None
) -> tuple[list[RoutedPart], AmqpError | None]:
    """As `route`, for messages that another broker has accepted, and has given to its lasting queues.

    They reach only subscribers, and are stored as they are. One without a subscriber is dropped, also if its exchange
    is missing: it must not hold up those behind it.
    """
    session = publisher.session
    if session.grant is not None and not is_decided(session, partial(prefetch_permissions, session, [run])):
        return [], None
    messages = MessageCursor(run, session.node.random_bytes, is_current=is_current)
    messages.identity = identity
    exchange, routing_key, _ = messages.destination
    _check_write_access(session, exchange, routing_key)
    check_topic(session, "write", exchange, routing_key)
    _check_named_topics(session, run, messages)
    parts: list[RoutedPart] = []
    while messages.left:
        try:
            plan = _plan_for_subscribers(session, messages)
        except NoPlanYet:
            return [], None
        if not (is_current or plan.groups):
            return [], None
        count = 1 if messages.was_inspected else messages.left
        for _ in range(count):
            messages.skip()
        packed = messages.take()
        parts.append(RoutedPart(plan, count, packed, len(packed) + (0 if parts else RUN_BYTES)))
    return parts, None


def _plan_for_subscribers(session: ClientSession, messages: MessageCursor) -> RoutePlan:
    exchange, routing_key, _ = messages.destination
    copied = messages.headers().get("CC") if messages.is_special else None
    more_keys = tuple(routing_keys_in(copied[:COPY_KEYS_MAX])) if isinstance(copied, list) else ()
    if error := topic_error(session, "write", exchange, more_keys):
        raise error
    of_topics = session.node.metadata.subscribers

    def is_subscriber(queue: QueueRecord) -> bool:
        return queue.owner is not None or queue.auto_delete or of_topics.queue(queue.uid) is not None

    plan = session.context.router.plan(
        session.plans, exchange, (routing_key, *more_keys), messages, accepts=is_subscriber
    )
    if session.context.router.held:
        _check_held(session, messages, plan)
    return plan


def prefetch_permissions(session: ClientSession, runs: list[PublishedRun]) -> None:
    """Make each check that `route` will make for these runs, so that a server is asked for all of them at once."""
    for run in runs:
        messages = MessageCursor(run, session.node.random_bytes)
        exchange, routing_key, _ = messages.destination
        with suppress(AmqpError):
            _check_exchange(session, exchange, routing_key)
            _check_named_topics(session, run, messages)
            while messages.is_special and messages.left:
                topic_error(session, "write", exchange, directives_of(session, messages.header()).keys)
                messages.skip()


def _cached_key(session: ClientSession, args: bytes, messages: MessageCursor) -> Hashable | None:
    """The key of the cached plan for the destination of a special run, which has then passed its checks before."""
    plans = session.plans
    cached = plans.known(session.node.metadata.routes_version)
    key = key_class(args, plans.indexes) or messages.destination
    return key if key in cached else None


def _check_destination(session: ClientSession, run: PublishedRun, messages: MessageCursor) -> bool:
    """Raises 403 or 404, as `route`. False: the metadata must be current first."""
    exchange, routing_key, _ = messages.destination
    try:
        _check_exchange(session, exchange, routing_key)
    except NotFound:
        if messages.is_current:
            raise
        return False
    _check_named_topics(session, run, messages)
    return True


def _check_named_topics(session: ClientSession, run: PublishedRun, messages: MessageCursor) -> None:
    permissions = _topic_write_permissions(session, messages)
    if permissions is not None and TOPIC_HEADER.encode() in run[2]:
        _check_topic_headers(permissions, MessageCursor(run, session.node.random_bytes))


def _parts(
    publisher: Publisher, run: PublishedRun, messages: MessageCursor
) -> tuple[list[RoutedPart], AmqpError | None]:
    args, count, packed = run
    session = publisher.session
    shared_key = _key_class(session, args, messages.destination.exchange)
    if messages.is_special:
        return _route_with_directives(publisher, messages, shared_key or messages.destination)
    plan = _plan_for(session, messages, ())
    if not messages.was_inspected:
        if plan.groups:
            _cache_plan(session, shared_key or args, messages, plan)
        return [RoutedPart(plan, count, packed, len(packed))], None
    parts: list[RoutedPart] = []
    size = 0  # messages that follow each other and go by `plan`
    while True:
        size += 1
        messages.skip()
        following = _plan_for(session, messages, ()) if messages.left else None
        if following is plan:
            continue
        packed = messages.take()
        parts.append(RoutedPart(plan, size, packed, len(packed)))
        if following is None:
            return parts, None
        plan, size = following, 0


def _route_with_directives(
    publisher: Publisher, messages: MessageCursor, plain_key: Hashable
) -> tuple[list[RoutedPart], AmqpError | None]:
    """Each message is a part: the `Bundler` joins those of one plan. `plain_key`: in the cache, without CC and BCC."""
    session = publisher.session
    cached = session.plans.known(session.node.metadata.routes_version)
    parts: list[RoutedPart] = []
    while messages.left:
        header = messages.header()
        try:
            directives = directives_of(session, header)
            header = stored_header(publisher, header) if directives.is_rewritten else b""
        except PreconditionFailed as invalid:
            return parts, invalid
        key = (messages.destination, directives.keys) if directives.keys else plain_key
        if key in cached:
            plan = cached[key].plan
        else:
            exchange = messages.destination.exchange
            error = topic_error(session, "write", exchange, directives.keys)
            if error is not None:
                return parts, error
            messages.was_inspected = False
            plan = _plan_for(session, messages, directives.keys)
            if (
                plan.groups
                and not messages.was_inspected
                and (not directives.keys or _are_keys_cacheable(directives.keys))
            ):
                _cache_plan(session, key, messages, plan)
        if directives.bcc:
            plan = plan.with_options(MessageOptions(bcc=directives.bcc))
        options = directives.header_options
        # A returned message has not waited, and keeps its x-delay.
        if options and options.delay_ms and plan.groups:
            header = with_negated_delay(header or messages.header(), options.delay_ms)
        messages.skip()
        record = messages.take()
        if options and directives.headers:
            options = with_digests(session, options, directives.headers, record)
        stored = messages.rewritten(record, header) if header else record
        parts.append(_new_tuple(RoutedPart, (plan, 1, stored, len(record), options)))
    return parts, None


def _key_class(session: ClientSession, args: bytes, exchange: str) -> tuple[Hashable, ...] | None:
    """The cache key that a run shares with other routing keys. None: its own key must be routed."""
    if session.context.topics.may_reach_subscribers(session.vhost, exchange):
        return None
    plans, name = session.plans, args[1 : 1 + args[0]]
    if name not in plans.indexes:
        indexes = session.node.metadata.topology.key_indexes(session.vhost, exchange)
        if indexes is not None:
            indexes = tuple([plans.memoize(each) if callable(each) else each for each in indexes])
        if indexes is None or may_write_any_key(session, exchange):
            plans.indexes[name] = indexes
        elif isinstance(session.grant, RemoteGrant):  # a key may have to wait for its server
            plans.indexes[name] = None
        else:
            plans.indexes[name] = (*indexes, plans.memoize(partial(routing_key_checker(session), exchange)))
    return key_class(args, plans.indexes)


def _cache_plan(session: ClientSession, key: Hashable, messages: MessageCursor, plan: RoutePlan) -> None:
    exchange, routing_key, _ = messages.destination
    topics, vhost = session.context.topics, session.vhost
    if _topic_write_permissions(session, messages) is not None:
        return  # a later message with this key may name another topic
    if topics.may_reach_subscribers(vhost, exchange):
        topics.watch(vhost, topic_of(routing_key), session.plans, key)
    session.plans.keep(key, exchange, plan)


def _topic_write_permissions(session: ClientSession, messages: MessageCursor) -> TopicPermissions | None:
    """The publisher's topic permission, if it has one and the messages may reach the subscribers of topics."""
    exchange, vhost = messages.destination.exchange, session.vhost
    if exchange != TOPIC_EXCHANGE or not session.context.topics.may_reach_subscribers(vhost, exchange):
        return None
    return topic_permissions(session.node, Identity(session.user, session.grant), vhost, "write", None)


def _check_topic_headers(permissions: TopicPermissions, messages: MessageCursor) -> None:
    """A header chooses among the topics that have one key: `a.b.c` is also that of `a/b.c`. Raises 403."""
    while messages.left:
        topic = messages.headers().get(TOPIC_HEADER)
        is_named = isinstance(topic, str) and routing_key_of(topic).startswith(
            messages.destination.routing_key
        )
        if is_named and not permissions.allows(str(topic)):
            raise permissions.refusal(str(topic))
        messages.skip()


def _are_keys_cacheable(keys: tuple[str, ...]) -> bool:
    return sum(map(len, keys)) + 8 * len(keys) <= CACHED_KEYS_SIZE_MAX


def _check_exchange(session: ClientSession, name: str, routing_key: str) -> None:
    _check_write_access(session, name, routing_key)
    check_publishable(session, name)
    check_topic(session, "write", name, routing_key)


def _check_write_access(session: ClientSession, name: str, routing_key: str) -> None:
    check_access(
        session, "write", *(("queue", routing_key) if session.writes_to_queues else ("exchange", name))
    )


def check_publishable(session: Principal, name: str) -> None:
    """Raise 404 unless the exchange exists, and 403 if it is internal."""
    exchange = session.node.metadata.topology.exchange(session.vhost, name)
    if exchange is None:
        raise NotFound(f"no {resource_name('exchange', name, session.vhost)}")
    if exchange.internal:
        shown = resource_name("exchange", name, session.vhost)
        raise AccessRefused(f"cannot publish to internal {shown}")


def _plan_for(session: ClientSession, messages: MessageCursor, more_keys: tuple[str, ...]) -> RoutePlan:
    exchange, routing_key, is_mandatory = messages.destination
    if not exchange and (reply := direct_reply.target(session.node, routing_key)):
        group, uid = reply
        plan: RoutePlan = ReplyPlan(((group, (uid,)),))
    else:
        plan = session.context.router.plan(session.plans, exchange, (routing_key, *more_keys), messages)
    if session.context.router.held:
        _check_held(session, messages, plan)
    return RETURN_PLAN if is_mandatory and not plan.groups else plan


def _check_held(session: ClientSession, messages: MessageCursor, plan: RoutePlan) -> None:
    """Raises QueueHeld, unless the wait would keep a hold from ending.

    The exclusive queues of a client that has hung up are deleted only after its last message.
    """
    router = session.context.router
    try:
        router.check_held(plan)
    except QueueHeld as held:
        if session.ended and session.has_metadata_state:
            messages.was_inspected = True  # so the plan is not cached for other clients
        else:
            session.context.pressure.hold_up(session, held.uid)
            raise
