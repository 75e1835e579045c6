"""Commands for golden logs: each is drawn from few queues, consumers and names, so that they interact."""

import random
from collections.abc import Callable
from typing import Any

from cluster.replication.origin import BATCH_HEADER
from node.broker.argument_tables import encode_table
from node.broker.events import EVENT_EXCHANGE, TRACE_EXCHANGE
from node.broker.metadata import changes
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.audit.sections import Tier, UserClass, streams_of
from node.broker.metadata.conditions import Condition, Subject
from node.broker.metadata.conditions import Kind as SubjectKind
from node.broker.metadata.mqtt import changes as mqtt_changes
from node.broker.metadata.records import (
    CONFINED_EXCHANGE,
    CONFINED_POLICY,
    CONFINED_QUEUE,
    LinkAction,
    LinkCreator,
    LinkPermissions,
    LinkProgress,
    LinkRecord,
    MoveReason,
    Scope,
    VhostMetadata,
)
from node.broker.queue_arguments import NEVER_REACHED_BYTES
from node.broker.queues import commands
from node.broker.queues.clock import note_retirement
from node.broker.queues.commands import (
    EntryTraits,
    MessageAction,
    MessageOptions,
    MessageRange,
    Parts,
    QueueConfig,
    links,
    pause_queue,
    waiting_letters,
)
from node.broker.queues.commands.consuming import await_acks
from node.broker.queues.commands.dedup_ids import pack_digests
from node.broker.queues.commands.eviction import evict_letters
from node.broker.queues.commands.internal import query_pending_supply
from node.broker.queues.commands.provenance import NO_PROVENANCE
from node.broker.queues.commands.publishing import Move, enqueue_copied, lost_messages_placeholder
from node.broker.queues.commands.special_ids import NO_REFUSAL_EXPECTED_BIT
from node.broker.queues.commands.transactions import Delivery, prepare, unless_refused
from node.broker.queues.legacy.empty_moves import export_queue
from node.broker.queues.moves import commands as moving
from node.broker.queues.moves.copy_commands import copy_messages, drop_copy
from node.broker.queues.moves.locating import locate_held
from node.broker.queues.state.books import Exit
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.dedup import digests_of
from node.broker.queues.state.poison import POISON_FAILURES_MIN
from node.broker.queues.state.queue import Queue
from node.broker.regex.compiler import PATTERN_SIZE_MAX
from node.broker.topics.subscriptions import Subscription
from node.message.content_header import STATED_ZERO
from node.message.field_types import Table
from node.message.ids import MessageIds
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.golden_mqtt import make_mqtt_command
from tests.broker.old_commands import get_one
from tests.broker.queues.copying import seal_queue, small_copy
from tests.broker.queues.timelines import one_timeline

QUEUES: dict[int, Table] = {
    1: {},
    9: {"x-max-length-bytes": NEVER_REACHED_BYTES},
    2: {"x-max-length": 5, "x-dead-letter-exchange": "dead"},
    3: {"x-max-length-bytes": 60, "x-overflow": "reject-publish"},
    4: {"x-message-ttl": 2_000, "x-dead-letter-exchange": "dead"},
    5: {"x-max-priority": 5, "x-single-active-consumer": True},
    6: {"x-delivery-limit": 2, "x-delayed-retry-type": "all", "x-delayed-retry-min": 100},
    7: {"x-expires": 9_000, "x-consumer-timeout": 3_000},
    8: {"x-dead-letter-exchange": "dead", "x-overflow": "reject-publish-dlx", "x-max-length": 3},
}
"""The arguments of each queue, by uid."""
OFTEN = (1, 2, 2, 2, 3, 4, 5, 5, 5, 6, 6, 7, 8, 9, 9)
"""The queues that most commands go to: some rules need several messages or consumers to show."""
REVISION_MAX = 2
"""So few that reviews meet the settings that they are for."""
CONSUMERS = 4
"""So many ids has each node for its consumers."""
EXCHANGE_TYPES = (
    "direct",
    "fanout",
    "topic",
    "headers",
    "x-consistent-hash",
    "x-delayed-message",
    "x-rtopic",
    "x-nothing",
)


def _records(rng: random.Random, count: int) -> bytes:
    sizes = [rng.choice((0, 1, 30)) for _ in range(count)]
    return b"".join([b"\0\0\0\0" + size.to_bytes(4, "big") + bytes(size) for size in sizes])


def _enqueue(rng: random.Random) -> Parts:
    uids, count = rng.sample(OFTEN, rng.choice((1, 1, 3))), rng.choice((1, 2, 6))
    return commands.enqueue(1, commands.pack_targets(uids), count, [_records(rng, count)])


def _enqueue_with(rng: random.Random) -> Parts:
    count = rng.choice((1, 2, 4))
    uids, options = rng.choice(
        (
            ([5], MessageOptions(priority=rng.randint(0, 6))),
            ([1, 4], MessageOptions(ttl_ms=rng.choice((0, 500)))),
            ([2], MessageOptions(bcc=commands.pack_bcc_keys(["a"]))),
            ([6], MessageOptions(delay_ms=rng.choice((10, 3_000)))),
            ([1], MessageOptions(source_uid=rng.choice((2, 4)), source_low=1, source_seq=rng.randint(1, 20))),
            ([7], MessageOptions(dedup_ids=tuple([b"%d" % rng.randint(1, 9) for _ in range(count)]))),
        )
    )
    return commands.enqueue_with(1, commands.pack_targets(uids), count, [_records(rng, count)], options)


