"""What operators are told of the dead letters that wait: how many, why, and what lets them go."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.waiting_letters import Obstacle
from node.management.queries import read_row

CAUSES_MAX: Final = 10
"""Of a queue's causes, so many with the most letters are shown."""
_LASTS: Final = "is not exclusive or auto-delete and has no x-expires"


class Cause(NamedTuple):
    """Why some letters of a queue wait.

    Args:
        reason: the name of an `Obstacle`, or `no_exchange`.
        target: the name of the queue that they wait for. None: they have no route, or it has just been deleted.
    """

    reason: str
    target: str | None
    messages: int
    oldest_at_ms: int


class WaitingStats(NamedTuple):
    """`causes` are rows of `Cause`."""

    messages: int = 0
    holds_up_publishers: bool = False
    causes: Sequence[Sequence[Any]] = ()


def read_waiting(metadata: MetadataMachine, machine: QueueMachine, uid: int) -> WaitingStats | None:
    """None: no letter of the queue waits."""
    if (waiting := machine.waiting_letters(uid)) is None:
        return None
    source = metadata.topology.queue_by_uid(uid) or metadata.tombstones.get(uid)
    causes = []
    for each in waiting.summary()[:CAUSES_MAX]:
        reason, target = Obstacle(each.obstacle).name.lower(), metadata.topology.queue_by_uid(each.target)
        if not each.target and source is not None and _lacks_exchange(metadata, source):
            reason = "no_exchange"
        causes.append(Cause(reason, target.name if target else None, each.messages, each.oldest_ms))
    return WaitingStats(waiting.message_count, machine.holds_up_publishers(uid), causes)


def _lacks_exchange(metadata: MetadataMachine, source: QueueRecord) -> bool:
    exchange = source.settings.dead_letter_exchange
    return bool(exchange) and metadata.topology.exchange(source.vhost, exchange or "") is None


def show_waiting(record: QueueRecord, row: Sequence[Any]) -> dict[str, Any]:
    """For the API. `row` is a `WaitingStats`."""
    stats = read_row(WaitingStats, row)
    causes = []
    for cause in [read_row(Cause, each) for each in stats.causes]:
        problem, remedy = explain(record, cause)
        causes.append({**cause._asdict(), "problem": problem, "remedy": remedy})
    return {"waiting_dead_letters": {**stats._asdict(), "causes": causes}}


def explain(source: QueueRecord, cause: Cause) -> tuple[str, str]:
    """The problem and its remedy, in words."""
    exchange, key = source.settings.dead_letter_route
    target = "their target" if cause.target is None else f"the queue {cause.target!r}"
    match cause.reason:
        case "no_exchange":
            return f"the exchange {exchange!r} does not exist", "declare it, and bind a queue to it"
        case "unroutable" if exchange:
            by_key = "their routing keys" if key is None else f"the routing key {key!r}"
            return (
                f"no queue at the exchange {exchange!r} takes them",
                f"bind one for {by_key} that can hold them, and {_LASTS}",
            )
        case "unroutable":
            named = "that their routing keys name" if key is None else repr(key)
            return (
                f"the queue {named} is missing, temporary or too small",
                f"declare it so that it {_LASTS}, or raise its max-length-bytes",
            )
        case "target_full":
            return f"{target} is full", "consume from it, or raise its length limit"
        case "target_away":
            return f"{target} does not answer", "start the nodes that `warren status` shows as down"
        case _:
            return f"{target} is catching up", "wait"
