"""What a change of policies or of live arguments destroys or switches off, worked out before it is made.

Only what the change takes away counts: a limit that a queue keeps within drops nothing yet.
"""

from collections.abc import Callable, Iterable, Iterator
from enum import StrEnum
from itertools import chain
from typing import Any, Final, NamedTuple

from node.broker.argument_conflicts import find_conflicts
from node.broker.argument_tables import decode_table
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.definition import FEDERATION_KEYS
from node.broker.metadata.records import ExchangeRecord, QueueRecord
from node.broker.quantities import spell_milliseconds
from node.broker.queue_arguments import NEVER_REACHED_BYTES, Settings, age_ms, rate_interval_ns
from node.broker.queues.dedup_summary import DISPLACED_IDS_MAX, DISPLACED_MS, IDS_MAX, IDS_WITH_WINDOW_MAX
from node.broker.queues.move_room import has_length_limit
from node.broker.queues.replay.summary import HistorySummary, ReplayProgress
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.links.federation.upstreams import UPSTREAM, selected_members
from node.management.effects.letter_fates import DROPPED, WAITS, Forecast
from node.management.effects.letter_routes import Doomed, Routed, route_doomed
from node.management.effects.proposal import Record, noun_of
from node.management.queries import read_row
from node.management.stats.cluster import ClusterStats
from node.management.stats.queue_reader import read_queues
from node.management.stats.replicas import QueueStats
from node.management.stats.streams import StreamStats
from node.management.view.node import NodeView
from node.system.cooperative import clear_cooperatively, yield_if_due
from node.units import format_duration

EXPIRY_MARGIN_MS: Final = 30_000
"""A message that is this close to a new limit of age may be gone before the operator has checked the change."""


class Effect(StrEnum):
    DROPS_MESSAGES = "drops_messages"
    STRANDS_DEAD_LETTERS = "strands_dead_letters"
    ENDS_RETENTION = "ends_retention"
    ENDS_ORDER = "ends_order"
    ENDS_FEDERATION = "ends_federation"
    ENDS_LIMIT = "ends_limit"
    ADMITS_DUPLICATES = "admits_duplicates"
    PAUSES_LINK = "pauses_link"
    LOCKS_OUT = "locks_out"
    NO_EFFECT = "no_effect"
    UNLIKE_RABBITMQ = "unlike_rabbitmq"


class Consequence(NamedTuple):
    """One warning. `kind` is that of the entity, such as queue or exchange."""

    kind: str
    vhost: str
    name: str
    effect: Effect
    reason: str

    def __str__(self) -> str:
        place = f" in the virtual host {self.vhost!r}" if self.vhost else ""
        return f"{self.kind} {self.name!r}{place}: {self.reason}"


_Finding = tuple[Effect, str]
_Routes = dict[tuple[int, Doomed], list[Routed]]


class _Loss(NamedTuple):
    """Messages that a limit removes. `text` has "{fate}" for what becomes of them."""

    text: str
    doomed: Doomed


async def find_consequences(
    view: NodeView,
    stats: ClusterStats | None,
    pairs: Iterable[tuple[Record, Record]],
    *,
    may_add_routes: bool = False,
) -> list[Consequence]:
    """Of records as they are and as they would be. See `Forecast` for `may_add_routes`.

    It never fails for a shard that is out of reach. Its queues, and all without `stats`, may have any messages.
    """
    found: list[Consequence] = []
    changed: list[tuple[QueueRecord, QueueRecord]] = []
    proposed: dict[int, QueueRecord] = {}
    alternates: dict[str, dict[str, str | None]] = {}
    for before, after in pairs:
        if before.policy is not after.policy:
            found += _to_consequences(before, after, _federation_findings(view.metadata, before, after))
        if isinstance(before, QueueRecord) and isinstance(after, QueueRecord):
            if before.effective_arguments != after.effective_arguments:
                changed.append((before, after))
                proposed[after.uid] = after
        elif isinstance(before, ExchangeRecord) and isinstance(after, ExchangeRecord):
            found += _to_consequences(before, after, _exchange_findings(before, after))
            if before.alternate != after.alternate:
                alternates.setdefault(after.vhost, {})[after.name] = after.alternate
        await yield_if_due()
    forecast, routed = Forecast(view, proposed, alternates, may_add_routes), _Routes()
    if stats is not None:
        forecast.stats_of, routed = await _read_queues(view, stats, changed, alternates)
    for before, after in changed:
        found += _to_consequences(before, after, _queue_findings(forecast, before, after, routed))
        await yield_if_due()
    for vhost in alternates:
        for queue in list(view.metadata.topology.queues(vhost)):
            if queue.uid not in proposed:
                found += _to_consequences(queue, queue, _route_findings(forecast, queue, queue, None))
            await yield_if_due()
    await clear_cooperatively(changed)
    return found