def _limited_ids(rng: random.Random) -> Parts:
    """A queue of its own gets ids, and then perhaps other limits for them."""
    uid, window, cap = 19_001, {"x-dedup-window": rng.choice(("1s", "9s"))}, {"x-dedup-max": 3}
    options = MessageOptions(dedup_ids=tuple([b"%d" % rng.randint(1, 9) for _ in range(4)]))
    made = commands.create_queue(1, uid, QueueConfig(arguments=encode_table(window)).encode())
    made += commands.enqueue_with(1, commands.pack_targets([uid]), 4, [_records(rng, 4)], options)
    return made + commands.change_queue(
        1, uid, rng.randint(1, 99), encode_table(rng.choice((window, window | cap, cap, {})))
    )


def _enqueue_columns(rng: random.Random) -> Parts:
    """A new queue has two consumers, who share the messages."""
    uid, count = rng.randrange(30_000, 40_000, 2), 6
    made = commands.create_queue(1, uid, QueueConfig().encode())
    for consumer in (uid, uid + 1):
        made += commands.attach(1, 1, consumer, uid, prefetch=2, no_ack=False, exclusive=False, priority=0)
    ttls_ms = [rng.choice((-1, 500, 501, 9_000)) for _ in range(count)]
    columns = commands.TimeColumns(ttls_ms, rng.choice(((), (0, 0, 0, 0, 10, 3_000))))
    targets = commands.pack_targets([uid, rng.choice(OFTEN)])
    return made + commands.enqueue_with(
        1, targets, count, [_records(rng, count)], MessageOptions(columns=columns)
    )


def _enqueue_if_consumed(rng: random.Random) -> Parts:
    """Of two new queues, one has a consumer. The third target may not exist."""
    uid = rng.randrange(20_000, 30_000, 2)
    made = commands.create_queue(1, uid, QueueConfig().encode())
    made += commands.create_queue(1, uid + 1, QueueConfig().encode())
    made += commands.attach(1, 1, uid, uid, prefetch=1, no_ack=False, exclusive=False, priority=0)
    targets = commands.with_conditions(
        commands.pack_targets([uid, uid + 1, rng.choice(OFTEN)]), lambda _: commands.IF_HAS_CONSUMER_BIT
    )
    return made + commands.enqueue_with(1, targets, 2, [_records(rng, 2)], MessageOptions())


def _single_active_handover(rng: random.Random) -> Parts:
    """In a new queue, a single active consumer is detached while it holds a message. Another consumer waits."""
    uid = rng.randrange(100, 10_000, 2)
    made = commands.create_queue(1, uid, QueueConfig(arguments=encode_table(QUEUES[5])).encode())
    for consumer in (uid, uid + 1):
        made += commands.attach(1, 1, consumer, uid, prefetch=1, no_ack=False, exclusive=False, priority=0)
    return (
        made
        + commands.enqueue(1, commands.pack_targets([uid]), 2, [_records(rng, 2)])
        + commands.detach(1, uid)
    )


def _quorum_priorities(rng: random.Random) -> Parts:
    """A consumer of a new queue returns a message, and holds another until its node is lost."""
    uid = rng.randrange(910_000, 920_000)
    arguments = encode_table({"x-quorum-priorities": True, "x-consumer-disconnected-timeout": 500})
    made = commands.create_queue(1, uid, QueueConfig(arguments=arguments).encode())
    made += commands.attach(1, uid, uid, uid, prefetch=2, no_ack=False, exclusive=False, priority=0)
    for priority in rng.sample((0, 1, 4, 9, 200, STATED_ZERO), 4):
        made += commands.enqueue_with(
            1, commands.pack_targets([uid]), 1, [_records(rng, 1)], commands.MessageOptions(priority)
        )
    return made + commands.requeue(uid, [(1, 1)], failed=True)


def _poison_message(rng: random.Random) -> Parts:
    """The first messages of a new quorum queue come back until the others may pass, and a few times more."""
    uid, held = rng.randrange(930_000, 940_000), rng.randint(1, 2)
    arguments = encode_table({"x-queue-type": "quorum"})
    made = commands.create_queue(1, uid, QueueConfig(arguments=arguments).encode())
    made += commands.enqueue(1, commands.pack_targets([uid]), 4, [_records(rng, 4)])
    made += commands.attach(1, uid, uid, uid, prefetch=held, no_ack=False, exclusive=False, priority=0)
    for first in range(1, held * (POISON_FAILURES_MIN + 2), held):
        made += commands.requeue(uid, [(first, first + held - 1)], failed=True)
    return made


def _many_priorities(rng: random.Random) -> Parts:
    """Most lanes of a new queue become empty."""
    uid = rng.randrange(920_000, 930_000)
    made = commands.create_queue(
        1, uid, QueueConfig(arguments=encode_table({"x-max-priority": 255})).encode()
    )
    for priority in rng.sample(range(256), 16):
        made += commands.enqueue_with(
            1, commands.pack_targets([uid]), 1, [_records(rng, 1)], commands.MessageOptions(priority)
        )
    return made + commands.attach(1, uid, uid, uid, prefetch=15, no_ack=False, exclusive=False, priority=0)


