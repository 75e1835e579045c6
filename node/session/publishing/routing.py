"""The way of messages whose plan is not known: from the arguments of basic.publish to the queues.

Single messages are looked at only where a route depends on more than the routing key, and where they are special: what
such a message asks (`directives.py`) is part of its plan.
"""

from typing import TYPE_CHECKING, NamedTuple

from node.broker.metadata.accounts.permissions import resource_name
from node.errors import AccessRefused, AmqpError, NotFound, PreconditionFailed
from node.session import direct_reply
from node.session.access_control import check_access, check_topic, topic_error
from node.session.flow_control.accounting import RUN_BYTES
from node.session.publishing.directives import directives_of, kept_header, with_negated_delay
from node.session.publishing.messages import Messages
from node.session.publishing.route_cache import BACK, ReplyPlan, options_for

if TYPE_CHECKING:
    from node.message.published_run import PublishedRun
    from node.session.client import ClientSession
    from node.session.publishing.publisher import Publisher
    from node.session.publishing.route_cache import RoutePlan

KEPT_KEYS_SIZE_MAX = 512
"""The plan for keys in CC and BCC is kept only if they are this short together, because the keys are kept with it."""


class Part(NamedTuple):
    """Messages that follow each other and have one plan: what `Bundler.add` takes.

    Args:
        plan: where they go, perhaps nowhere.
        count: how many there are.
        packed: their records, as they are stored.
        size_bytes: what they count for in the bounds.
        dedup_ids: of each message, or empty.
    """

    plan: "RoutePlan"
    count: int  # type: ignore[assignment]  # as in a run; tuple.count is not used
    packed: bytes
    size_bytes: int
    dedup_ids: tuple[bytes, ...] = ()


def route(
    publisher: "Publisher", run: "PublishedRun", *, is_current: bool
) -> tuple[list[Part], AmqpError | None]:
    """Route a run whose plan is not known.

    Returns:
        Its parts, in order, and what is wrong with the message after them. Neither: no queue takes some message, and
        that is to be believed only when the topology `is_current`.

    Raises:
        AccessRefused: 403, the user may not write to the exchange, or it is internal.
        NotFound: 404, there is no such exchange.
    """
    session = publisher.session
    messages = Messages(run, session.node.random_bytes)
    try:
        _check(session, messages.to.exchange, messages.to.routing_key)
    except NotFound:
        if is_current:
            raise
        return [], None
    parts, fault = _parts(publisher, run, messages)
    if not is_current and not all(part.plan.groups for part in parts):
        return [], None
    if parts:
        parts[0] = parts[0]._replace(size_bytes=parts[0].size_bytes + RUN_BYTES)
    return parts, fault


def _parts(
    publisher: "Publisher", run: "PublishedRun", messages: Messages
) -> tuple[list[Part], AmqpError | None]:
    if messages.is_special:
        return _special(publisher, messages)
    args, count, packed = run
    session = publisher.session
    plan = _find(session, messages, ())
    if not messages.asked:
        if plan.groups:
            session.plans.keep(args, messages.to.exchange, plan)
        return [Part(plan, count, packed, len(packed))], None
    parts: list[Part] = []
    size = 0  # messages that follow each other and go by `plan`
    while True:
        size += 1
        messages.skip()
        following = _find(session, messages, ()) if messages.left else None
        if following is plan:
            continue
        packed = messages.take()
        parts.append(Part(plan, size, packed, len(packed)))
        if following is None:
            return parts, None
        plan, size = following, 0


def _special(publisher: "Publisher", messages: Messages) -> tuple[list[Part], AmqpError | None]:
    """Each message is a part: whoever sorts the parts joins those of one plan."""
    session = publisher.session
    known = session.plans.known(session.node.metadata.routes_version)
    parts: list[Part] = []
    while messages.left:
        header = messages.header()
        try:
            asked = directives_of(session, header)
            header = kept_header(publisher, header) if asked.is_rewritten else b""
        except PreconditionFailed as fault:
            return parts, fault
        key = (messages.to, asked.keys) if asked.keys else messages.to
        if key in known:
            plan = known[key].plan
        else:
            to = messages.to.exchange
            refused = topic_error(session, "write", to, asked.keys)
            if refused is not None:
                return parts, refused
            messages.asked = False
            plan = _find(session, messages, asked.keys)
            if plan.groups and not messages.asked and (not asked.keys or _are_short(asked.keys)):
                session.plans.keep(key, messages.to.exchange, plan)
        options = options_for(session.node, plan.groups, asked.options) if asked.keys else asked.options
        plan = plan.asking(options, has_dedup_ids=asked.dedup_id != b"")
        if options.delay_ms and plan.groups:  # a returned message has not waited, and keeps its x-delay
            header = with_negated_delay(header or messages.header(), options.delay_ms)
        messages.skip()
        record = messages.take()
        stored = messages.rewritten(record, header) if header else record
        parts.append(Part(plan, 1, stored, len(record), (asked.dedup_id,) if asked.dedup_id else ()))
    return parts, None


def _are_short(keys: tuple[str, ...]) -> bool:
    return sum(map(len, keys)) + 8 * len(keys) <= KEPT_KEYS_SIZE_MAX


def _check(session: "ClientSession", name: str, routing_key: str) -> None:
    check_access(session, "write", "exchange", name)
    exchange = session.node.metadata.topology.exchange(session.vhost, name)
    if exchange is None:
        raise NotFound(f"no {resource_name('exchange', name, session.vhost)}")
    if exchange.internal:
        shown = resource_name("exchange", name, session.vhost)
        raise AccessRefused(f"cannot publish to internal {shown}")
    check_topic(session, "write", name, routing_key)


def _find(session: "ClientSession", messages: Messages, more_keys: tuple[str, ...]) -> "RoutePlan":
    """Ask the topology where the first message goes."""
    exchange, routing_key, is_mandatory = messages.to
    metadata = session.node.metadata
    if not exchange and (reply := direct_reply.target(session.node, routing_key)):
        group, uid = reply
        return ReplyPlan(((group, (uid,)),))
    if more_keys:
        records = (
            metadata.topology.route_all(session.vhost, exchange, (routing_key, *more_keys), messages) or ()
        )
    else:
        records = metadata.topology.route(session.vhost, exchange, routing_key, messages) or ()
    for record in records:
        session.context.queue_creator.ensure(record)
    return BACK if is_mandatory and not records else session.plans.to(records)