async def _read_queues(
    view: NodeView,
    stats: ClusterStats,
    changed: list[tuple[QueueRecord, QueueRecord]],
    alternates: dict[str, dict[str, str | None]],
) -> tuple[Callable[[QueueRecord], QueueStats | None], _Routes]:
    """The numbers of the changed queues and of their targets, and the routes of the letters that they would make."""
    reader = await read_queues(stats, [before for before, _ in changed], has_books=True)
    cases = []
    for before, after in changed:
        if after.settings.dead_letters and reader.is_known(before):
            losses = _losses(before.settings, after.settings, reader.queue_stats(before), view.cluster_ms())
            cases += [(after, each.doomed) for each in losses if each.doomed.is_present]
        await yield_if_due()
    routed = await route_doomed(stats, cases, alternates) if cases else {}
    uids = {uid for routes in routed.values() for each in routes for uid in each.route.targets}
    uids -= {before.uid for before, _ in changed}
    targets = await read_queues(
        stats, filter(None, map(view.metadata.topology.queue_by_uid, uids)), has_books=True
    )

    def stats_of(queue: QueueRecord) -> QueueStats | None:
        source = targets if queue.uid in uids else reader
        return source.queue_stats(queue) if source.is_known(queue) else None

    return stats_of, routed


def _to_consequences(before: Record, after: Record, findings: Iterable[_Finding]) -> Iterator[Consequence]:
    for effect, text in findings:
        old, new, cause = before.policy, after.policy, ""
        if old is not None and new is not None and old.name != new.name:
            cause = f" (the policy {new.name!r} takes the place of {old.name!r})"
        yield Consequence(noun_of(before), before.vhost, before.name, effect, text + cause)


def _exchange_findings(before: ExchangeRecord, after: ExchangeRecord) -> Iterator[_Finding]:
    if before.alternate is not None and after.alternate is None:
        text = f"alternate-exchange ends: unroutable messages no longer go to {before.alternate!r}"
        yield Effect.DROPS_MESSAGES, text


def _federation_findings(metadata: MetadataMachine, before: Record, after: Record) -> Iterator[_Finding]:
    old, new = [{} if each.policy is None else each.policy.definition for each in (before, after)]
    if all(old.get(key) in (None, new.get(key)) for key in FEDERATION_KEYS):
        return
    vhost = before.vhost
    upstreams = [each.name for each in metadata.parameters.in_vhost(vhost) if each.component == UPSTREAM]
    lost = [
        name
        for name in upstreams
        if selected_members(metadata, vhost, old, name) and not selected_members(metadata, vhost, new, name)
    ]
    if lost or all(key not in new for key in FEDERATION_KEYS):
        yield Effect.ENDS_FEDERATION, federation_end_text(lost)


def federation_end_text(upstreams: Iterable[str]) -> str:
    names = ", ".join(map(repr, upstreams))
    return f"federation from {names} ends" if names else "federation ends"