def _fan_out(rng: random.Random) -> Parts:
    """Messages for many queues, some of which have a consumer, and the acks of these in one command."""
    uids, parts = range(900, 910), []
    for uid in uids:
        parts += commands.create_queue(0, uid, commands.QueueConfig().encode())
        if rng.random() < 0.7:
            parts += commands.attach(0, uid, uid, uid, prefetch=2, no_ack=False, exclusive=False, priority=0)
    parts += commands.enqueue(1, commands.pack_targets(uids), 1, [bytes(8)]) * rng.randint(1, 3)
    options = MessageOptions(dedup_ids=(b"%d" % rng.randint(1, 9),))
    parts += commands.enqueue_with(1, commands.pack_targets(rng.sample(uids, 8)), 1, [bytes(8)], options)
    return (*parts, *commands.settle_many([each for uid in uids for each in (uid, 1, rng.randint(1, 9))]))


def _ids_with_digests(rng: random.Random) -> Parts:
    """Queues of both rules get messages that share ids, alone or as a fanout. Some come as from release 1.2."""
    uids, parts = range(920, 930), []
    for uid in uids:
        arguments = encode_table({"x-dedup-by": "id" if uid % 3 else "content"})
        parts += commands.create_queue(0, uid, QueueConfig(arguments=arguments).encode())
    ids = [b"%d" % rng.randint(1, 9) for _ in range(3)]
    entries = [pack_digests(each + rng.choice((b"a", b"b")), each, each) for each in ids]
    has_digests = rng.random() < 0.8
    options = MessageOptions(dedup_ids=tuple(entries if has_digests else ids), has_digests=has_digests)
    targets = commands.pack_targets(rng.sample(uids, rng.choice((1, 9))))
    return (*parts, *commands.enqueue_with(1, targets, 3, [_records(rng, 3)], options))


def _bounded_purge(rng: random.Random) -> Parts:
    bound = commands.PurgeBound(rng.choice((0, 0, 0, 1)), rng.randint(1, 200), rng.choice((1, 3, 100)))
    return commands.purge(1, rng.choice(list(QUEUES)), bound)


def _unique_jobs(rng: random.Random) -> Parts:
    """The same jobs come twice to a new queue, and some leave in between."""
    uid = rng.randrange(7_000_000, 8_000_000)
    arguments = encode_table({"x-message-deduplication": True, "x-max-length": rng.choice((1, 9))})
    headers: list[Table] = [
        {"x-deduplication-header": each} for each in rng.choices((1, "1", "a", "b", ""), k=6)
    ]
    records = [pack_record("", "", BasicProperties(headers=each), b"") for each in headers]
    jobs = commands.enqueue(1, commands.pack_targets([uid]), len(records), records)
    made = commands.create_queue(1, uid, QueueConfig(arguments=arguments).encode()) + jobs
    made += commands.attach(1, 1, uid, uid, prefetch=2, no_ack=False, exclusive=False, priority=0)
    made += rng.choice((commands.settle(uid, [(2, 2)]), commands.purge(1, uid)))
    return made + prepare(1, [Delivery(uid, uid, 1)], jobs)


def _jobs_without_ids(rng: random.Random) -> Parts:
    """Jobs give up their ids at their delivery, and some take them again. Then they come from another queue."""
    uid = rng.randrange(8_000_000, 9_000_000)
    arguments = {"x-message-deduplication": True, "x-unique-until": rng.choice(("acked", "delivered"))}
    headers: list[Table] = [{"x-deduplication-header": each} for each in "abcd"]
    records = [pack_record("", "", BasicProperties(headers=each), b"") for each in headers]
    targets = commands.pack_targets([uid])
    made = commands.create_queue(1, uid, QueueConfig(arguments=encode_table(arguments)).encode())
    made += commands.enqueue(1, targets, len(records), records)
    made += commands.get_some(1, 1, uid + 1, uid, 0, settles_on_send=rng.random() < 0.5)
    made += commands.attach(
        1, 1, uid, uid, prefetch=3, no_ack=False, exclusive=False, priority=0, settles_on_send=True
    )
    made += commands.resize_window(uid, 0) + commands.rewind(uid, 3) + await_acks(uid, [(1, 1)])
    options = commands.MessageOptions(source_uid=uid + 1, source_low=1, source_seq=1)
    return made + commands.enqueue_with(1, targets, len(records), records, options)


def _busy_worker(rng: random.Random) -> Parts:
    """A message waits for a consumer's client. It may go back, with its turn of the rate."""
    uid = rng.randrange(9_000_000, 10_000_000)
    made = commands.create_queue(
        1, uid, QueueConfig(arguments=encode_table({"x-delivery-rate": "1/m"})).encode()
    )
    made += commands.attach(1, 1, uid, uid, prefetch=1, no_ack=False, exclusive=False, priority=0)
    made += commands.enqueue(
        1, commands.pack_targets([uid]), 1, [pack_record("", "", BasicProperties(), b"")]
    )
    made += commands.report_unsent(uid, has_unsent=True)
    return made + rng.choice(((), commands.resize_window(uid, 0) + commands.rewind(uid, 1)))


def _commit(rng: random.Random) -> Parts:
    """A consumer of a new queue forwards a delivery that it may not hold, to a queue that may be full."""
    uid = rng.randrange(50_000, 60_000)
    arguments = encode_table({"x-consumer-timeout": 500, "x-stuck-after": 0})
    made = commands.create_queue(1, uid, QueueConfig(arguments=arguments).encode())
    made += commands.attach(1, 1, uid, uid, prefetch=2, no_ack=False, exclusive=False, priority=0)
    made += commands.enqueue(1, commands.pack_targets([uid]), 2, [_records(rng, 2)])
    messages = commands.enqueue(1, commands.pack_targets([rng.choice((1, 8))]), 4, [_records(rng, 4)])
    acks = unless_refused(commands.settle(uid, [(1, 1)]))
    return made + prepare(1, [Delivery(uid, uid, rng.choice((1, 1, 3)))], unless_refused(messages) + acks)


