"""From a burst of messages to commands for the groups of their queues.

A run whose plan is cached needs nothing but a look-up (`sorter.py`); `uncached.py` finds the plan of any other.
`bundler.py` joins what goes the same way, and `receipt.py` confirms it when the groups have it.
"""

from collections.abc import Hashable
from functools import partial

from node.errors import SoftError
from node.message import codec
from node.message.published_run import SPECIAL_FLAG, PublishedRun, exchange_of
from node.session.clients.client_events import firehose_client
from node.session.flow_control.accounting import RUN_BYTES, charged_bytes
from node.session.publishing.bundler import Bundler
from node.session.publishing.fanout_window import piece_messages_max
from node.session.publishing.loading import LoadBundler, LoadNumbering
from node.session.publishing.named import NamedBundler, NamedPublisher
from node.session.publishing.numbering import NumberedBundler, Numbering
from node.session.publishing.outcomes import Outcomes, ReportingBundler
from node.session.publishing.publisher import Publisher, fanout_window_of
from node.session.publishing.route_cache import CacheEntry, RoutePlan
from node.session.publishing.sorter import key_class, sort_runs
from node.session.publishing.uncached import RoutedPart, route, route_to_subscribers

UnroutablePlans = dict[tuple[Hashable, int], RoutePlan]
"""The plans of a burst that lead nowhere, by key class and flags. No cache has them: each burst needs its barrier."""


class FanoutPaused(Exception):
    """`done` runs are submitted, and the next must `FanoutWindow.wait`. As an exception, it costs others nothing."""

    def __init__(self, done: int) -> None:
        super().__init__()
        self.done = done


class _NotAdmitted(Exception):
    """A run must wait, and be cut if it has more than `count_max` messages."""

    def __init__(self, count_max: int) -> None:
        super().__init__()
        self.count_max = count_max


def publish(  # noqa: C901 - the hot path
    publisher: Publisher,
    runs: list[PublishedRun],
    first_seq: int,
    numbering: Numbering | NamedPublisher | None = None,
    outcomes: Outcomes | None = None,
    *,
    is_current: bool = False,
) -> int:
    """Route a burst, and submit it to the groups of its queues.

    Args:
        publisher: charged for it already.
        first_seq: confirm number of the first message; 0 without confirms.
        numbering: if the publisher is a link, or has a name. The latter needs `outcomes`.
        outcomes: with confirm numbers, it gets what would be returned or raised. Then `runs` may be changed in place.
        is_current: the metadata is no older than the burst.

    Returns:
        How many runs were submitted. The next one has a message that this node cannot route. But a binding made
        elsewhere may not have come here yet: publish the rest once the metadata is current. If it is, the next run
        goes to a queue that moves, or the turn has no time for it: publish the rest after `MovingQueues.ended`.
        Before all that, a server may have to decide its permissions.

    Raises:
        SoftError: 403 or 404 as in `route`, or 406 for a wrong property. All messages before it were submitted.
        FanoutPaused: then the next of `runs` may have been replaced by its pieces.
    """
    session = publisher.session
    context, plans = session.context, session.plans
    known, cached = plans.known(session.node.metadata.routes_version), plans.cheap
    if session.vhost in context.firehose.vhosts:
        known = cached = {}  # the compiled loop would not tell which run takes which plan
    if type(numbering) is NamedPublisher:
        bundler: Bundler = NamedBundler(publisher, first_seq, outcomes, numbering)
    elif outcomes is not None and first_seq:
        bundler = ReportingBundler(publisher, first_seq, outcomes)
    elif numbering is None or not first_seq:
        bundler = Bundler(publisher, first_seq)
    else:
        kind = LoadBundler if type(numbering) is LoadNumbering else NumberedBundler
        bundler, runs = kind(publisher, first_seq, numbering), numbering.addressed(runs)
        if numbering.is_for_subscribers:
            known = cached = {}  # their plans lead to all queues
    sizes = context.counters.sizes
    unroutable: UnroutablePlans = {}
    done = published = 0
    try:
        while True:
            done, count = sort_runs(runs, done, cached, plans.indexes, bundler, sizes)
            published += count
            if done == len(runs):
                break
            before_bytes = bundler.size_bytes
            try:
                if not (
                    (plans.has_costly and _add_if_cached(publisher, runs[done], bundler, known))
                    or _route_and_add(publisher, runs[done], bundler, unroutable, is_current=is_current)
                ):
                    break
            except SoftError as error:
                done += _refuse(publisher, runs, done, bundler, error, bundler.size_bytes - before_bytes)
                continue
            _, count, packed = runs[done]
            published += count
            sizes.add(len(packed) / count, count)
            done += 1
    except _NotAdmitted as pause:
        _cut(publisher, runs, done, pause.count_max)
        raise FanoutPaused(done) from None
    except Exception:
        session.release(charged_bytes(runs) - bundler.size_bytes)
        raise
    finally:
        if published:
            if not publisher.traffic.publish:
                context.counters.publishers[session.protocol_label] += 1
            publisher.traffic.publish += published
            if first_seq:
                session.traffic.publish_confirm += published
        bundler.submit()
        if context.taps.open:
            context.taps.observe_records(session.vhost, [run[1:] for run in runs[:done] if run[2]])
    return done


def _add_if_cached(
    publisher: Publisher, run: PublishedRun, bundler: Bundler, known: dict[Hashable, CacheEntry]
) -> bool:
    """What `sort_runs` does for a plan that is not costly."""
    args, count, packed = run
    if args[-1] & SPECIAL_FLAG:
        return False
    if (entry := known.get(args) or known.get(key_class(args, publisher.session.plans.indexes))) is None:
        return False
    part = RoutedPart(entry.plan, count, packed, len(packed) + RUN_BYTES)
    _admit(publisher, count, [part], bundler)
    entry.count += count
    bundler.add(*part)
    return True