def _queue_findings(
    forecast: Forecast, before: QueueRecord, after: QueueRecord, routed: _Routes
) -> Iterator[_Finding]:
    view, old, new, held = forecast.view, before.settings, after.settings, forecast.stats_of(before)
    now_ms = view.cluster_ms()
    for text, doomed in _losses(old, new, held, now_ms):
        fate = forecast.fate_of_doomed(after, doomed, routed.get((after.uid, doomed), ()))
        yield Effect.DROPS_MESSAGES, fate.complete(text) if "{fate}" in text else text
    for text in chain(_expiry_warnings(old, new, held), _dead_letter_warnings(old, new, held)):
        yield Effect.DROPS_MESSAGES, text
    yield from _route_findings(forecast, before, after, held)
    if not before.exclusive:
        yield from _retention_findings(old, new, held, now_ms)
    if old.order_by and old.order_by != new.order_by:
        yield Effect.ENDS_ORDER, f"order-by {old.order_by} ends: messages of one key may overtake each other"
    elif (old.priority_max or old.has_quorum_priorities) and new.key_by:
        yield Effect.ENDS_ORDER, f"{'order-by' if new.order_by else 'fair-by'} switches its priorities off"
    yield from _conflict_findings(before, after)
    yield from _throttle_findings(forecast, old, after)
    yield from _dedup_findings(old, new)


def _losses(old: Settings, new: Settings, held: QueueStats | None, now_ms: int) -> Iterator[_Loss]:
    """`held`: None if that is not known."""
    queued = held and _without_replay(held)
    yield from _length_losses(old, new, queued)
    for text in _age_warnings(old, new, queued, now_ms):
        yield _Loss(text, Doomed(DeathReason.EXPIRED, age_ms_min=new.ttl_ms))
    for text in _failure_warnings(old, new, held):
        yield _Loss(text, Doomed(DeathReason.DELIVERY_LIMIT, failures_max=new.delivery_limit))
    yield from _retry_losses(old, new, held)


def _route_findings(
    forecast: Forecast, before: QueueRecord, after: QueueRecord, held: QueueStats | None
) -> Iterator[_Finding]:
    """Of later dead letters that would no longer reach a queue."""
    old, new = before.settings, after.settings
    is_rerouted = old.dead_letter_route != new.dead_letter_route or after.vhost in forecast.alternates
    if not (old.dead_letters and new.dead_letters and is_rerouted):
        return
    reason = _usual_death(new)
    fate = forecast.fate_of_later(after, reason)
    former = Forecast(forecast.view, may_add_routes=forecast.may_add_routes).fate_of_later(before, reason)
    if fate.notes and fate != former and not fate.verb == former.verb == WAITS:
        effect = Effect.DROPS_MESSAGES if fate.verb == DROPPED else Effect.STRANDS_DEAD_LETTERS
        if fate.verb == forecast.fate_of_later(after, DeathReason.REJECTED).verb:
            text = "expired and rejected messages are {fate}" + _also_waiting(held) * (fate.verb == DROPPED)
        else:
            text = f"rejected messages are {WAITS}, and those beyond its TTL or length limit are {{fate}}"
        yield effect, fate.complete(f"its dead letters take another route: {text}")


def _usual_death(settings: Settings) -> DeathReason:
    if settings.ttl_ms >= 0:
        return DeathReason.EXPIRED
    return DeathReason.MAXLEN if has_length_limit(settings) else DeathReason.REJECTED


def _also_waiting(held: QueueStats | None) -> str:
    return f", also the {held.dead_letters:,} that wait" if held is not None and held.dead_letters else ""


def _without_replay(held: QueueStats) -> QueueStats:
    """What a replay has yet to deliver counts as ready, but no limit of the queue drops it."""
    replay = read_row(HistorySummary, held.retained).replay
    if not (replay and (progress := read_row(ReplayProgress, replay)).state == "running"):
        return held
    return held._replace(ready=max(held.ready - progress.remaining, 0), size_bytes=None, ready_bytes=None)