def _held_commit(rng: random.Random) -> Parts:
    """A commit meets an empty queue with a length limit, whose rules may keep messages from its consumer."""
    uid = rng.randrange(60_000, 70_000)
    rules: Table = rng.choice(
        ({"x-order-by": "routing-key"}, {"x-fair-by": "routing-key", "x-max-unacked": 2})
    )
    limit: Table = {"x-max-length": rng.randint(1, 3), "x-overflow": "reject-publish"}
    made = commands.create_queue(1, uid, QueueConfig(arguments=encode_table(rules | limit)).encode())
    made += commands.attach(1, 1, uid, uid, prefetch=4, no_ack=False, exclusive=False, priority=0)
    targets = commands.pack_targets([uid])
    messages = commands.enqueue(NO_REFUSAL_EXPECTED_BIT + 1, targets, 4, [_records(rng, 4)])
    return made + prepare(0, (), unless_refused(messages))


def _link_source(rng: random.Random) -> Parts:
    """A link's consumer of a new queue is succeeded, perhaps after its session has ended."""
    uid = rng.randrange(40_000, 50_000, 2)
    made = commands.create_queue(1, uid, QueueConfig(auto_delete=uid % 4 == 0).encode())
    made += commands.enqueue(1, commands.pack_targets([uid]), 6, [_records(rng, 6)])
    for number in (uid, uid + 1):
        made += links.attach_link(1, number, number, uid, prefetch=3, priority=0, link=7, sequence=number)
        made += commands.settle(number, [(1, 1)]) + commands.rewind(number, 3)
        made += commands.close_session(1, rng.choice((number, 0)))
    return made + links.release_link(uid, rng.choice((7, 8, 9)))


def _link_destination(rng: random.Random) -> Parts:
    sequence, first = links.sequence_of(rng.randint(1, 2)), rng.randint(1, 12)
    options = MessageOptions(source_uid=sequence, source_low=rng.randint(1, first), source_seq=first)
    return commands.enqueue_with(1, commands.pack_targets([1, 3, 8]), 4, [_records(rng, 4)], options)


