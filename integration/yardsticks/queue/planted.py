"""Bugs that only a partition shows, each with a run that finds it. They use public names only."""

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from cluster.membership.overload import EXTRA_GRACE_PERIODS_MAX
from cluster.timeouts import SESSION_GRACE_MS
from integration.yardsticks.queue.runs import Run
lazy from node.broker.queues.handlers import consuming
lazy from node.session.publishing.receipt import Receipt


def confirm_early() -> None:
    """A node confirms a message when it has submitted it, before a majority has it."""
    submit = Receipt.submit

    def confirm_and_submit(receipt: Receipt, bundles: Any) -> None:
        if receipt.ranges:
            receipt.publisher.confirm(receipt.ranges)
        receipt.ranges = []
        submit(receipt, bundles)

    Receipt.submit = confirm_and_submit


def keep_lost_consumers() -> None:
    """The consumers of a node that is cut off keep their unacknowledged messages for good."""
    end_sessions = consuming.end_sessions

    def end_unless_lost(*arguments: Any, failed: bool) -> Iterator[None]:
        # A session whose client has left counts as failed. One whose node is lost does not.
        if failed:
            yield from end_sessions(*arguments, failed=failed)

    consuming.end_sessions = end_unless_lost


class Planted(NamedTuple):
    plant: Callable[[], None]
    run: Run
    seconds: int

    @property
    def function(self) -> str:
        return f"{__name__}:{self.plant.__name__}"


PARTITION_S = (2 + EXTRA_GRACE_PERIODS_MAX) * SESSION_GRACE_MS // 1000
"""These bugs do harm only when the others give up a node. The busiest cluster waits one grace period less."""

PLANTED = {
    "early-confirm": Planted(confirm_early, Run("random-node", PARTITION_S, "subscribed"), PARTITION_S + 5),
    # A consumer may hold nothing when it is cut off, so this run cuts off eight.
    "no-requeue": Planted(keep_lost_consumers, Run("random-halves", PARTITION_S, "subscribed"), 240),
}