def _conflict_findings(before: QueueRecord, after: QueueRecord) -> Iterator[_Finding]:
    old, new = [list(find_conflicts(decode_table(each.effective_arguments))) for each in (before, after)]
    for conflict in new:
        if conflict not in old and conflict.loser != "x-max-priority":  # that is `ENDS_ORDER`
            yield (
                Effect.NO_EFFECT,
                f"{conflict.loser.removeprefix('x-')} has no effect, since {conflict.advice}",
            )


def _throttle_findings(forecast: Forecast, old: Settings, after: QueueRecord) -> Iterator[_Finding]:
    new = after.settings
    loses_backlog = new.ttl_ms >= 0 or (has_length_limit(new) and not new.rejects_publish)
    for key, was, now in (
        ("delivery-rate", old.delivery_rate, new.delivery_rate),
        ("key-delivery-rate", old.key_delivery_rate, new.key_delivery_rate),
        ("max-unacked", old.unacked_max, new.unacked_max),
        ("key-max-unacked", old.key_unacked_max, new.key_unacked_max),
    ):
        if was and not now:
            yield Effect.ENDS_LIMIT, f"{key} {was} ends: it no longer holds deliveries back"
        elif loses_backlog and now and (not was or _is_stricter(was, now)):
            limit = "time to live" if new.ttl_ms >= 0 else "length limit"
            text = f"{key} {now}: messages that it holds back beyond the {limit} are {{fate}}"
            yield Effect.DROPS_MESSAGES, forecast.fate_of_later(after, _usual_death(new)).complete(text)
    if old.fair_by and not new.fair_by:
        yield Effect.ENDS_LIMIT, f"fair-by {old.fair_by} ends: the backlog of one key may hold up the others"


def _is_stricter(old: Any, new: Any) -> bool:
    """Of two rates, or two counts."""
    return rate_interval_ns(new) > rate_interval_ns(old) if isinstance(new, str) else bool(new < old)


def _dedup_findings(old: Settings, new: Settings) -> Iterator[_Finding]:
    if new.is_unique and not old.is_unique:
        text = (
            "message-deduplication: a new message is dropped while its x-deduplication-header is in the queue"
        )
        yield Effect.DROPS_MESSAGES, text
    elif old.is_unique and not new.is_unique:
        yield Effect.ADMITS_DUPLICATES, "message-deduplication ends: the same job can be queued several times"
    elif new.frees_ids_at_delivery and not old.frees_ids_at_delivery:
        yield Effect.ADMITS_DUPLICATES, "unique-until delivered: a job can be queued again while it runs"
    elif old.frees_ids_at_delivery and not new.frees_ids_at_delivery:
        yield Effect.DROPS_MESSAGES, "unique-until acked: a request is dropped while its job runs"
    if new.dedups_by_id and not old.dedups_by_id:
        yield Effect.DROPS_MESSAGES, "dedup-by id: a different message with a known x-dedup-id is dropped"
    elif old.dedups_by_id and not new.dedups_by_id:
        yield Effect.ADMITS_DUPLICATES, "dedup-by content: a resend whose content differs is stored again"
    forgotten = "ids may be forgotten sooner, and a message that is sent again after that is stored twice"
    was_default = not (old.dedup_window or old.dedup_ids_max)
    if 0 < age_ms(new.dedup_window) < (DISPLACED_MS if was_default else age_ms(old.dedup_window)):
        yield Effect.ADMITS_DUPLICATES, f"dedup-window {new.dedup_window}: {forgotten}"
    was, now = [
        each.dedup_ids_max or (IDS_WITH_WINDOW_MAX if each.dedup_window else IDS_MAX) for each in (old, new)
    ]
    if was_default and new.dedup_ids_max:
        was += DISPLACED_IDS_MAX
    if now < was:
        yield Effect.ADMITS_DUPLICATES, f"dedup-max falls to {now:,}: {forgotten}"