def _waiting_letters(rng: random.Random) -> Parts:
    """Dead letters are set aside for a route or for two targets, and are taken, released or dropped."""
    uid, last, target = rng.choice((2, 4, 8)), rng.randint(1, 60), rng.choice((0, 6, 7))
    targets = [(each, rng.choice((0, 2, 3))) for each in (6, 7) if rng.random() < 0.6]
    aside = waiting_letters.set_aside(uid, last, targets, is_partial=bool(targets) and rng.random() < 0.3)
    retried = waiting_letters.retried(uid, target, rng.randint(0, last), Exit.FORWARDED, rng.choice((0, 2)))
    released, dropped = waiting_letters.release(uid, target), waiting_letters.drop_unroutable(uid, last // 2)
    evicted = aside + evict_letters(1, uid)
    return rng.choice((aside, aside + retried, retried, released, aside + released, aside + dropped, evicted))


def _refused_move(rng: random.Random) -> Parts:
    """Queues are offered moved messages, and one takes back some of the letters in its outbox."""
    first, last = rng.randint(1, 40), rng.randint(1, 60)
    options = MessageOptions(source_uid=11, source_low=first, source_seq=first, move=Move(first + 6))
    target = commands.pack_targets([rng.choice(list(QUEUES))])
    taken_back = commands.dead_letters_done(rng.choice((2, 4, 8)), last, [(last - 1, last, Exit.TAKEN_BACK)])
    return commands.enqueue_with(1, target, 4, [_records(rng, 4)], options) + taken_back


def _end_with_outbox(rng: random.Random) -> Parts:
    """A new queue is deleted with dead letters. Some of them arrive, and then it may come back, or go for good."""
    uid = rng.randrange(50_000, 60_000)
    create = commands.create_queue(1, uid, QueueConfig(arguments=encode_table(QUEUES[2])).encode())
    made = create + commands.enqueue(1, commands.pack_targets([uid]), 8, [_records(rng, 8)])
    made += commands.delete_queue(1, uid, if_unused=False, if_empty=False) + commands.dead_letters_done(
        uid, 1
    )
    return made + rng.choice(((), create, commands.drop_outbox(uid)))


def _move_out(rng: random.Random) -> Parts:
    """A new queue with a consumer leaves, unless its move is aborted first. A late message follows."""
    uid = rng.randrange(101, 10_000, 2)
    made = commands.create_queue(1, uid, QueueConfig().encode())
    made += commands.attach(1, 1, uid, uid, prefetch=1, no_ack=False, exclusive=False, priority=0)
    made += moving.stop_publishing(1, uid, 1) + moving.keep_queue(1, uid, rng.randint(0, 1))
    if rng.random() < 0.5:
        made += commands.enqueue(1, commands.pack_targets([uid]), 2, [_records(rng, 2)])
    made += moving.seal_backlog(1, uid, 1, 3, [(1, 1)])
    made += seal_queue(1, uid, 1, 2) + moving.seal_backlog(1, uid, 1, 2)
    made += moving.trim_to_tombstone(1, uid, rng.randint(0, 2))
    return made + commands.enqueue(1, commands.pack_targets([uid]), 1, [_records(rng, 1)])


def _move_in(rng: random.Random) -> Parts:
    uid = rng.randrange(101, 10_000, 2)
    queue, consumer = Queue(uid, QueueConfig()), Consumer((1, uid), (1, 1), 0, attached=True)
    queue.consumers.attach(consumer)
    queue.ensure_dedup_window().add(digests_of([b"id"]), [b"id"] if rng.random() < 0.5 else ())
    made = sum(small_copy(uid + 10_000)[: rng.randint(2, 5)], ()) + drop_copy(1, uid + 10_000, 2)
    made += one_timeline(uid + 10_000)
    made += moving.await_import(1, uid + 10_000, rng.randint(0, 2))
    made += locate_held(1, uid, 1, [(uid, 1)])
    made += copy_messages(1, uid + 10_000, 3, (1, 1), [((99, 1, 0), lost_messages_placeholder(2))])
    made += enqueue_copied(NO_PROVENANCE, 1, 1, _records(rng, 1), None)
    made += moving.import_queue(1, uid, 1, export_queue(queue)) + moving.claim_consumers(
        1, uid, 1, [(uid, 2)]
    )
    return made + moving.drop_unclaimed(1, uid, 1, rng.randint(1, 2))


def _attach(rng: random.Random) -> Parts:
    flags: Any = {
        "no_ack": rng.random() < 0.2,
        "exclusive": rng.random() < 0.1,
        "in_turn": rng.random() < 0.5,
    }
    queue, prefetch, priority = rng.choice(OFTEN), rng.choice((0, 1, 4)), rng.choice((0, 0, 3))
    session, consumer = rng.randint(1, 3), rng.randint(1, CONSUMERS)
    return commands.attach(1, session, consumer, queue, prefetch=prefetch, priority=priority, **flags)


def _create_queue(rng: random.Random) -> Parts:
    uid, auto_delete = rng.choice(list(QUEUES)), rng.random() < 0.1
    config = QueueConfig(auto_delete=auto_delete, arguments=encode_table(QUEUES[uid]))
    return commands.create_queue(1, uid, config.encode())


def _deliveries(rng: random.Random) -> tuple[int, list[tuple[int, int]]]:
    first = rng.choice((1, 1, 2, 5))
    return rng.randint(1, CONSUMERS), [(first, first + rng.choice((0, 2, 30)))]


def _change_queue(rng: random.Random) -> Parts:
    arguments: Table = rng.choice(
        ({}, {"x-max-length": 4}, {"x-max-length-bytes": 90}, {"x-message-ttl": 700}, {"x-delivery-limit": 1})
    )
    return commands.change_queue(1, rng.choice(OFTEN), rng.randint(1, REVISION_MAX), encode_table(arguments))


def _backfill(rng: random.Random) -> Parts:
    """As the leader reads the first command of each entry; perhaps for other settings than there are."""
    last, sizes = rng.choice((60, 110, 160)), rng.choice(((), (0, 1, 30, 30, 1, 0)))
    times = rng.choice((None, ([1_700_000_030_000] * 6, (-1, 5, 5, 9_000, -1, 7))))
    entry_traits = [
        EntryTraits(index, BATCH_HEADER.size, 1_700_000_000_000 + 300 * index, -1, sizes, times)
        for index in range(last - 50, last)
    ]
    return commands.backfill(rng.choice(OFTEN), rng.randint(1, REVISION_MAX), last, entry_traits)


def _message_op(rng: random.Random) -> Parts:
    """Messages of many entries, because nobody knows here which are in the queue."""
    times = [1_700_000_000_000 + ms for ms in (15_000, 30_000, 45_000)]
    action = rng.choice(list(MessageAction))
    value = rng.choice(times) if action == MessageAction.DELAY else rng.choice(OFTEN)
    low, due = rng.randint(1, 120), rng.choice((0, 0, *times))
    selection = [
        MessageRange(index, BATCH_HEADER.size, rng.choice((0, 0, 1)), 2, due)
        for index in range(low, low + 30)
    ]
    return commands.message_op(1, rng.choice(OFTEN), action, value, selection)


def _discard_or_drop(rng: random.Random) -> Parts:
    consumer, ranges = _deliveries(rng)
    if consumer % 2:
        return commands.discard(consumer, ranges)
    return commands.drop(consumer, ranges, is_expired=consumer % 4 == 0)


def _flags(rng: random.Random, *names: str) -> Any:
    return {name: rng.random() < 0.5 for name in names}


COMMANDS: tuple[tuple[int, Callable[[random.Random], Parts]], ...] = (
    (20, _enqueue),
    (20, _enqueue_with),
    (12, _attach),
    (20, _create_queue),
    (9, lambda rng: commands.settle(*_deliveries(rng))),
    (4, _discard_or_drop),
    (9, lambda rng: commands.requeue(*_deliveries(rng), **_flags(rng, "failed"))),
    (2, lambda rng: commands.requeue_unsent(*_deliveries(rng))),
    (
        4,
        lambda rng: get_one(
            1, rng.randint(1, 3), rng.randint(CONSUMERS, CONSUMERS + 2), rng.choice(list(QUEUES))
        ),
    ),
    (
        4,
        lambda rng: commands.get_some(
            1,
            rng.randint(1, 3),
            rng.randint(CONSUMERS, CONSUMERS + 2),
            rng.choice(list(QUEUES)),
            rng.randint(0, 3),
        ),
    ),
    (6, lambda rng: commands.set_read_ahead(rng.randint(1, CONSUMERS), rng.choice((0, 1, 3)))),
    (2, lambda rng: commands.resize_window(rng.randint(1, CONSUMERS), rng.choice((0, 2, 9)))),
    (2, _busy_worker),
    (2, lambda rng: commands.detach(1, rng.randint(1, CONSUMERS))),
    (1, lambda rng: commands.close_session(1, rng.randint(1, 3))),
    (1, lambda rng: commands.purge(1, rng.choice(list(QUEUES)))),
    (3, _bounded_purge),
    (
        1,
        lambda rng: commands.delete_queue(
            1, rng.choice(list(QUEUES)), **_flags(rng, "if_unused", "if_empty", "counts_all")
        ),
    ),
    (2, lambda rng: commands.dead_letters_done(rng.choice((2, 4, 8)), rng.randint(1, 30))),
    (
        1,
        lambda rng: commands.dead_letters_done(
            rng.choice((2, 4, 8)), 30, [(rng.randint(1, 9), 20, Exit.CYCLE)]
        ),
    ),
    (1, lambda rng: commands.drop_source(rng.choice((2, 4)))),
    (1, lambda _: commands.drop_all_sources()),
    (1, lambda rng: commands.probe(1, rng.choice((2, 4)))),
    (3, _enqueue_if_consumed),
    (4, _enqueue_columns),
    (4, _limited_ids),
    (2, _single_active_handover),
    (3, _link_source),
    (4, _commit),
    (2, _held_commit),
    (3, _unique_jobs),
    (3, _jobs_without_ids),
    (2, _quorum_priorities),
    (1, _many_priorities),
    (1, _poison_message),
    (2, _fan_out),
    (3, _ids_with_digests),
    (6, _link_destination),
    (
        1,
        lambda rng: (
            commands.trace({0: commands.TraceFlag(1, 0, 0, False, MessageIds("", "k"))}) + _enqueue(rng)
        ),
    ),
    (3, _end_with_outbox),
    (5, _waiting_letters),
    (4, _refused_move),
    (2, _move_out),
    (2, _move_in),
    (6, _change_queue),
    (9, _backfill),
    (5, _message_op),
    (
        4,
        lambda rng: pause_queue(1, rng.choice(list(QUEUES)), is_paused=rng.random() < 0.4, by="ann"),
    ),
    (4, lambda rng: note_retirement(1, rng.randint(1, 3), is_cleared=rng.random() < 0.5)),
    (2, lambda _: commands.tick()),
    (1, lambda _: commands.sync_point(1)),
    (2, lambda rng: query_pending_supply(1, rng.randint(1, CONSUMERS))),
    (1, lambda rng: commands.confirm_liveness(rng.randint(1, 3), rng.randint(1, CONSUMERS))),
)
"""How often each comes, relative to the others."""


def _name(rng: random.Random) -> str:
    return rng.choice("abcdef")


def _declare_exchange(rng: random.Random) -> Parts:
    arguments: Table = rng.choice(({}, {"alternate-exchange": "a"}, {"x-delayed-type": "topic"}))
    flags = _flags(rng, "durable", "auto_delete", "internal")
    return changes.declare_exchange(
        1, "/", _name(rng), rng.choice(EXCHANGE_TYPES), arguments=arguments, **flags
    )


def _declare_for_federation(rng: random.Random) -> Parts:
    arguments: Table = {"x-max-hops": rng.choice((1, 1, 2, "1"))}
    flags = {"durable": True, "auto_delete": True, "internal": True}
    return changes.declare_exchange(
        1, "/", rng.choice("fg"), "x-federation-upstream", arguments=arguments, **flags
    )


def _declare_queue(rng: random.Random) -> Parts:
    place = {"group": rng.randint(1, 3), "session": rng.randint(1, 3)}
    flags = {"durable": True, "exclusive": rng.random() < 0.2, "auto_delete": rng.random() < 0.2}
    kind: Table = rng.choice(({}, {"x-colocate": "a"}, {"x-queue-type": "quorum"}))
    arguments = rng.choice(list(QUEUES.values())) | kind
    return changes.declare_queue(1, "/", _name(rng), arguments=arguments, **place, **flags)


def _declare_with_limits(rng: random.Random) -> Parts:
    """Perhaps as a queue of release 1.0, with a wrong value, or with a key that a change then contradicts."""
    name, session = f"limited{rng.randrange(6)}", rng.choice((1, changes.LEGACY_IMPORT_SESSION))
    arguments: Table = {"x-fair-by": "routing-key", "x-delivery-rate": rng.choice(("1/s", "2/s", "3"))}
    flags = {"durable": True, "exclusive": False, "auto_delete": False}
    declared = changes.declare_queue(1, "/", name, arguments=arguments, group=1, session=session, **flags)
    return declared + changes.change_queue(1, "/", name, {"x-order-by": "group-id"})


def _declare_as_rabbitmq_4(rng: random.Random) -> Parts:
    arguments: Table = {
        "x-queue-version": 1,
        "x-queue-type": "undefined",
        "x-consumer-timeout": rng.randint(1, 9),
    }
    flags = {"durable": True, "exclusive": False, "auto_delete": False}
    return changes.declare_queue(1, "/", "r", arguments=arguments, group=1, session=1, **flags)


def _binding(rng: random.Random) -> tuple[str, str, str, str, Table]:
    arguments: Table = rng.choice(({}, {}, {"x-match": "any", "k": 1}))
    return "/", _name(rng), _name(rng), rng.choice(("", "1", "x.*", "x.#")), arguments


def _change_arguments(rng: random.Random) -> Parts:
    arguments: Table = rng.choice(({"x-max-length": 4}, {"x-max-length": None}, {"x-max-priority": 4}))
    return changes.change_queue(1, "/", _name(rng), arguments)


def _set_limits(rng: random.Random) -> Parts:
    if rng.random() < 0.4:
        return changes.set_limits(1, Scope.VHOST, "/", {"max-stored-bytes": rng.choice((None, 10))})
    limits = {"max-connections": rng.choice((None, -1, 0, 1))}
    return changes.set_limits(1, rng.choice((Scope.USER, Scope.VHOST)), _name(rng), limits)


def _set_policy(rng: random.Random) -> Parts:
    operator, length = rng.random() < 0.3, {"max-length": rng.choice((2, 4))}
    definition: Table = (
        length if operator else rng.choice((length, {"alternate-exchange": "a", "colocate": "a"}))
    )
    values = {
        "pattern": rng.choice(("", "^[a-c]$")),
        "priority": rng.choice((-1, 0, 1)),
        "is_operator": operator,
    }
    name = _name(rng)
    author = changes.set_author("/", "", name, LinkCreator("guest", LinkPermissions(values["priority"] + 1)))
    component = rng.choice((CONFINED_POLICY, CONFINED_QUEUE, CONFINED_EXCHANGE))
    note = changes.set_author("/", component, name, LinkCreator("tom", LinkPermissions.NONE))
    return changes.set_policy(1, "/", name, definition=definition, **values) + author + note


def _conditional(rng: random.Random) -> Parts:
    subject = Subject(rng.choice(list(SubjectKind)), "/", _name(rng), rng.choice(("", "shovel")))
    if_match, if_none_match = rng.choice(((("*",), ()), ((), ("*",)), (('"a"', '"b"'), ())))
    return Condition(subject, if_match, if_none_match).guard(_set_policy(rng))


def _audit_stream(rng: random.Random) -> int:
    return rng.choice((0, 1, *streams_of(UserClass.EXTERNAL, rng.choice(list(Tier)))[:4]))


def _intent(rng: random.Random) -> Parts:
    number, detail = rng.randint(1, 2), audit.Detail("queue", "purged", "/", _name(rng))
    ends = (
        audit.end_intent(1, number, is_in_doubt=rng.random() < 0.5),
        audit.record_external_change(1, detail._replace(messages=3), number),
    )
    return audit.note_intent(1, number, detail) if rng.random() < 0.6 else rng.choice(ends)


def _move_queues(rng: random.Random) -> Parts:
    """Many uids, because nobody knows here which are queues."""
    first, made = rng.randint(1, 130), list[bytes]()
    for uid in range(first << 16, first + 20 << 16, 1 << 16):
        made += changes.plan_move(
            1, uid, source=1, target=rng.choice((2, 2, 3)), reason=rng.choice(list(MoveReason))
        )
        made += changes.cancel_move_plan(1, uid, rng.randint(1, 200) << 16)
        made += changes.begin_queue_cutover(1, uid, source=1, target=2)
        if rng.random() < 0.5:
            made += changes.switch_move(1, uid, (1 << 40) + uid, source=1, target=2)
            made += changes.end_move(1, uid, (1 << 40) + uid)
            if outcome := (uid >> 16) % 3:
                made += changes.settle_move(1, uid, (1 << 40) + uid, is_imported=outcome == 1)
    return tuple(made)


def _set_long_filter_list(rng: random.Random) -> Parts:
    """A list of filters may be longer than a regular expression."""
    filters = "(*MQTT) " + "a" * PATTERN_SIZE_MAX
    return changes.set_topic_permission(1, "guest", "/", _name(rng), filters, "")


def _link(rng: random.Random) -> Parts:
    record = LinkRecord("/", "shovel", rng.choice("ab"), rng.randint(1, 2), revision=rng.randint(0, 1))
    who: Any = {
        "key": record.key,
        "creator": LinkCreator(rng.choice(("guest", "a")), rng.choice(list(LinkPermissions))),
    }
    progress = LinkProgress(5, 2, 1, rng.choice((None, 3, 9)), rng.choice(("", "memo")))
    steps = (
        changes.set_link(1, *record[:3], [rng.randint(1, 2)], **who, **_flags(rng, "is_paused")),
        changes.save_link_progress(1, record, rng.choice("xy"), progress),
        changes.control_link(1, *record[:3], action=rng.choice(list(LinkAction)), **who),
        rng.choice((changes.forget_link_progress(record, "x"), changes.end_link(1, record))),
    )
    return tuple(part for step in steps if rng.random() < 0.7 for part in step) or steps[0]


def _standby(rng: random.Random) -> Parts:
    name = rng.choice("ab")
    steps = (
        changes.add_user(1, name, b"salt", b"hash", rng.choice(((), ("standby",)))),
        changes.set_standby(1, name, rng.randint(1, 9), 60_000),
        changes.save_standby_instant(rng.randint(1, 200) << 16, rng.randint(1, 20)),
        changes.retire_cluster(1, name, **_flags(rng, "is_final", "is_forced"), claim=rng.choice("ab")),
        rng.choice((changes.clear_retirement(1), changes.forget_standby(1, name))),
        changes.note_predecessor_retired(1),
    )
    return tuple(part for step in steps if rng.random() < 0.6 for part in step) or steps[0]


def _subscribe(rng: random.Random) -> Parts:
    filters = ["a", "a/#", "+/b", "$share/g/a"]
    options = Subscription(rng.randrange(3), rng.random() < 0.5, rng.random() < 0.5, rng.randrange(3))
    added, removed = dict.fromkeys(rng.sample(filters, 2), options), rng.sample(filters, 1)
    vhost, client_id, session = rng.choice("///a"), _name(rng), rng.randint(1, 3)
    return mqtt_changes.subscribe(
        1,
        vhost,
        client_id,
        session,
        generation=rng.randrange(3),
        group=1,
        arguments={},
        added=added,
        removed=removed,
    )


CHANGES: tuple[tuple[int, Callable[[random.Random], Parts]], ...] = (
    (9, _declare_exchange),
    (2, _declare_for_federation),
    (9, _declare_queue),
    (9, lambda rng: changes.bind_queue(1, *_binding(rng), rng.randint(1, 3))),
    (4, lambda rng: changes.unbind_queue(1, *_binding(rng), rng.randint(1, 3))),
    (6, lambda rng: changes.bind_exchange(1, *_binding(rng))),
    (3, lambda rng: changes.unbind_exchange(1, *_binding(rng))),
    (2, lambda rng: changes.delete_exchange(1, "/", _name(rng), **_flags(rng, "if_unused"))),
    (4, _change_arguments),
    (2, lambda rng: changes.delete_queue(1, rng.randint(1, 200) << 16)),
    (1, lambda rng: changes.drop_tombstones(range(rng.randint(1, 99) << 16, 200 << 16, 1 << 16))),
    (1, lambda rng: changes.close_session(1, rng.randint(1, 3))),
    (1, lambda rng: changes.add_vhost(1, _name(rng))),
    (1, lambda rng: changes.delete_vhost(1, _name(rng))),
    (1, lambda rng: changes.add_user(1, _name(rng), b"salt", b"hash", ("monitoring",))),
    (1, lambda rng: changes.delete_user(1, _name(rng))),
    (2, lambda rng: changes.set_permissions(1, _name(rng), "/", ".*", "^x", "")),
    (1, lambda _: changes.set_permissions(1, "guest", "/", "a" * 300, "", "")),
    (1, lambda rng: changes.bind_exchange(1, "/", "amq.topic", EVENT_EXCHANGE, _name(rng), {})),
    (1, lambda rng: changes.bind_exchange(1, "/", "amq.topic", TRACE_EXCHANGE, _name(rng), {})),
    (2, lambda rng: changes.set_tracing(1, rng.choice(("/", _name(rng))), **_flags(rng, "is_on"))),
    (2, _declare_as_rabbitmq_4),
    (2, _declare_with_limits),
    (1, lambda rng: changes.clear_permissions(1, _name(rng), "/")),
    (2, lambda rng: changes.set_topic_permission(1, _name(rng), "/", _name(rng), "^x", "")),
    (1, lambda rng: changes.clear_topic_permissions(1, _name(rng), "/", rng.choice(("", "a")))),
    (1, _set_long_filter_list),
    (2, _set_limits),
    (1, lambda rng: changes.set_vhost_metadata(1, _name(rng), VhostMetadata("", ("a", "b")))),
    (
        2,
        lambda rng: changes.count_connection(
            1, rng.randint(1, 3), _name(rng), _name(rng), is_open=rng.random() < 0.3
        ),
    ),
    (3, _set_policy),
    (2, lambda rng: changes.clear_policy(1, "/", _name(rng), is_operator=rng.random() < 0.3)),
    (1, lambda rng: changes.set_parameter(1, "/", "shovel", _name(rng), [1])),
    (1, lambda rng: changes.clear_parameter(1, "/", "shovel", _name(rng))),
    (1, lambda _: changes.skip_uids()),
    (1, _move_queues),
    (
        2,
        lambda rng: audit.record_external_change(
            1, audit.Detail("queue", "purged", "/", _name(rng), messages=3)
        ),
    ),
    (3, _intent),
    (4, _conditional),
    (1, lambda rng: audit.drop_archived(1, _audit_stream(rng), rng.randint(1, 200) << 16)),
    (1, lambda rng: audit.note_displaced(1, _audit_stream(rng), rng.randint(1, 200))),
    (1, lambda rng: audit.drop_sections(1, rng.choice((0, 1 << 60)))),
    (
        1,
        lambda rng: changes.set_parameter(
            1, "/", "shovel", _name(rng), {"uri": "amqp://u:p@h/v?k=s", "token": 1}
        ),
    ),
    (5, _standby),
    (5, _subscribe),
    (5, _link),
    (1, lambda rng: mqtt_changes.join_mqtt(1, rng.randint(1, 3))),
    (2, lambda rng: mqtt_changes.declare_share(1, "/", f"$share/{_name(rng)}/a/#", group=2, arguments={})),
    (1, lambda rng: mqtt_changes.lift_former_limits(1, [rng.randint(1, 200) << 16])),
    (1, lambda rng: changes.adopt_queue(rng.randint(1, 200) << 16, 1, b"")),
)
"""As `COMMANDS`."""


def _make(rng: random.Random, makers: tuple[tuple[int, Callable[[random.Random], Parts]], ...]) -> Parts:
    return rng.choices([maker for _, maker in makers], [weight for weight, _ in makers])[0](rng)


def make_command(rng: random.Random, ts: int) -> Parts:
    """Any command for a shard, in an entry of this time."""
    return make_mqtt_command(rng, ts) if rng.random() < 0.25 else _make(rng, COMMANDS)


def make_change(rng: random.Random) -> Parts:
    """Any command for the metadata. Most are audited."""
    actor = (
        audit.actor_prefix(audit.Actor("n1", _name(rng), "10.0.0.1:5", "AMQP 0-9-1"))
        if rng.random() < 0.8
        else ()
    )
    return actor + _make(rng, CHANGES)