def _admit(publisher: Publisher, count: int, parts: list[RoutedPart], bundler: Bundler) -> None:
    """Raises `_NotAdmitted` for the parts of a run of `count` messages. A transaction is admitted at its commit."""
    if publisher.transaction is not None:
        return
    cost_bytes, count_max = 0, count
    for plan, messages, packed, _, options in parts:
        if plan.is_costly:
            columns = codec.option_columns([packed], plan.priority_max, for_quorum=plan.has_quorum_priorities)
            each_bytes = plan.run_bytes if options or parts[1:2] or _may_differ(columns) else plan.split_bytes
            cost_bytes += max(messages * each_bytes, 0 if plan in bundler.bundles else plan.run_bytes)
            if each_bytes:
                count_max = min(count_max, piece_messages_max(each_bytes))
    if count > count_max or (cost_bytes and not fanout_window_of(publisher).try_admit(cost_bytes)):
        raise _NotAdmitted(count_max)


def _may_differ(columns: tuple[list[int], list[int], object] | None) -> bool:
    """Whether the messages have priorities or times to live, in which they can differ from their neighbours."""
    return columns is not None and bool(columns[0] or columns[1])


def _cut(publisher: Publisher, runs: list[PublishedRun], at: int, count_max: int) -> None:
    """Replace a run by pieces with at most so many messages."""
    args, count, packed = runs[at]
    if count > count_max:
        records = codec.split([packed])
        pieces = [records[start : start + count_max] for start in range(0, count, count_max)]
        publisher.session.charge(RUN_BYTES * (len(pieces) - 1))
        runs[at : at + 1] = [(args, len(each), b"".join(each)) for each in pieces]


def _route_and_add(
    publisher: Publisher,
    run: PublishedRun,
    bundler: Bundler,
    unroutable: UnroutablePlans,
    *,
    is_current: bool,
) -> bool:
    """Route a run whose plan is not cached, and add it. False: it must wait; see `route` and `MatchBudget`."""
    args, count, packed = run
    plans, flags = publisher.session.plans, args[-1]
    if publisher.session.context.router.match_budget.must_wait(publisher.session.conn, plans.vhost):
        return False
    is_traced = plans.vhost in publisher.session.context.firehose.vhosts
    key = key_class(args, plans.indexes) if is_current and not flags & SPECIAL_FLAG else None
    if (plan := unroutable.get((key, flags))) is not None:
        plans.sent(exchange_of(args), plan, count)
        if is_traced:
            _copy_to_firehose(publisher, args, plan, packed)
        bundler.drop(plan, count, packed, len(packed) + RUN_BYTES)
        return True
    if type(bundler) is NumberedBundler:
        route_run = route_to_subscribers if bundler.is_for_subscribers else route
        parts, error = route_run(publisher, run, is_current=is_current, identity=bundler.next_identity)
    else:
        parts, error = route(publisher, run, is_current=is_current)
    if error is not None and isinstance(bundler, ReportingBundler):
        raise error  # before any part: `_refuse` takes the run apart
    for part in parts:
        if part.plan.is_costly:
            _admit(publisher, count, parts, bundler)
            break
    if key is not None and parts and not parts[0].plan.groups:
        unroutable[key, flags] = parts[0].plan
    uncounted = 0  # each message with directives is a part, and those of one plan are counted together
    for following, part in enumerate(parts, 1):
        uncounted += part.count
        if part is parts[-1] or parts[following].plan is not part.plan:
            plans.sent(exchange_of(args), part.plan, uncounted)
            uncounted = 0
        if is_traced:
            _copy_to_firehose(publisher, args, part.plan, part.packed)
        if part.plan.groups:
            bundler.add(*part)
        else:
            bundler.drop(part.plan, part.count, part.packed, part.size_bytes)
    if error is not None:
        raise error
    return bool(parts)


def _copy_to_firehose(publisher: Publisher, args: bytes, plan: RoutePlan, packed: bytes) -> None:
    client = firehose_client(publisher.session, publisher.channel_number)
    publisher.session.context.firehose.published(client, exchange_of(args), plan, packed)


def _refuse(  # noqa: PLR0917 - the state of the loop in `publish`
    publisher: Publisher,
    runs: list[PublishedRun],
    at: int,
    bundler: Bundler,
    error: SoftError,
    added_bytes: int,
) -> int:
    """Refuse a run, or replace it by its messages if only one may be to blame. Returns how many runs are done.

    `added_bytes`: what its messages before that one count for in the bundler.
    """
    args, count, packed = runs[at]
    if not isinstance(bundler, ReportingBundler):
        rest = packed[max(added_bytes - RUN_BYTES, 0) :]
        _note_refused(publisher, [(args, len(codec.split([rest])), rest), *runs[at + 1 :]], error)
        raise error
    if count > 1 and args[-1] & SPECIAL_FLAG:
        error.drop_traceback()
        _cut(publisher, runs, at, 1)
        return 0
    _note_refused(publisher, [runs[at]], error)
    runs[at] = bundler.refuse(runs[at], error)
    return 1


def _note_refused(publisher: Publisher, runs: list[PublishedRun], error: SoftError) -> None:
    """An error that closes the channel also ends the rest of the burst."""
    session, text = publisher.session, error.text
    for args, count, packed in runs:
        session.context.publish_tracer.dropped(
            session, exchange_of(args), count, partial(bytes, packed), text
        )
        text = "an earlier message has closed the channel"