def _length_losses(old: Settings, new: Settings, held: QueueStats | None) -> Iterator[_Loss]:
    if new.rejects_publish:
        return
    later = Doomed(DeathReason.MAXLEN)
    if old.rejects_publish and has_length_limit(new):
        yield _Loss(f"overflow {old.overflow} ends: when it is full, its oldest messages are {{fate}}", later)
    if _is_limit_lowered(-1 if old.rejects_publish else old.length_max, new.length_max):
        if held is None:
            yield _Loss(
                f"max-length {new.length_max:,}: any messages beyond that are {{fate}} at once", later
            )
        elif (excess := held.ready - new.length_max) > 0:
            yield _Loss(
                f"max-length {new.length_max:,}: {excess:,} of its {held.ready:,} messages are {{fate}} at once",
                later._replace(messages=excess),
            )
    is_lower = _is_limit_lowered(-1 if old.rejects_publish else old.bytes_max, new.bytes_max)
    if is_lower and new.bytes_max < NEVER_REACHED_BYTES and (held is None or held.ready):
        limit = f"max-length-bytes {new.bytes_max:,}"
        size_bytes = held and held.ready_bytes  # only ready messages count
        if size_bytes is None:
            yield _Loss(f"{limit}: its size is not known, and any messages beyond that are {{fate}}", later)
        elif size_bytes > new.bytes_max:
            yield _Loss(
                f"{limit}: it has {size_bytes:,} bytes, so its oldest messages are {{fate}} at once",
                later._replace(size_bytes=size_bytes - new.bytes_max),
            )


def _age_warnings(old: Settings, new: Settings, held: QueueStats | None, now_ms: int) -> Iterator[str]:
    if held is not None and not held.ready:
        return
    if _is_limit_lowered(old.ttl_ms, new.ttl_ms):
        oldest_ms = held and held.oldest_s and held.oldest_s * 1000
        yield from _outlived(
            f"message-ttl {format_duration(new.ttl_ms)}", new.ttl_ms, oldest_ms, now_ms, "messages are {fate}"
        )
    if new.is_stream and _is_limit_lowered(old.retention_ms or -1, new.retention_ms or -1):
        oldest_ms = held and read_row(StreamStats, held.stream).first_ms
        yield from _outlived(
            f"max-age {new.max_age}", new.retention_ms, oldest_ms, now_ms, "messages are dropped"
        )


def _outlived(limit: str, limit_ms: int, oldest_ms: int | None, now_ms: int, loss: str) -> Iterator[str]:
    """The warning for a new limit of age, unless the oldest message is known to be within it."""
    if not oldest_ms:
        yield f"{limit}: any older {loss}"
    elif (age := max(now_ms - oldest_ms, 0)) + EXPIRY_MARGIN_MS >= limit_ms:
        yield f"{limit}: older {loss}, and the oldest has an age of {format_duration(age // 1000 * 1000)}"


def _failure_warnings(old: Settings, new: Settings, held: QueueStats | None) -> Iterator[str]:
    if not _is_limit_lowered(old.delivery_limit, new.delivery_limit) or (held is not None and not held.ready):
        return
    limit = f"delivery-limit {new.delivery_limit:,}"
    if held is None or held.failures_max is None:
        yield f"{limit}: any messages that have already failed more often are {{fate}}"
    elif held.failures_max > new.delivery_limit:
        yield f"{limit}: some messages have already failed more often, and are {{fate}} at once"


def _retry_losses(old: Settings, new: Settings, held: QueueStats | None) -> Iterator[_Loss]:
    """The ages and failures of messages that wait for a retry are not known."""
    if held is None or not held.delayed or old.retry_type == "disabled":
        return
    for key, was, now, excess, reason in (
        ("message-ttl", old.ttl_ms, new.ttl_ms, "are older", DeathReason.EXPIRED),
        (
            "delivery-limit",
            old.delivery_limit,
            new.delivery_limit,
            "have failed more often",
            DeathReason.DELIVERY_LIMIT,
        ),
    ):
        if _is_limit_lowered(was, now):
            limit = spell_milliseconds(key, now) or f"{now:,}"
            text = f"{key} {limit}: any messages that wait for a retry and {excess} are {{fate}} when they are due"
            yield _Loss(text, Doomed(reason))


