"""The books of the queues against what the log has brought them, and what the clients know of their messages.

`QueueChecks` sees to it that they balance, and are the same on all replicas.
"""

from collections import Counter
from typing import TYPE_CHECKING

from node.broker.queues.books_summary import BooksSummary
from node.broker.queues.state.books import EXITS_FROM_OUTBOX, EXITS_FROM_QUEUE, EXITS_TO_OUTBOX
from tests.sim.checks.history import require

if TYPE_CHECKING:
    from tests.sim.run import Run


def check_books(run: Run) -> None:
    """Call this when all has come to rest."""
    for name, uid in run.uids.items():
        machines = [machine for core in run.cluster.cores.values() for machine in core.shards.values()]
        books = next(filter(None, [each.books(uid) for each in machines if each.has_queue(uid)]), None)
        if books is not None:
            _check_queue(run, name, books)


def _check_queue(run: Run, name: str, books: BooksSummary) -> None:
    def within(what: str, low: int, count: int, high: int) -> None:
        low = low if is_whole else 0
        require(low <= count <= high, "books", f"{name} has {count} {what}, not {low} to {high}: {books}")

    history, left = run.history, Counter(books.by_reason(EXITS_FROM_QUEUE))
    offers = [offer for model in run.model.groups.values() for offer in model.offers.get(run.uids[name], ())]
    is_whole = all(offer.ts > books.since_ms for offer in offers)
    run.changes["books checked from the first message" if is_whole else "books checked in part"] += 1

    plain = sum([offer.messages for offer in offers if not offer.source])
    if name in history.conditional:  # it has been drained
        plain = sum([queue == name for queue, _ in history.delivered])
    numbers = [
        (each.source, each.number + at) for each in offers if each.source for at in range(each.messages)
    ]
    may_repeat = left["refused"] or left["sent_back"]
    confirmed = sum([name in history.targets[message] for message in history.confirmed])
    has_moved = len(run.homes[name]) > 1  # what comes too late to its old shard is not received
    low = confirmed if has_moved else max(confirmed, plain)
    within("received", low, books.received, plain + len(numbers if may_repeat else set(numbers)))
    if run.arguments[name].get("x-queue-type") == "stream" or not offers:
        return

    came = books.opening + books.received + books.replayed
    acked, settled, rejected, delivered = (
        Counter([queue for queue, _ in each])
        for each in (
            history.acked.keys() | history.settled,
            history.settled,
            history.rejected,
            history.delivered,
        )
    )
    if name not in history.takes_back:  # else a settlement may have come too late
        within("rejected", rejected[name], left["rejected"], came)
        finished = sum([left[reason] for reason in ("acked", "auto_acked", "rejected", "removed")])
        within("finished", settled[name], finished, came)
    home = history.dead_letters_of.get(name, name)
    has_only_known = books.received + books.opening <= sum(
        [home in each for each in history.targets.values()]
    )
    if has_only_known and is_whole and name not in history.may_lose:
        copies = sum([history.rerouted_copies(*each) for each in history.delivered if each[0] == name])
        within("acked", 0, left["acked"], acked[name] + books.replayed + copies)
    if name in history.is_purged:
        purged = history.purges.get(name, 0)
        within("purged", purged, left["purged"], came if history.is_purged[name] else purged)
    if (target := history.dead_letter_queues.get(name)) is not None:
        sent = books.opening_outbox + sum(books.by_reason(EXITS_TO_OUTBOX).values())
        arrived = Counter(books.by_reason(EXITS_FROM_OUTBOX))
        within("forwarded", delivered[target], arrived["forwarded"] + arrived["transferred"], sent)