def _expiry_warnings(old: Settings, new: Settings, held: QueueStats | None) -> Iterator[str]:
    """A queue with a consumer is in use."""
    if not _is_limit_lowered(old.expires_ms or -1, new.expires_ms or -1):
        return
    text = (
        f"expires {format_duration(new.expires_ms)}: unless it is used within that time, it is deleted with"
    )
    if held is None:
        yield f"{text} any messages"
    elif not held.consumers:
        count = held.ready + held.unacked + held.delayed + held.dead_letters + _history_count(held)
        yield from [f"{text} its messages; it has {count:,}"] if count else ()


def _dead_letter_warnings(old: Settings, new: Settings, held: QueueStats | None) -> Iterator[str]:
    if not old.dead_letters:
        return
    waiting = _also_waiting(held)
    if not new.dead_letters:
        yield f"dead-letter-exchange ends: expired and rejected messages are dropped{waiting}"
    elif new.keeps_dead_letters:
        if old.keeps_every_dead_letter and not new.keeps_every_dead_letter:
            yield (
                "dead-letter-strategy at-least-once ends: expired and maxlen letters are dropped "
                "if no binding matches them, or if too many wait"
            )
    elif old.keeps_dead_letters:
        yield f"dead-letter-strategy at-most-once: dead letters that no queue takes are dropped{waiting}"


def _retention_findings(
    old: Settings, new: Settings, held: QueueStats | None, now_ms: int
) -> Iterator[_Finding]:
    count = None if held is None else _history_count(held)
    retained = "its retained messages" if count is None else f"its {count:,} retained messages"
    has_history = old.retain_acked if count is None else count  # they may outlast a retention
    if old.retain_acked and not new.retain_acked:
        text = "retain-acked ends: acknowledged messages are no longer retained"
        yield (
            Effect.ENDS_RETENTION,
            text if count == 0 else f"{text}, and {retained} stay until their age ends",
        )
    elif has_history and new.retain_acked and _is_limit_lowered(old.retention_ms or -1, new.retention_ms):
        limit, oldest_ms = (
            f"retain-acked {new.retain_acked}",
            held and read_row(HistorySummary, held.retained).oldest_ms,
        )
        for text in _outlived(limit, new.retention_ms, oldest_ms, now_ms, f"ones of {retained} are dropped"):
            yield Effect.DROPS_MESSAGES, text
    is_lower = _is_limit_lowered(old.history_bytes_max, new.history_bytes_max)
    if has_history and is_lower and not (held is not None and _history_fits(held, new.history_bytes_max)):
        limit = f"retain-acked-bytes {new.history_bytes_max:,}"
        yield Effect.DROPS_MESSAGES, f"{limit}: the oldest of {retained} are dropped if they exceed that"


def _history_fits(held: QueueStats, bytes_max: int) -> bool:
    """False also if that is not known. What a replay has yet to deliver counts as ready, and is retained too."""
    is_replayed = read_row(HistorySummary, held.retained).replay is not None
    waiting_bytes = 0 if is_replayed else (held.ready_bytes or 0) + (held.unacked_bytes or 0)
    return held.size_bytes is not None and held.size_bytes - waiting_bytes <= bytes_max


def _is_limit_lowered(old: int, new: int) -> bool:
    """Of two limits. A negative one is none."""
    return new >= 0 and (old < 0 or new < old)


def _history_count(held: QueueStats) -> int:
    return read_row(HistorySummary, held.retained).messages


def show_consequences(consequences: Iterable[Consequence]) -> Iterator[dict[str, Any]]:
    return (each._asdict() for each in consequences)
